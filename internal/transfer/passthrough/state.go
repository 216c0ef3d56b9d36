// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"encoding/json"

	"lateral/internal/db/settingstore"
	"lateral/internal/transfer/source"
)

const entryName = "import/source"

// A State says which server is in charge of the cluster's clients. In the zero State, that is Lateral.
type State struct {
	// Name is the address that the operator gave, which may be a Sentinel's. It is empty unless the source is
	// in charge.
	Name string `json:"name"`
	// Source is the master as of Epoch. Each host follows later failovers by itself.
	Source    source.Server     `json:"source,omitzero"`
	Sentinels *source.Sentinels `json:"sentinels,omitempty"`
	Epoch     int64             `json:"epoch,omitempty"`
	// RunID and Keys describe the source when the move began, so that the switch notices if it has lost its data.
	RunID string `json:"run_id,omitempty"`
	Keys  int64  `json:"keys,omitempty"`
	Evict bool   `json:"evict,omitempty"` // the move began with --evict

	// Token identifies the move, and Locks lists the servers that a switch may have locked with it.
	Token source.Token  `json:"token,omitempty"`
	Locks []source.Lock `json:"locks,omitempty"`
	// Import identifies the only command that may change Lateral's keys and users.
	Import string `json:"import,omitempty"`
	// Pause identifies the current attempt to switch. It is empty while clients are relayed. Outcome is empty
	// until the end of that pause is decided, and is then Finish or Resume for good.
	Pause   string `json:"pause,omitempty"`
	Outcome Step   `json:"outcome,omitempty"`

	// SwitchedFrom is the Name of a move that has finished. Only Locks and Import are kept with it.
	SwitchedFrom string `json:"switched_from,omitempty"`
}

// IsOn reports whether the source is in charge.
func (s *State) IsOn() bool { return s.Name != "" }

// LockOf returns the entry of Locks for a server.
func (s *State) LockOf(address string) (_ source.Lock, found bool) {
	for _, l := range s.Locks {
		if l.Address == address {
			return l, true
		}
	}
	return source.Lock{}, false
}

func storedState(store *settingstore.Store) (s State) {
	if text, found := store.Get(entryName); found {
		json.Unmarshal([]byte(text), &s) // only entry writes the value
	}
	return s
}

func (s *State) entry() settingstore.Entry {
	if !s.IsOn() && s.SwitchedFrom == "" {
		return settingstore.Entry{Name: entryName, Unset: true}
	}
	text, _ := json.Marshal(s) // cannot fail for strings, numbers and bytes
	return settingstore.Entry{Name: entryName, Value: string(text)}
}
