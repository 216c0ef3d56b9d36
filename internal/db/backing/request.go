// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"lateral/internal/db/replication"
)

// An Action is what a Request asks of the primary.
type Action string

// The actions.
const (
	Show      Action = "show"
	TurnOn    Action = "on"
	TurnOff   Action = "off"
	Accept    Action = "accept"    // switches to the reported masters, although their epochs are lower
	Sync      Action = "sync"      // runs Database.Sync for one database
	Recompare Action = "recompare" // a replica has written back keys that Valkey had lost
)

// A Request is sent to the primary through the service replication.Tiers.
type Request struct {
	Action Action `json:"action"`

	// These fields apply to TurnOn.
	Server  Server `json:"server,omitzero"`
	Merge   bool   `json:"merge,omitempty"`   // adopt the keys that already exist under the prefix
	Replace bool   `json:"replace,omitempty"` // delete the keys that already exist under the prefix
	// Force switches to the new server even if it does not have the current tier's keys. With
	// TurnOff, it allows keys to be discarded; see Setting.Forced.
	Force bool `json:"force,omitempty"`

	// These fields apply to Sync and Recompare.
	Region string `json:"region,omitempty"`
}

// ParseRequest decodes and validates a Request.
func ParseRequest(text []byte) (r Request, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return r, err
	}
	switch {
	case r.Action == Show, r.Action == TurnOff, r.Action == Accept, r.Action == Sync, r.Action == Recompare:
		return r, nil
	case r.Action != TurnOn:
		return r, fmt.Errorf("the action %.40q is unknown", r.Action)
	case r.Merge && r.Replace:
		return r, errors.New("keys cannot be both merged and replaced")
	}
	return r, r.Server.Check()
}

// A Report is the reply to a Request, and describes the tier after the request.
type Report struct {
	Stage   Stage    `json:"stage"`
	Servers []string `json:"servers,omitempty"`
	Prefix  string   `json:"prefix,omitempty"`
	Progress
	Undone string `json:"undone,omitempty"` // why the last attempt to turn the tier off was abandoned, or ""
	// Forced reports that turning the tier off may discard keys; see Setting.Forced. Once the tier
	// is off, Keys counts the keys that were kept.
	Forced  bool   `json:"forced,omitempty"`
	Warning string `json:"warning,omitempty"` // for TurnOn: server settings that risk losing keys

	Refusal string `json:"refusal,omitempty"` // why the request has had no effect
	Remedy  string `json:"remedy,omitempty"`
}

// Progress shows how far the copying of keys into the tier (stage Copying) or back into memory
// (stage Returning) has come.
type Progress struct {
	Keys    int    `json:"keys,omitempty"`
	Total   int    `json:"total,omitempty"`   // 0 if it is not known
	Waiting string `json:"waiting,omitempty"` // why the stage cannot currently proceed
}

var errUnsuited = errors.New("this host does not hold the data")

// Ask sends a request to the primary, and returns its report.
func Ask(ctx context.Context, o *replication.Replicator, r Request) (report Report, err error) {
	request, _ := json.Marshal(r) // cannot fail for strings and numbers
	reply, err := o.Calls.Do(ctx, replication.Tiers, request)
	if errors.Is(err, replication.ErrUnsuited) {
		return report, errUnsuited
	}
	if err != nil {
		return report, err
	}
	err = json.Unmarshal(reply, &report)
	return report, err
}
