// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Sameness says whether replicas are equal.
type Sameness string

// The results.
const (
	Equal     Sameness = "equal"
	Different Sameness = "different"
	Unknown   Sameness = "unknown" // some member could not be asked, or answered too late
)

// A Verification is the result of comparing the replicas of regions.
type Verification struct {
	Verdict Sameness        `json:"verdict"` // different if one region is, else unknown if one is, else equal
	Regions []RegionVerdict `json:"regions"`
}

// Sum computes the overall verdict.
func (v *Verification) Sum() {
	v.Verdict = Equal
	for _, r := range v.Regions {
		if r.Verdict == Different || r.Verdict == Unknown && v.Verdict == Equal {
			v.Verdict = r.Verdict
		}
	}
}

// A RegionVerdict is the result for one replicated region at one endpoint. Equal means: every
// member has all that any member had written before At.
type RegionVerdict struct {
	Region   string         `json:"region"`
	Endpoint string         `json:"endpoint"`
	Verdict  Sameness       `json:"verdict"`
	At       time.Time      `json:"at"`
	Members  []VerifyMember `json:"members"` // this one first
	// Differences has the first MaxDifferences that were found.
	Differences []Difference `json:"differences,omitempty"`
	Total       int          `json:"total,omitempty"` // of differences
	More        bool         `json:"more,omitempty"`  // there may be more: not all differing parts were compared
	Repaired    bool         `json:"repaired,omitempty"`

	// Observed is set if an endpoint with ListenOnly has compared the values that Java nodes
	// wrote. Then Total counts the crossed disputes, and the verdict is never equal: an
	// observer cannot prove it.
	Observed bool      `json:"observed,omitempty"`
	Disputes []Dispute `json:"disputes,omitempty"` // the first MaxDifferences, the crossed ones first
	InTurn   int       `json:"in_turn,omitempty"`  // of disputes

	Why []string `json:"why,omitempty"` // reasons for unknown, and remarks
	// Settings are the region's settings that differ between members, in words, if its copies do.
	Settings []string `json:"settings,omitempty"`
}

// MaxDifferences limits how many keys a verdict lists.
const MaxDifferences = 100

// A VerifyMember is a member of a region that was, or should have been, asked.
type VerifyMember struct {
	Name     string `json:"name"` // host/service endpoint
	ID       string `json:"id"`
	Digest   string `json:"digest,omitempty"`   // at the first comparison
	Elements int    `json:"elements,omitempty"` // of any state
	Why      string `json:"why,omitempty"`      // why it could not be asked
}

// A Difference is a key of which some member lacks the newest version.
type Difference struct {
	KeyName
	Raw    string    `json:"-"`
	Held   []Holding `json:"held"`
	Lacked []string  `json:"lacked"` // names of the members that lack the newest version
}

// A Holding is what one member knows of a key.
type Holding struct {
	Member string `json:"member"` // host/service endpoint
	Own    bool   `json:"own,omitempty"`
	Writer string `json:"writer,omitempty"` // the member that wrote that version, if known
	Err    string `json:"error,omitempty"`  // why it could not be asked
	Known
}

// A TierHolding is what a remote tier has of a key.
type TierHolding struct {
	Name    string `json:"name"`
	Servers string `json:"servers"`
	Waiting bool   `json:"waiting,omitempty"` // it is in this node's queue, and not on the server yet
	Err     string `json:"error,omitempty"`   // why it could not be asked
	Known
}

// An Explanation is what all linked members know of one key.
type Explanation struct {
	Region string    `json:"region"`
	Mode   string    `json:"mode"`
	At     time.Time `json:"at"`
	KeyName
	Held   []Holding     `json:"held"`             // this one first
	Remote []TierHolding `json:"remote,omitempty"` // in the order in which a miss asks them
	Why    []string      `json:"why"`              // the rules that apply, in words
}
