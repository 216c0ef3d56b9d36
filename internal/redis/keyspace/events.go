// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
)

// A region reports that a key was written or removed, but not by which command. To recover the
// Redis keyspace event, a session encodes it in the 64-bit Caller value that the region passes on
// to watchers. The highest byte is the event's number, the next three bytes are the Keyspace's
// nonce, and the lowest four bytes are the session ID.
const (
	eventShift = 56
	nonceShift = 32
	callerMask = 1<<eventShift - 1
	maxEvents  = 255
)

// An Event is a keyspace event of Redis. The zero Event is none.
type Event struct {
	Class byte // its letter in notify-keyspace-events
	Name  string
}

const (
	classGeneric = 'g'
	classString  = '$'
	classExpired = 'x'
	classEvicted = 'e'
)

// NoEvent is the event name for a stream change that Redis does not report. With an empty name, the
// write would be reported as xadd.
const NoEvent = "-"

// setAndExpire represents the two events of a SET with a TTL.
var setAndExpire = Event{classString, "set+expire"}

// writeEvents holds, by value type, the event reported for a write by a peer or through another
// API, where the command is unknown.
var writeEvents = [...]Event{
	collection.None:      {classString, "set"},
	collection.Hash:      {'h', "hset"},
	collection.Set:       {'s', "sadd"},
	collection.SortedSet: {'z', "zadd"},
	collection.List:      {'l', "lset"},
	collection.Stream:    {'t', "xadd"},
}

func classOf(kind collection.Kind) byte { return writeEvents[kind].Class }

// eventNames assigns numbers, starting at 1, to events as commands first cause them. This avoids a
// central list of all event names.
type eventNames struct {
	// enabled is true while a local client may be subscribed to events. Otherwise writers skip the
	// numbering.
	enabled    atomic.Bool
	replicator *replication.Replicator // reports whether other hosts want event names; may be nil

	mu    sync.RWMutex // guards known; no other lock is taken under it
	known []Event      // only grows
}

// NamesEvents reports whether a client of this node or of another may be subscribed to events.
func (k *Keyspace) NamesEvents() bool { return k.events.enabled.Load() || k.events.wantedElsewhere() }

// bits returns the event's number, shifted into its place in a Caller. It returns 0 if no client
// needs event names.
func (n *eventNames) bits(e Event) uint64 {
	if e.Name == "" || (!n.enabled.Load() && !n.wantedElsewhere()) {
		return 0
	}
	return uint64(n.number(e)) << eventShift
}

func (n *eventNames) wantedElsewhere() bool {
	return n.replicator != nil && n.replicator.Notes.NotesWanted()
}

// note encodes the client and the keyspace event of a write. The result travels with the write, so
// that other hosts can send keyspace notifications and honour NOLOOP. The format is the client's
// Caller as a uint64, the event's class byte, and the event's name. The result is valid until the
// next call.
func (s *Session) note(caller uint64) string {
	event := s.space.eventOf(caller)
	s.noted = binary.BigEndian.AppendUint64(s.noted[:0], cmp.Or(s.Origin, s.caller))
	s.noted = append(append(s.noted, event.Class), event.Name...)
	return borrow.String(s.noted)
}

// maxEventName bounds an event name received from another host. It is longer than any name that
// Redis uses.
const maxEventName = 32

// ReadNote decodes the client and keyspace event that the primary attached to a write (see
// Session.note). It returns them as the Caller value that the write would have had on this host.
func (k *Keyspace) ReadNote(note string) (caller uint64) {
	const head = 8 + 1
	if note == db.QuietNote {
		return db.QuietCaller
	}
	if len(note) < head || len(note) > head+maxEventName {
		return 0
	}
	caller = binary.BigEndian.Uint64([]byte(note[:8])) & callerMask
	if caller>>nonceShift != k.nonce { // a client of another host
		caller = k.nonce << nonceShift
	}
	return caller | k.events.bits(Event{note[8], note[head:]})
}

// Caller returns the ID that identifies the session across the cluster; see Session.Origin.
func (s *Session) Caller() uint64 { return s.caller }

// number returns the number of e, assigning one if e is new. It returns 0 if all numbers are taken.
func (n *eventNames) number(e Event) int {
	n.mu.RLock()
	i := slices.Index(n.known, e)
	n.mu.RUnlock()
	if i >= 0 {
		return i + 1
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.Index(n.known, e); i >= 0 { // another session has added it meanwhile
		return i + 1
	}
	if len(n.known) == maxEvents {
		// Without a number, the write is reported with the default event for its type, such as set.
		return 0
	}
	n.known = append(n.known, Event{e.Class, strings.Clone(e.Name)})
	return len(n.known)
}

// eventOf returns the event encoded in caller, or the zero Event if no session of this Keyspace
// encoded one.
func (k *Keyspace) eventOf(caller uint64) Event {
	number := int(caller >> eventShift)
	if number == 0 || (caller&callerMask)>>nonceShift != k.nonce {
		return Event{}
	}
	k.events.mu.RLock()
	defer k.events.mu.RUnlock()
	if number > len(k.events.known) {
		return Event{}
	}
	return k.events.known[number-1]
}

// Events returns the keyspace events, at most three, that Redis would report for a change in a
// region. Unused entries are zero.
func (k *Keyspace) Events(change *cache.Event) [3]Event {
	if change.Op == cache.Expire {
		return eventsOfFieldExpiry(change)
	}
	named := k.eventOf(change.Caller)
	switch change.Kind {
	case cache.Expired:
		return [3]Event{{classExpired, "expired"}}
	case cache.Evicted:
		return [3]Event{{classEvicted, "evicted"}}
	case cache.Written:
		return eventsOfWrite(change, named)
	case cache.Removed:
		return eventsOfRemoval(change, named)
	}
	return [3]Event{}
}

func eventsOfWrite(change *cache.Event, named Event) [3]Event {
	switch named {
	case Event{classOf(collection.Stream), NoEvent}:
		return [3]Event{}
	case Event{}:
		if changesOnlyGroups(&change.Element) {
			return [3]Event{}
		}
		return [3]Event{writeEvents[collection.KindOf(&change.Element.Value)]}
	}
	first, second := named.split()
	if second.Name == "expire" || second.Name == "persist" {
		second.Class = classGeneric
	}
	return [3]Event{first, second}
}

// split separates an event name of the form "a+b" into two events. If there is no "+", second has
// an empty name.
func (e Event) split() (first, second Event) {
	before, after, _ := strings.Cut(e.Name, "+")
	return Event{e.Class, before}, Event{e.Class, after}
}

func eventsOfFieldExpiry(change *cache.Event) [3]Event {
	events := [3]Event{{classOf(collection.Hash), "hexpired"}}
	if change.Kind == cache.Expired {
		events[1] = Event{classGeneric, "del"}
	}
	return events
}

func eventsOfRemoval(change *cache.Event, named Event) [3]Event {
	oneKey := change.Op == cache.Remove && !cache.IsPrefix(change.Element.Key)
	if !oneKey || !change.Found {
		return [3]Event{}
	}
	if named.Class == classGeneric { // A key that is renamed or moved gets no "del" event.
		return [3]Event{named}
	}
	first, second := named.split()
	return [3]Event{first, second, {classGeneric, "del"}}
}

// Caused reports whether this session made the write with the given Caller. It may be called
// concurrently.
func (s *Session) Caused(caller uint64) bool { return caller&callerMask == s.caller }
