// SPDX-License-Identifier: Apache-2.0

// Package release lists the released builds of Lateral and makes them from the git history, for
// tests that run them beside the working tree's build.
package release

import "slices"

// A Feature is something that not every release has.
type Feature uint

const (
	// Collections are sets, sorted sets, lists and streams, and the form in which a hash of more
	// than 64 fields is stored.
	Collections Feature = 1 << iota
	// TTLs have a version of their own, apart from the value's. It is in the record of an
	// element whose lifetime was changed, or kept by a write such as INCR or HSET.
	TTLs
	// Exact is regions with Mode=exact, and the state directory that records their members.
	Exact
	// Databases are the Redis databases that no line maps, each with a region that no file declares.
	Databases
	// Ordered is regions with Mode=ordered.
	Ordered
	// Persist is regions that are kept in the state directory: by a snapshot and a log, or by the files of Raft.
	Persist
	// Extensions are lifetimes of hash fields, and consumer groups.
	Extensions
	// Invitations are lateral invite and lateral join, and the package's default service.
	Invitations
	// Views are the list of hosts.
	Views
	// ClusterTier is lateral tier, and the notes in the files of what that tier may lack.
	ClusterTier
)

// A Release is a commit with which later builds stay compatible.
type Release struct {
	Name     string // names tests, and is the version that its program reports
	Commit   string // in full, since an abbreviation can become ambiguous
	Features Feature
}

// All are the releases, oldest first.
var All = []Release{
	{Name: "282077b", Commit: "282077be44b222cdc6d154a945a3948b10871713"},                                                   // mesh protocol 5
	{Name: "513e499", Commit: "513e49909365eaf49bf7bfa4417d8237b1f28164", Features: Collections | TTLs | Exact | Databases}, // mesh protocol 7
	{Name: "c582e3b", Commit: "c582e3be86d2d70d7cc80759736019956625565d", // mesh protocol 8; snapshot, log and Raft files of version 1
		Features: Collections | TTLs | Exact | Databases | Ordered | Persist | Extensions | Invitations},
	{Name: "7ef80dee", Commit: "7ef80deed717f9a786a4a457dcb7a966725e140d", // mesh protocol 9; snapshot and log of version 2
		Features: Collections | TTLs | Exact | Databases | Ordered | Persist | Extensions | Invitations | Views},
	{Name: "173fc03f", Commit: "173fc03f3b08338de5a6dca6b1ef156d279c58f0", // mesh protocol 9; log frame 7, tier notes, handed-over clients, rotated secrets
		Features: Collections | TTLs | Exact | Databases | Ordered | Persist | Extensions | Invitations | Views | ClusterTier},
}

// Latest returns the newest release. The ordered regions of the working tree link with no other.
func Latest() Release { return All[len(All)-1] }

// Successors returns the releases through which the ordered regions of a running cluster have to be upgraded, oldest
// first. The first release with Views links with all before it, and each later one with its predecessor.
func (r Release) Successors() []Release {
	return All[max(slices.Index(All, r)+1, indexOfFirst(Views)):]
}

// LatestWithout returns the newest release that lacks a feature.
func LatestWithout(f Feature) Release { return All[indexOfFirst(f)-1] }

func indexOfFirst(f Feature) int {
	return slices.IndexFunc(All, func(r Release) bool { return r.Has(f) })
}

// Has reports whether the release has all of the features.
func (r Release) Has(f Feature) bool { return r.Features&f == f }
