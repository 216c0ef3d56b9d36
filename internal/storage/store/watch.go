// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// An Interest selects the events that a watcher receives. Each level includes the levels before it.
type Interest uint32

// The interests.
const (
	None Interest = iota
	// no events, but the node removes expired keys as promptly as if they were reported
	PromptExpiry
	Losses // keys that expire or are evicted
	Keys   // every change, but a written value may be reduced to its type
	// every change with its value, which a later write then cannot modify in place
	Values
)

// Watchers is the set of subscribers to the events of a table, or of a region that stores its
// elements outside this package. One atomic load tells a writer whether any watcher wants an event
// (see Want). The zero value is an empty set.
type Watchers struct {
	interest atomic.Uint32 // the highest Interest of any watcher

	expired, evicted atomic.Uint64 // number of values that have expired or been evicted since startup
	removed          removalHistory

	mu  sync.Mutex                 // serializes changes to the list of watchers
	all atomic.Pointer[[]*Watcher] // nil until the first Watch; the slice is copied on write

	// The callbacks registered by OnWrite and OnRemoval. They are also changed under mu.
	onWrite   atomic.Pointer[func(key string)]
	onRemoval atomic.Pointer[func(key string, many bool)]

	ticketOf atomic.Pointer[func(key string) uint64] // see SetTickets
}

// A Watcher is a bounded queue of events; see cache.Watcher. One goroutine at a
// time may call Next.
type Watcher struct {
	interest atomic.Uint32
	filter   atomic.Pointer[func(key string) bool] // see SetFilter

	owner    *Watchers
	capacity int
	wake     chan struct{} // capacity 1; signalled when an event is queued
	spare    []cache.Event // the slice that Take returned last, reused as the next queue

	spareTrimmer, queueTrimmer BufferTrimmer[cache.Event] // used only by Take

	mu    sync.Mutex // guards queue; no other lock is taken under it
	queue []cache.Event
}

// MaxWatch is the maximum length of a watcher's queue. It is limited because each queued event
// keeps its value in memory.
const MaxWatch = 1 << 20

// Watch returns a new Watcher that receives all events with their values, and queues up to capacity
// of them. The caller must close it.
func (ws *Watchers) Watch(capacity int) *Watcher {
	w := &Watcher{owner: ws, capacity: min(max(capacity, 1), MaxWatch), wake: make(chan struct{}, 1)}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var all []*Watcher
	if p := ws.all.Load(); p != nil {
		all = slices.Clone(*p)
	}
	all = append(all, w)
	ws.all.Store(&all)
	w.interest.Store(uint32(Values))
	ws.interest.Store(uint32(Values))
	return w
}

// SetInterest selects the events that w receives for changes that begin after the call.
func (w *Watcher) SetInterest(i Interest) {
	ws := w.owner
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.interest.Store(uint32(i))
	var highest uint32
	for _, other := range *ws.all.Load() {
		highest = max(highest, other.interest.Load())
	}
	ws.interest.Store(highest)
}

// SetFilter limits the events about single keys to the keys for which wants returns true. If wants is
// nil, all keys count. wants may be called under the key's lock, so it must not block or keep the key.
func (w *Watcher) SetFilter(wants func(key string) bool) { w.filter.Store(&wants) }

// filtersOut reports whether an event is about a single key that the filter rejects.
func (w *Watcher) filtersOut(e *cache.Event) bool {
	wants := w.filter.Load()
	if wants == nil || *wants == nil || e.Kind == cache.Missed {
		return false
	}
	manyKeys := e.Kind == cache.Removed && (e.Op != cache.Remove || cache.IsPrefix(e.Element.Key))
	return !manyKeys && !(*wants)(e.Element.Key)
}

// IsEmpty reports whether no event is queued.
func (w *Watcher) IsEmpty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue) == 0
}

// Close unsubscribes w. It does not wake a blocked call to Next, which keeps waiting until its
// context is done.
func (w *Watcher) Close() {
	w.SetInterest(None)
	ws := w.owner
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.all.Store(new(slices.DeleteFunc(slices.Clone(*ws.all.Load()), func(o *Watcher) bool { return o == w })))
}

// Wait blocks until events may be available, or returns ctx's error when ctx is done. Other
// goroutines may call Take meanwhile, one at a time.
func (w *Watcher) Wait(ctx context.Context) error {
	select {
	case <-w.wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Take returns the queued events and empties the queue. The result is valid until the next call.
func (w *Watcher) Take() []cache.Event {
	const keptEvents = 256
	clear(w.spare)
	empty := w.spareTrimmer.Reuse(w.spare, keptEvents)
	w.queueTrimmer, w.spareTrimmer = w.spareTrimmer, w.queueTrimmer
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue, w.spare = empty, w.queue
	return w.spare
}

// Next waits for events and returns them. It implements cache.Watcher.
func (w *Watcher) Next(ctx context.Context) (events []cache.Event, err error) {
	for err == nil {
		events = w.Take()
		if len(events) > 0 {
			return events, nil
		}
		err = w.Wait(ctx)
	}
	return nil, err
}

// add queues an event. If the queue is full, add first replaces its contents with a single Missed
// event. Nothing more is lost by that, because a watcher that has missed one event cannot rely on
// the earlier ones.
func (w *Watcher) add(e *cache.Event) {
	w.mu.Lock()
	if e.Kind == cache.Missed || len(w.queue) >= w.capacity {
		clear(w.queue)
		w.queue = append(w.queue[:0], cache.Event{Kind: cache.Missed})
	}
	if e.Kind != cache.Missed {
		w.queue = append(w.queue, *e)
	}
	w.mu.Unlock()
	sleep.Wake(w.wake)
}

// Gone returns how many values have expired, and how many have been evicted for lack of memory or
// lack of use, since startup.
func (ws *Watchers) Gone() (expired, evicted uint64) {
	return ws.expired.Load(), ws.evicted.Load()
}

// SendMissed sends a Missed event, which tells the watchers that what they know about the region may be
// wrong.
func (ws *Watchers) SendMissed() { ws.Send(&cache.Event{Kind: cache.Missed}) }

// OnWrite registers f to be called with the key of every later put that is reported to watchers. A
// database replica also calls f for a key that it drops because its version may be outdated. f runs
// under the key's lock, except in a database transaction, where it runs at the commit. f must not
// keep the key. Unlike a Watcher, a callback needs no queue.
func (ws *Watchers) OnWrite(f func(key string)) {
	if borrow.Checked {
		unchecked := f
		f = func(key string) { Lend(unchecked, key) }
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	all := f
	if earlier := ws.onWrite.Load(); earlier != nil {
		all = func(key string) { (*earlier)(key); f(key) }
	}
	ws.onWrite.Store(&all)
}

// OnRemoval registers f to be called for every later removal that finds a value, and for every
// expiry and eviction that is passed to NotifyGone. If many is true, any key may have been removed.
// f runs on the notifying goroutine, possibly under the key's lock, and must not keep the key.
func (ws *Watchers) OnRemoval(f func(key string, many bool)) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	all := f
	if earlier := ws.onRemoval.Load(); earlier != nil {
		all = func(key string, many bool) { (*earlier)(key, many); f(key, many) }
	}
	ws.onRemoval.Store(&all)
}

// SetTickets sets the function that returns cache.Event.Ticket for a change of a key.
func (ws *Watchers) SetTickets(ticketOf func(key string) uint64) { ws.ticketOf.Store(&ticketOf) }

// AnyKey is passed to the functions registered with OnWrite if any key may have been written.
const AnyKey = ""

// NotifyKey calls the functions registered with OnWrite.
func (ws *Watchers) NotifyKey(key string) {
	if f := ws.onWrite.Load(); f != nil {
		(*f)(key)
	}
}

// Want reports whether any watcher has at least the interest i. Writers check it to avoid building
// unwanted events.
func (ws *Watchers) Want(i Interest) bool { return Interest(ws.interest.Load()) >= i }

// Send queues an event for the watchers that want it.
func (ws *Watchers) Send(e *cache.Event) { ws.SendUpTo(Values, e) }

// SendUpTo queues an event that may omit its value. offered is the highest Interest that the event
// has enough detail for. A watcher that has meanwhile asked for more receives Missed instead,
// because it would mistake the omitted value for an empty one.
func (ws *Watchers) SendUpTo(offered Interest, e *cache.Event) {
	needed := Losses
	if e.Kind == cache.Written || e.Kind == cache.Removed {
		needed = Keys
	}
	if !ws.Want(needed) {
		return
	}
	if ticketOf := ws.ticketOf.Load(); ticketOf != nil {
		e.Ticket = (*ticketOf)(e.Element.Key)
	}
	for _, w := range *ws.all.Load() {
		switch wanted := Interest(w.interest.Load()); {
		case wanted > offered:
			w.add(&cache.Event{Kind: cache.Missed})
		case wanted >= needed && !w.filtersOut(e):
			w.add(e)
		}
	}
}

// NotifyRemoved reports the removal of one key, or of many keys, to the watchers. The event's
// origin and caller are taken from c.
func (ws *Watchers) NotifyRemoved(c *cache.Command, op cache.Op, key string, s cache.Stamp, found bool) {
	many := op != cache.Remove || cache.IsPrefix(key)
	switch {
	case !found, op == cache.RemoveAll: // Table.Reset records the removal of all keys.
	case many:
		ws.removed.addUnknown(s.Time)
	default:
		ws.removed.add(key, s.Time)
	}
	if f := ws.onRemoval.Load(); f != nil && found {
		(*f)(key, many)
	}
	if !ws.Want(Keys) {
		return
	}
	e := cache.Element{Key: strings.Clone(key), Stamp: s, State: cache.Tombstone}
	ws.Send(&cache.Event{Kind: cache.Removed, Op: op, Element: e, Found: found, Origin: c.Origin, Caller: c.Caller})
}

// NotifyLastFieldExpired reports that a hash is gone because all its fields have expired.
func (ws *Watchers) NotifyLastFieldExpired(key string, s cache.Stamp) {
	ws.removed.add(key, s.Time)
	ws.Send(&cache.Event{Kind: cache.Expired, Op: cache.Expire, Element: cache.Element{Key: key, Stamp: s}})
}

// NotifyGone reports the eviction or the expiry of a value.
func (ws *Watchers) NotifyGone(kind cache.EventKind, key string, s cache.Stamp) {
	ws.removed.add(key, s.Time)
	if f := ws.onRemoval.Load(); f != nil {
		(*f)(key, false)
	}
	if kind == cache.Expired {
		ws.expired.Add(1)
	} else {
		ws.evicted.Add(1)
	}
	if ws.Want(Losses) {
		ws.Send(&cache.Event{Kind: kind, Element: cache.Element{Key: strings.Clone(key), Stamp: s}})
	}
}
