// SPDX-License-Identifier: Apache-2.0

package region

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/store"
)

// Watchers receive the events of a region, also of one that holds its elements outside this
// package. Without any, a writer pays one load for them. The zero value has none.
type Watchers struct {
	expired, evicted atomic.Uint64 // values that left memory unasked, since the start

	mu  sync.Mutex                 // held to change all
	all atomic.Pointer[[]*Watcher] // nil if there are none; the list is immutable

	// These are changed under mu as well.
	onWrite   atomic.Pointer[func(key string)]
	onRemoval atomic.Pointer[func(key string, many bool)]
}

// A Watcher is a bounded queue of events; see cache.Watcher. One goroutine at a
// time may call Next.
type Watcher struct {
	of    *Watchers
	room  int
	wake  chan struct{} // has one when there is something
	spare []cache.Event // of Next: what it returned last

	mu    sync.Mutex // guards what follows; nothing else is locked under it
	queue []cache.Event
}

// MaxWatch is the most events that a watcher may ask to be held for it: each
// keeps its value in memory.
const MaxWatch = 1 << 20

// Watch opens a queue of at most room events. Close it.
func (ws *Watchers) Watch(room int) *Watcher {
	w := &Watcher{of: ws, room: min(max(room, 1), MaxWatch), wake: make(chan struct{}, 1)}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var all []*Watcher
	if p := ws.all.Load(); p != nil {
		all = slices.Clone(*p)
	}
	all = append(all, w)
	ws.all.Store(&all)
	return w
}

// Close ends the queue. A Next that waits goes on waiting for its context.
func (w *Watcher) Close() {
	ws := w.of
	ws.mu.Lock()
	defer ws.mu.Unlock()
	p := ws.all.Load()
	if p == nil {
		return
	}
	all := slices.DeleteFunc(slices.Clone(*p), func(o *Watcher) bool { return o == w })
	if len(all) == 0 {
		ws.all.Store(nil)
		return
	}
	ws.all.Store(&all)
}

// Wait returns when there may be events, or ctx ends; then its error. Others may
// call Next meanwhile, one at a time; with a context that has ended it returns
// what there is.
func (w *Watcher) Wait(ctx context.Context) error {
	select {
	case <-w.wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Next is that of cache.Watcher.
func (w *Watcher) Next(ctx context.Context) ([]cache.Event, error) {
	clear(w.spare)
	w.spare = w.spare[:0] // not cleared again where there is nothing
	for {
		w.mu.Lock()
		got := w.queue
		if len(got) > 0 {
			w.queue, w.spare = w.spare[:0], got
		}
		w.mu.Unlock()
		if len(got) > 0 {
			return got, nil
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// add queues an event. When there is no room, all that is queued goes: after a
// Missed the watcher knows nothing for certain anyway.
func (w *Watcher) add(e *cache.Event) {
	w.mu.Lock()
	if e.Kind == cache.Missed || len(w.queue) >= w.room {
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
func (ws *Watchers) Doubt() {
	if ws.Watched() {
		ws.send(&cache.Event{Kind: cache.Missed})
	}
}

// Notify passes on an event of elements that are held outside this package.
func (ws *Watchers) Notify(e cache.Event) {
	if e.Kind == cache.Expired && e.Op != cache.Expire {
		ws.expired.Add(1)
	}
	ws.send(&e)
}

// OnWrite has f called with the key of every later put, under its lock. f must not keep the key.
// Unlike a watcher it allows changes in place.
func (ws *Watchers) OnWrite(f func(key string)) {
	if borrow.Checked {
		unchecked := f
		f = func(key string) { store.Lend(unchecked, key) }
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

// notifyKey calls the functions of OnWrite.
func (ws *Watchers) notifyKey(key string) {
	if f := ws.onWrite.Load(); f != nil {
		(*f)(key)
	}
}

// Watched reports whether there are watchers, so that no event is built without.
func (ws *Watchers) Watched() bool { return ws.all.Load() != nil }

func (ws *Watchers) send(e *cache.Event) {
	if p := ws.all.Load(); p != nil {
		for _, w := range *p {
			w.add(e)
		}
	}
}

// notifyWritten reports a put. The element is taken from memory, which owns its
// strings: those of the command may be parts of a large frame.
func (r *Region) notifyWritten(c *cache.Command, rec *store.Record, hash uint64, found bool) {
	r.watchers.notifyKey(rec.Key)
	if !r.watchers.Watched() {
		return
	}
	e := rec.Element
	if kept, ok := r.mem.Peek(c.Key, hash); ok {
		e = kept.Element
	}
	r.watchers.send(&cache.Event{Kind: cache.Written, Element: e, Found: found, Origin: c.Origin, Caller: c.Caller})
}

func (ws *Watchers) notifyRemoved(c *cache.Command, op cache.Op, key string, s cache.Stamp, found bool) {
	if f := ws.onRemoval.Load(); f != nil && found {
		(*f)(key, op != cache.Remove || cache.IsPrefix(key))
	}
	if !ws.Watched() {
		return
	}
	e := cache.Element{Key: strings.Clone(key), Stamp: s, State: cache.Tombstone}
	ws.send(&cache.Event{Kind: cache.Removed, Op: op, Element: e, Found: found, Origin: c.Origin, Caller: c.Caller})
}

// notifyExpired reports an expiry that a write or a removal was the first to notice.
func (ws *Watchers) notifyExpired(w *store.Write) {
	if w.FoundDead() {
		ws.notifyGone(cache.Expired, &w.Prev)
	}
}

// notifyGone reports an eviction or an expiry.
func (ws *Watchers) notifyGone(kind cache.EventKind, rec *store.Record) {
	if rec.State != cache.Live {
		return
	}
	if f := ws.onRemoval.Load(); f != nil {
		(*f)(rec.Key, false)
	}
	if kind == cache.Expired {
		ws.expired.Add(1)
	} else {
		ws.evicted.Add(1)
	}
	if ws.Watched() {
		ws.send(&cache.Event{Kind: kind, Element: cache.Element{Key: rec.Key, Stamp: rec.Stamp}})
	}
}
