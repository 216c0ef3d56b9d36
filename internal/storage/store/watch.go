// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/burst"
)

// An Interest says which events a watcher gets. Each includes those before it.
type Interest uint32

// The interests.
const (
	None   Interest = iota
	Losses          // keys that expire or are evicted
	Keys            // every change; of a value it may get only the type
	Values          // with the value, which the next write then has to copy
)

// Watchers receive the events of a table, or of a region that holds its elements outside this package.
// A writer pays one load for events that no watcher wants. The zero value has no watcher.
type Watchers struct {
	interest atomic.Uint32 // the highest among all

	expired, evicted atomic.Uint64 // values that left memory unasked, since the start

	mu  sync.Mutex                 // held to change all
	all atomic.Pointer[[]*Watcher] // nil before the first; the list is immutable

	// These are changed under mu as well.
	onWrite   atomic.Pointer[func(key string)]
	onRemoval atomic.Pointer[func(key string, many bool)]
}

// A Watcher is a bounded queue of events; see cache.Watcher. One goroutine at a
// time may call Next.
type Watcher struct {
	interest atomic.Uint32

	owner    *Watchers
	capacity int
	wake     chan struct{} // has one when there is something
	spare    []cache.Event // of Take: what it returned last

	spareTrimmer, queueTrimmer burst.Trimmer[cache.Event] // only Take uses them

	mu    sync.Mutex // guards what follows; nothing else is locked under it
	queue []cache.Event
}

// MaxWatch is the most events that a watcher may ask to be held for it: each
// keeps its value in memory.
const MaxWatch = 1 << 20

// Watch opens a queue of at most room events, with their values. Close it.
func (ws *Watchers) Watch(room int) *Watcher {
	w := &Watcher{owner: ws, capacity: min(max(room, 1), MaxWatch), wake: make(chan struct{}, 1)}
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

// SetInterest chooses the events of all changes that begin later.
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

// Close ends the queue. A Next that waits goes on waiting for its context.
func (w *Watcher) Close() {
	w.SetInterest(None)
	ws := w.owner
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.all.Store(new(slices.DeleteFunc(slices.Clone(*ws.all.Load()), func(o *Watcher) bool { return o == w })))
}

// Wait returns when there may be events, or ctx ends; then its error. Others may
// call Take meanwhile, one at a time.
func (w *Watcher) Wait(ctx context.Context) error {
	select {
	case <-w.wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Take returns the events that are queued. They are valid until the next call.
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

// Next is that of cache.Watcher.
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

// add queues an event. When there is no room, all that is queued goes: after a
// Missed the watcher knows nothing for certain anyway.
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
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Gone returns how many values have left memory since the start because they were over their
// lifetime, and because there was no room or they were not used.
func (ws *Watchers) Gone() (expired, evicted uint64) {
	return ws.expired.Load(), ws.evicted.Load()
}

// Doubt notifies the watchers that what they know of the region may be wrong.
func (ws *Watchers) Doubt() { ws.Send(&cache.Event{Kind: cache.Missed}) }

// Notify passes on an event of elements that are held outside this package.
func (ws *Watchers) Notify(e cache.Event) {
	if e.Kind == cache.Expired && e.Op != cache.Expire {
		ws.expired.Add(1)
	}
	ws.Send(&e)
}

// OnWrite has f called with the key of every later put, under its lock. f must not keep the key.
// Unlike a watcher it needs no queue.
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

// OnRemoval is OnWrite for removals, expiries and evictions. With many, any key may be gone.
func (ws *Watchers) OnRemoval(f func(key string, many bool)) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	all := f
	if earlier := ws.onRemoval.Load(); earlier != nil {
		all = func(key string, many bool) { (*earlier)(key, many); f(key, many) }
	}
	ws.onRemoval.Store(&all)
}

// NotifyKey calls the functions of OnWrite.
func (ws *Watchers) NotifyKey(key string) {
	if f := ws.onWrite.Load(); f != nil {
		(*f)(key)
	}
}

// Want reports whether a watcher has an interest, so that no event is built in vain.
func (ws *Watchers) Want(i Interest) bool { return Interest(ws.interest.Load()) >= i }

// Send queues an event for the watchers that want it.
func (ws *Watchers) Send(e *cache.Event) { ws.SendUpTo(Values, e) }

// SendUpTo is Send for an event that was built for an interest. A watcher that has come to want more since then gets
// Missed, because it would take the lack of a value for an empty one.
func (ws *Watchers) SendUpTo(offered Interest, e *cache.Event) {
	needed := Losses
	if e.Kind == cache.Written || e.Kind == cache.Removed {
		needed = Keys
	}
	if !ws.Want(needed) {
		return
	}
	for _, w := range *ws.all.Load() {
		switch wanted := Interest(w.interest.Load()); {
		case wanted > offered:
			w.add(&cache.Event{Kind: cache.Missed})
		case wanted >= needed:
			w.add(e)
		}
	}
}

// NotifyRemoved reports the removal of a key, or of many, by the origin and the caller of a command.
func (ws *Watchers) NotifyRemoved(c *cache.Command, op cache.Op, key string, s cache.Stamp, found bool) {
	if f := ws.onRemoval.Load(); f != nil && found {
		(*f)(key, op != cache.Remove || cache.IsPrefix(key))
	}
	if !ws.Want(Keys) {
		return
	}
	e := cache.Element{Key: strings.Clone(key), Stamp: s, State: cache.Tombstone}
	ws.Send(&cache.Event{Kind: cache.Removed, Op: op, Element: e, Found: found, Origin: c.Origin, Caller: c.Caller})
}

// NotifyGone reports the eviction or the expiry of a value.
func (ws *Watchers) NotifyGone(kind cache.EventKind, key string, s cache.Stamp) {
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
