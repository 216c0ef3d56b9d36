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

const witnessEntry = "witness/sql"

// A Setting is the JSON value of the shared entry for the SQL witness.
type Setting struct {
	URL    string `json:"url,omitempty"` // contains the password; must be the first field, see WithoutURL
	Server string `json:"server"`        // the URL without the password
	Row    string `json:"row"`           // random, because clusters that share a table may have the same name
	// AcceptedHost is the name of the host on whose machine the operator has accepted the server, or "".
	AcceptedHost string `json:"accepted_host,omitempty"`
}

// Stored returns the setting, and whether the cluster has a SQL witness.
func Stored(settings *shared.Store) (s Setting, isOn bool) {
	text, isOn := settings.Get(witnessEntry)
	if isOn {
		json.Unmarshal([]byte(text), &s) // an unreadable entry has no URL, which the status then reports
	}
	return s, isOn
}

// entry returns the shared entry that stores s.
func (s Setting) entry() shared.Entry {
	text, _ := json.Marshal(s) // strings cannot fail
	return shared.Entry{Name: witnessEntry, Value: string(text)}
}

// WithoutWitness returns the shared settings without the SQL witness. A host that leaves its cluster keeps these.
func WithoutWitness(entries []shared.Entry) []shared.Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e shared.Entry) bool { return e.Name == witnessEntry })
}
