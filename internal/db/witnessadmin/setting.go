// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"encoding/json"
	"slices"

	"lateral/internal/db/shared"
)

// Name is the name of the setting, and Off its value in a cluster without a SQL witness.
const (
	Name = "sql-witness"
	Off  = "off"
)

const (
	witnessEntry  = "witness/sql"
	takeoverEntry = shared.ConfigPrefix + "takeover-after"
	never         = "never"
)

// A Setting is the JSON value of the shared entry for the SQL witness.
type Setting struct {
	URL    string `json:"url,omitempty"` // contains the password; must be the first field, see WithoutURL
	Server string `json:"server"`        // the URL without the password
	Row    string `json:"row"`           // random, because clusters that share a table may have the same name
	// AcceptedHost is the name of the host on whose machine the operator has accepted the server, or "".
	AcceptedHost string `json:"accepted_host,omitempty"`
	// TakeoverAfter is the cluster's takeover-after without the witness, or "" if that was not set.
	TakeoverAfter string `json:"takeover_after,omitempty"`
}

// Stored returns the setting, and whether the cluster has a SQL witness.
func Stored(settings *shared.Store) (s Setting, isOn bool) {
	text, isOn := settings.Get(witnessEntry)
	if isOn {
		json.Unmarshal([]byte(text), &s) // an unreadable entry has no URL, which the status then reports
	}
	return s, isOn
}

// entriesToTurnOn returns the change that stores s.
func (s Setting) entriesToTurnOn() []shared.Entry {
	text, _ := json.Marshal(s) // strings cannot fail
	return []shared.Entry{{Name: witnessEntry, Value: string(text)}, {Name: takeoverEntry, Value: never}}
}

// entriesToTurnOff returns the change that removes s.
func (s Setting) entriesToTurnOff() []shared.Entry {
	return []shared.Entry{{Name: witnessEntry, Unset: true}, {Name: takeoverEntry, Value: s.TakeoverAfter, Unset: s.TakeoverAfter == ""}}
}

// ownTakeoverAfter returns the value of takeover-after that the operator has given the cluster, or "". While the witness
// is on, another value than never comes from stored settings that keepTakeoverOff has not corrected yet.
func ownTakeoverAfter(settings *shared.Store) string {
	value, _ := settings.Get(takeoverEntry)
	if s, isOn := Stored(settings); isOn && value == never {
		return s.TakeoverAfter
	}
	return value
}

// WithoutWitness returns the shared settings as they would be without a SQL witness. A host that leaves its cluster
// keeps these.
func WithoutWitness(entries []shared.Entry) []shared.Entry {
	settings := shared.New(shared.Config{Entries: entries})
	if _, isOn := Stored(settings); !isOn {
		return entries
	}
	kept := slices.DeleteFunc(slices.Clone(entries), func(e shared.Entry) bool { return e.Name == witnessEntry || e.Name == takeoverEntry })
	return append(kept, Setting{TakeoverAfter: ownTakeoverAfter(settings)}.entriesToTurnOff()...)
}
