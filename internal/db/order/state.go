// SPDX-License-Identifier: Apache-2.0

package order

// A State is what a member announces.
type State struct {
	compatState

	InView   bool   `json:"in_view,omitempty"`   // it has a view
	Limit    int64  `json:"limit,omitempty"`     // of its memory
	TooSmall bool   `json:"too_small,omitempty"` // see Room
	Refused  string `json:"refused,omitempty"`   // why it takes no copy
	Watches  bool   `json:"watches,omitempty"`   // it wants notes
	Outcomes bool   `json:"outcomes,omitempty"`  // it sends and takes confirmations, which 7ef80dee does not

	Compares bool      `json:"compares,omitempty"` // it answers the mark of a comparison, which 7ef80dee does not
	Syncs    bool      `json:"syncs,omitempty"`    // it counts only what its disk has synced
	AsksSync syncPoint `json:"asks_sync,omitzero"` // what it last wanted all disks to sync

	// Of the primary; else zero.
	Claim  uint64 `json:"claim,omitempty"`  // the first view of its epoch
	Acting bool   `json:"acting,omitempty"` // it runs writes

	// Of long scripts (scripts.go), by gate.Hold.ID.
	Script uint64 `json:"script,omitempty"` // the one that runs on it
	Busy   bool   `json:"busy,omitempty"`   // that one has passed the threshold
	Kills  uint64 `json:"kills,omitempty"`  // the one that it asks another member to end
	Killed uint64 `json:"killed,omitempty"` // the last one that it has ended at such a request
}
