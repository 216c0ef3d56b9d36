// SPDX-License-Identifier: Apache-2.0

package cache

import "context"

// An Event reports a change of an element on this node, whatever caused it.
type Event struct {
	Kind EventKind
	// Op of Removed: Remove (one key or, if the key ends in Separator, all that begin with
	// it), RemoveAll, RemoveGroup, RemoveTag. It is Expire if fields of a hash have expired: with Written
	// if others are left, and with Expired if none is.
	Op Op
	// Element has Key and Stamp; for Written it is complete.
	Element Element
	Found   bool   // Removed, of one key: it was live; Written: a live element was replaced
	Origin  Origin // Written, Removed
	Caller  uint64 // Written, Removed: that of the Command
}

// An EventKind is the kind of an event.
type EventKind uint8

// The kinds of events.
const (
	Written EventKind = iota // a value was stored
	Removed                  // by a command
	Expired                  // over its lifetime
	Evicted                  // for lack of capacity, or unused; peers may still hold it
	// Missed: this watcher was too slow and missed some events; or the region has dropped its
	// contents, or bypasses its memory, because removals may be missing. What the watcher
	// knows of the region may be wrong.
	Missed
)

var eventNames = [...]string{"written", "removed", "expired", "evicted", "missed"}

// String returns the name of the kind.
func (k EventKind) String() string {
	if int(k) < len(eventNames) {
		return eventNames[k]
	}
	return "?"
}

// A Watcher returns the events of a region. Those of one element are in order. It never delays
// writers: one that is not read fast enough gets a Missed in place of the events that it
// missed.
type Watcher interface {
	// Next returns the next events, at least one; they are valid until the next call. It
	// blocks until there is one, or ctx ends, whose error it then returns.
	Next(ctx context.Context) ([]Event, error)
	Close()
}
