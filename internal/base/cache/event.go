// SPDX-License-Identifier: Apache-2.0

package cache

import "context"

// An Event reports a change of an element on this node, whatever caused it.
type Event struct {
	Kind EventKind
	// Op is, for a Removed event, the command that caused it: Remove, RemoveAll, RemoveGroup or
	// RemoveTag. A Remove covers a prefix if the key ends in Separator.
	//
	// When fields of a hash expire, Op is Expire. Kind is then Written if other fields remain, and
	// Expired if the hash is gone.
	Op Op
	// Element is complete for a Written event. For other kinds it has only Key and Stamp.
	Element Element
	// Found is set if the removal of one key found it, or if a write replaced a live element.
	Found  bool
	Origin Origin // set for Written and Removed
	Caller uint64 // Command.Caller, for Written and Removed
	// Ticket is the position in a database's log that must be committed before the change is final. It is 0
	// if the change is final already. Only Lateral's own Redis server can interpret other values.
	Ticket uint64
}

// An EventKind is the kind of an event.
type EventKind uint8

// The kinds of events.
const (
	Written EventKind = iota // a value was stored
	Removed                  // a command removed the element
	Expired                  // the element's TTL ran out
	// Evicted means that the element was dropped for lack of capacity, or because it was unused.
	// Peers may still hold it.
	Evicted
	// Missed means that whatever the watcher knows about the region may be stale. Either the
	// watcher was too slow and lost events, or the region has dropped or is bypassing its contents
	// because it may have missed removals.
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

// A Watcher delivers the events of a region. The events of each element are in order. A Watcher
// never delays writers: if it is not read fast enough, it delivers a Missed event in place of the
// lost events.
type Watcher interface {
	// Next blocks until at least one event is available, and returns the pending events. They are
	// valid until the next call. If ctx is done first, Next returns its error.
	Next(ctx context.Context) ([]Event, error)
	Close()
}
