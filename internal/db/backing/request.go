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
	Sync      Action = "sync"      // it is answered when Database.Sync has returned for a region
	Confirm   Action = "confirm"   // the same for Database.Confirm
	Recompare Action = "recompare" // a follower has written keys that Valkey had lost
)

// A Request is that of the service replication.Tiers.
type Request struct {
	Action Action `json:"action"`

	// Of TurnOn.
	Server  Server `json:"server,omitzero"`
	Merge   bool   `json:"merge,omitempty"`   // the keys that the prefix has become the cluster's
	Replace bool   `json:"replace,omitempty"` // they are deleted
	Force   bool   `json:"force,omitempty"`   // the server takes the place of the present one, although it lacks its keys; for TurnOff see Setting.Forced

	// Of Sync and Confirm.
	Region string `json:"region,omitempty"`
	Whole  bool   `json:"whole,omitempty"` // a primary of 173fc03f is to log whole values for two seconds
}

// ParseRequest decodes and checks one.
func ParseRequest(text []byte) (r Request, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return r, err
	}
	switch {
	case r.Action == Show, r.Action == TurnOff, r.Action == Sync, r.Action == Confirm, r.Action == Recompare:
		return r, nil
	case r.Action != TurnOn:
		return r, fmt.Errorf("the action %.40q is unknown", r.Action)
	case r.Merge && r.Replace:
		return r, errors.New("keys cannot be both merged and replaced")
	}
	return r, r.Server.Check()
}

// A Report is the reply to a Request: the state after it.
type Report struct {
	Stage   Stage    `json:"stage"`
	Servers []string `json:"servers,omitempty"`
	Prefix  string   `json:"prefix,omitempty"`
	Progress
	Undone  string `json:"undone,omitempty"`  // see Setting
	Forced  bool   `json:"forced,omitempty"`  // likewise; in the stage Off, Keys then counts what is kept
	Warning string `json:"warning,omitempty"` // what can cost the server of TurnOn its keys

	Refusal string `json:"refusal,omitempty"` // why the request has had no effect
	Remedy  string `json:"remedy,omitempty"`
}

// Progress is that of Copying or Returning.
type Progress struct {
	Keys    int    `json:"keys,omitempty"`
	Total   int    `json:"total,omitempty"`   // 0 if it is not known
	Waiting string `json:"waiting,omitempty"` // why the stage does not go on at present
}

var errUnsuited = errors.New("this host has no copy of the data")

// Ask has the primary answer a request.
func Ask(ctx context.Context, o *replication.Replicator, r Request) (report Report, err error) {
	request, _ := json.Marshal(r) // it has only texts and numbers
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
