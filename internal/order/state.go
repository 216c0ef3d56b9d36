// SPDX-License-Identifier: Apache-2.0

package order

import (
	"lateral/cache"
)

// Fitness says how well a member suits as the primary. These are wire numbers.
type Fitness uint8

// The fitnesses, from the worst to the best.
const (
	Unloaded Fitness = iota // it has no full copy
	Behind                  // it holds its clients back
	Stopping
	Fit
)

// serves reports whether the member answers clients, and so may take over.
func (f Fitness) serves() bool { return f >= Stopping }

// A State is what a member announces.
type State struct {
	Views    bool   `json:"views,omitempty"`     // its release has the rules of package view
	InView   bool   `json:"in_view,omitempty"`   // they are in force there; Claim is then the first view of its epoch
	Compat   bool   `json:"compat,omitempty"`    // it knows of a host that may lack them
	Limit    int64  `json:"limit,omitempty"`     // of its memory
	TooSmall bool   `json:"too_small,omitempty"` // see Room
	Refused  string `json:"refused,omitempty"`   // why it takes no copy

	Fitness Fitness `json:"fitness,omitempty"`
	Wants   bool    `json:"wants,omitempty"`   // it has requests that only it can run
	Watches bool    `json:"watches,omitempty"` // it wants notes
	Epoch   uint64  `json:"epoch,omitempty"`   // the highest claim that it knows of

	// Of a claimant; else zero.
	Claim     uint64 `json:"claim,omitempty"`  // higher than all that it knew of
	Served    bool   `json:"served,omitempty"` // it has acted under this claim
	Acting    bool   `json:"acting,omitempty"`
	Followers int    `json:"followers,omitempty"`

	// Of a follower; else zero.
	Follows  cache.NodeID `json:"follows,omitempty"`
	Consents uint64       `json:"consents,omitempty"` // that member's claim, once it has the logs of earlier primaries
	Misses   bool         `json:"misses,omitempty"`   // that member's heartbeats, so it may soon give it up

	// Of its last resignation.
	Resigned uint64       `json:"resigned,omitempty"` // its Epoch then; a later claim voids Heir
	Heir     cache.NodeID `json:"heir,omitempty"`
	Wrote    uint64       `json:"wrote,omitempty"` // the end of its log

	// Of long scripts (scripts.go), by gate.Hold.ID.
	Script uint64 `json:"script,omitempty"` // the one that runs on it
	Busy   bool   `json:"busy,omitempty"`   // that one has passed the threshold
	Kills  uint64 `json:"kills,omitempty"`  // the one that it asks another member to end
	Killed uint64 `json:"killed,omitempty"` // the last one that it has ended at such a request

	Merged bool `json:"merged,omitempty"` // only in a hello: it has just ended a partition

	Lost []Position `json:"lost,omitempty"` // until the next primary acts
}
