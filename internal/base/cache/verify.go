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
	// Different if any region differs; otherwise Unknown if any region is unknown; otherwise Equal
	Verdict Sameness        `json:"verdict"`
	Regions []RegionVerdict `json:"regions"`
}

// Sum sets v.Verdict from the verdicts of the regions.
func (v *Verification) Sum() {
	v.Verdict = Equal
	for _, r := range v.Regions {
		if r.Verdict == Different || r.Verdict == Unknown && v.Verdict == Equal {
			v.Verdict = r.Verdict
		}
	}
}

// A RegionVerdict is the result of comparing the replicas of one region at one endpoint. The
// verdict is Equal if every member has all writes that any member made before At.
type RegionVerdict struct {
	Region   string         `json:"region"`
	Endpoint string         `json:"endpoint"`
	Verdict  Sameness       `json:"verdict"`
	At       time.Time      `json:"at"`
	Members  []VerifyMember `json:"members"` // the local member comes first
	// Differences has the first MaxDifferences that were found.
	Differences []Difference `json:"differences,omitempty"`
	Total       int          `json:"total,omitempty"` // number of differences found
	// More is set if there may be more than Total differences, because only some of the differing
	// key ranges were compared key by key.
	More     bool `json:"more,omitempty"`
	Repaired bool `json:"repaired,omitempty"`

	// Observed is set if the result comes from an endpoint with ListenOnly. Such an endpoint has no
	// replicas to compare, and instead compares the values that it saw Java nodes write. Total then
	// counts the keys that got different values concurrently (see Observed.Crossed). The verdict is
	// never Equal, because an observer cannot prove that the nodes agree.
	Observed bool      `json:"observed,omitempty"`
	Disputes []Dispute `json:"disputes,omitempty"` // the first MaxDifferences, the crossed ones first
	InTurn   int       `json:"in_turn,omitempty"`  // number of disputes of kind InTurn

	Why []string `json:"why,omitempty"` // reasons for an Unknown verdict, and other remarks
	// Settings describes the region's settings that differ between members. It is filled in only if
	// the replicas differ.
	Settings []string `json:"settings,omitempty"`
}

// MaxDifferences limits how many keys a verdict lists.
const MaxDifferences = 100

// A VerifyMember is a member of a region that was, or should have been, asked.
type VerifyMember struct {
	Name     string `json:"name"` // host/service endpoint
	ID       string `json:"id"`
	Digest   string `json:"digest,omitempty"`   // hash of the member's contents at the first comparison
	Elements int    `json:"elements,omitempty"` // number of elements in any State
	Why      string `json:"why,omitempty"`      // why the member could not be queried
}

// A Difference is a key whose newest version is missing on some member.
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
	Writer string `json:"writer,omitempty"` // the member that wrote the version in Known, if known
	Err    string `json:"error,omitempty"`  // why the member could not be queried
	Known
}

// A TierHolding is what a remote tier holds for a key.
type TierHolding struct {
	Name    string `json:"name"`
	Servers string `json:"servers"`
	// a change of the key is still in this node's queue, and not on the server yet
	Waiting bool   `json:"waiting,omitempty"`
	Err     string `json:"error,omitempty"` // why the tier could not be queried
	Known
}

// An Explanation is what all linked members know of one key.
type Explanation struct {
	Region string    `json:"region"`
	Mode   string    `json:"mode"`
	At     time.Time `json:"at"`
	KeyName
	Held   []Holding     `json:"held"`             // the local member comes first
	Remote []TierHolding `json:"remote,omitempty"` // in lookup order
	Why    []string      `json:"why"`              // the rules that apply, in words
}
