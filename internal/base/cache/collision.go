// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Dependency says how a write depends on the previous value of its key. If two nodes make
// dependent writes to a key concurrently, without one seeing the other's write, the result is
// wrong: for example, an increment is lost.
type Dependency uint8

// The dependencies.
const (
	Independent Dependency = iota // overwrites the key regardless of its value
	Increments                    // adds to a number
	Locks                         // stores a value only if the key does not exist
	Pops                          // removes a member from a collection, and returns it
	Appends                       // adds to a list or a stream, or changes part of a string
)

// String returns the name of the dependency, as used in Collision.Kind.
func (d Dependency) String() string {
	names := [...]string{"independent", "increment", "lock", "pop", "append"}
	if int(d) < len(names) {
		return names[d]
	}
	return "?"
}

// A Collision counts conflicts on the keys with one prefix in a replicated region. A conflict is a
// dependent write (see [Dependency]) that this node made without having seen a peer's earlier write
// to the key. Only the node that wrote later counts the conflict.
type Collision struct {
	Kind string `json:"kind"` // increment, lock, pop, append
	// Prefix is the common prefix of the keys, such as "queue:*". It is never a whole key, which
	// may be a session ID.
	Prefix string    `json:"prefix"`
	Count  uint64    `json:"count"`
	Last   time.Time `json:"last"`
}

// MaxCollisions is the number of combinations of prefix and kind that a region tracks. A new
// combination replaces the one whose last conflict is oldest.
const MaxCollisions = 16

// Action returns a verb for what both nodes did, for use in messages such as "two nodes pop from".
func (c Collision) Action() string {
	switch c.Kind {
	case Pops.String():
		return "pop from"
	case Appends.String():
		return "append to"
	}
	return c.Kind
}

// Effect describes the wrong result that clients may have seen.
func (c Collision) Effect() string {
	switch c.Kind {
	case Increments.String():
		return "the same number is returned twice, and an increment is lost"
	case Locks.String():
		return "a lock is granted twice"
	case Pops.String():
		return "a job is taken twice"
	}
	return "appended text is lost, or a reader misses an entry"
}

// OrderedLine returns the ccf line that sets Mode=ordered for a region, which prevents collisions.
func OrderedLine(region string) string {
	return "jcs.region." + region + ".cacheattributes.Mode=ordered"
}
