// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Dependency says how a write depends on what its key held. Two such writes of different nodes
// give a wrong result unless one of them has seen the other.
type Dependency uint8

// The dependencies.
const (
	Independent Dependency = iota // a plain write
	Increments                    // it adds to a number
	Locks                         // it stores a value because there is none
	Pops                          // it takes a member out of a collection, and returns it
	Appends                       // it adds to a list or a stream, or changes a part of a string
)

// String returns the word that Collision.Kind has for the dependency.
func (d Dependency) String() string {
	names := [...]string{"independent", "increment", "lock", "pop", "append"}
	if int(d) < len(names) {
		return names[d]
	}
	return "?"
}

// A Collision counts the dependent writes of this node that missed an earlier write of a peer, for
// the keys of one prefix in a replicated region. Of two nodes the one that wrote later counts.
type Collision struct {
	Kind   string    `json:"kind"`   // increment, lock, pop, append
	Prefix string    `json:"prefix"` // "queue:*"; never a whole key, which may be a session id
	Count  uint64    `json:"count"`
	Last   time.Time `json:"last"`
}

// MaxCollisions is how many prefixes and kinds a region keeps apart. A further one takes the place of
// the one that occurred longest ago.
const MaxCollisions = 16

// Action returns what both nodes did, as in "two nodes pop from".
func (c Collision) Action() string {
	switch c.Kind {
	case Pops.String():
		return "pop from"
	case Appends.String():
		return "append to"
	}
	return c.Kind
}

// Effect says what clients may have got.
func (c Collision) Effect() string {
	switch c.Kind {
	case Increments.String():
		return "a number is given out twice, and an increment is lost"
	case Locks.String():
		return "a lock is granted twice"
	case Pops.String():
		return "a job is taken twice"
	}
	return "appended text is lost, or a reader misses an entry"
}

// OrderedLine returns the line of a ccf file that ends collisions in a region.
func OrderedLine(region string) string {
	return "jcs.region." + region + ".cacheattributes.Mode=ordered"
}
