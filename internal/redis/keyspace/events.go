// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
)

// A region reports that a key was written or removed, not by which command. So a session puts the
// number of the keyspace event into the highest byte of the Caller, which the region passes on. The
// next three bytes are the nonce of the Keyspace, the lowest four the id of the session.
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

// NoEvent is the name for a change of a stream that Redis does not report. A write without a name would be
// reported as xadd.
const NoEvent = "-"

// setAndExpire stands for the two events of a SET with a lifetime.
var setAndExpire = Event{classString, "set+expire"}

// writeEvents are the events of a write by a peer or through another API, by type.
var writeEvents = [...]Event{
	collection.None:      {classString, "set"},
	collection.Hash:      {'h', "hset"},
	collection.Set:       {'s', "sadd"},
	collection.SortedSet: {'z', "zadd"},
	collection.List:      {'l', "lset"},
	collection.Stream:    {'t', "xadd"},
}

func classOf(kind collection.Kind) byte { return writeEvents[kind].Class }

// eventNames numbers the events that commands have caused, from 1, so that a command's event is
// named in the command alone.
type eventNames struct {
	enabled    atomic.Bool             // while no client can subscribe to events, writers pay one load
	replicator *replication.Replicator // other members may want the names too; may be nil

	mu    sync.RWMutex // guards known; no other lock is taken under it
	known []Event      // only grows
}

// NamesEvents reports whether a client of this node or of another may be subscribed to events.
func (k *Keyspace) NamesEvents() bool { return k.events.enabled.Load() || k.events.wantedElsewhere() }

// bits returns the bits of a Caller that name an event.
func (n *eventNames) bits(e Event) uint64 {
	if e.Name == "" || (!n.enabled.Load() && !n.wantedElsewhere()) {
		return 0
	}
	return uint64(n.number(e)) << eventShift
}

func (n *eventNames) wantedElsewhere() bool {
	return n.replicator != nil && n.replicator.Notes.NotesWanted()
}

// note returns what tells other hosts the client and the event of a write; see Turn.needsNote. It is a uint64 for the
// client, and the class and the name of the event. It is valid until the next call.
func (s *Session) note(caller uint64) string {
	event := s.space.eventOf(caller)
	s.noted = binary.BigEndian.AppendUint64(s.noted[:0], cmp.Or(s.Origin, s.caller))
	s.noted = append(append(s.noted, event.Class), event.Name...)
	return borrow.String(s.noted)
}

// maxEventName is longer than any of Redis.
const maxEventName = 32

// ReadNote returns the Caller that a write would have had on this member.
func (k *Keyspace) ReadNote(note string) (caller uint64) {
	const head = 8 + 1
	if note == db.QuietNote {
		return db.QuietCaller
	}
	if len(note) < head || len(note) > head+maxEventName {
		return 0
	}
	caller = binary.BigEndian.Uint64([]byte(note[:8])) & callerMask
	if caller>>nonceShift != k.nonce { // a client of another member
		caller = k.nonce << nonceShift
	}
	return caller | k.events.bits(Event{note[8], note[head:]})
}

// Caller identifies the session in the cluster; see Origin.
func (s *Session) Caller() uint64 { return s.caller }

func (n *eventNames) number(e Event) int {
	n.mu.RLock()
	i := slices.Index(n.known, e)
	n.mu.RUnlock()
	if i >= 0 {
		return i + 1
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.Index(n.known, e); i >= 0 { // another session was first
		return i + 1
	}
	if len(n.known) == maxEvents {
		return 0 // it is reported like a write by a peer
	}
	n.known = append(n.known, Event{e.Class, strings.Clone(e.Name)})
	return len(n.known)
}

// eventOf returns the event in a Caller, if a session of this Keyspace has put one there.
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

// Events returns the up to three events that Redis has for a change of a region.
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
	case setAndExpire:
		return [3]Event{{classString, "set"}, {classGeneric, "expire"}}
	case Event{classOf(collection.Stream), NoEvent}:
		return [3]Event{}
	case Event{}:
		if changesOnlyGroups(&change.Element) {
			return [3]Event{}
		}
		return [3]Event{writeEvents[collection.KindOf(&change.Element.Value)]}
	}
	first, second := named.split()
	return [3]Event{first, second}
}

// split returns the one or two events of a command.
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
	if named.Class == classGeneric { // a key that is renamed or moved is not deleted
		return [3]Event{named}
	}
	first, second := named.split()
	return [3]Event{first, second, {classGeneric, "del"}}
}

// Caused reports whether the Caller of an event is this session. It may be called concurrently.
func (s *Session) Caused(caller uint64) bool { return caller&callerMask == s.caller }
