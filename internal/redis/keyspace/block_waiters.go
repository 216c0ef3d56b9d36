// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/replication"
)

// A waiterRegistry holds the blocked reads of all sessions.
type waiterRegistry struct {
	count  atomic.Int64  // number of blocked reads; lets writers skip the mutex when it is 0
	remote atomic.Int64  // number of those reads that have Waiter.request set
	due    atomic.Bool   // ready is not empty
	wake   chan struct{} // wakes one goroutine to serve the ready keys; capacity 1
	// postponed is set when a read was skipped because its region was unavailable; see
	// RetryPostponed.
	postponed atomic.Bool
	// the progress of full syncs (Replicator.Transferred) at the last RetryPostponed
	transferred atomic.Uint64

	mu     sync.Mutex        // guards the fields below; no other lock is taken under it
	byKey  map[Key][]*Waiter // in the order of arrival; no queue is empty
	ready  []Key             // keys with waiters that were written since they were last tried
	alarms map[Key]*alarm    // only for keys with waiters
}

func (ws *waiterRegistry) add(w *Waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.count.Add(1)
	for _, k := range w.keys {
		queue := ws.byKey[k]
		if len(queue) == 0 || queue[len(queue)-1] != w { // a command may name a key twice
			ws.byKey[k] = append(queue, w)
		}
	}
	// Try the read once more, because a peer may have written since it found nothing.
	ws.ready = append(ws.ready, w.keys...)
	ws.due.Store(true)
}

func (ws *waiterRegistry) remove(w *Waiter) {
	for _, pin := range w.pins {
		pin.Release()
	}
	w.pins = nil
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.count.Add(-1)
	if w.request != nil {
		w.request = nil
		ws.remote.Add(-1)
	}
	for _, k := range w.keys {
		queue := slices.DeleteFunc(ws.byKey[k], func(other *Waiter) bool { return other == w })
		if len(queue) == 0 {
			delete(ws.byKey, k)
			ws.stopAlarmLocked(k)
		} else {
			ws.byKey[k] = queue
		}
	}
}

func (ws *waiterRegistry) setRemote(w *Waiter, r *replication.Request) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.request = r
	ws.remote.Add(1)
}

func (ws *waiterRegistry) remoteRequests(k Key) (list []*replication.Request) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, w := range ws.byKey[k] {
		// One request per host is enough, and a queue may have thousands of workers.
		if w.request != nil && !slices.ContainsFunc(list, w.request.SharesOrigin) {
			list = append(list, w.request)
		}
	}
	return list
}

// awaited reports whether a read is blocked on a key.
func (ws *waiterRegistry) awaited(k Key) bool {
	if ws.count.Load() == 0 {
		return false
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.byKey[k]) > 0
}

// noteWrite marks k as ready if a read is blocked on it. It does not retain the name of k.
func (ws *waiterRegistry) noteWrite(k Key) {
	if ws.count.Load() == 0 {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.byKey[k]) == 0 {
		return
	}
	if n := len(ws.ready); n == 0 || ws.ready[n-1] != k {
		ws.ready = append(ws.ready, k.Clone())
		ws.due.Store(true)
	}
}

// noteRemoval marks k as ready after its removal. If many keys were removed, it marks all keys that
// have blocked reads.
func (ws *waiterRegistry) noteRemoval(k Key, many bool) {
	if !many {
		ws.noteWrite(k)
	} else if ws.count.Load() > 0 {
		ws.markAllReady()
	}
}

// noteEvents wakes the reads blocked on keys that a region's events concern. This covers writes by
// peers and other APIs.
func (ws *waiterRegistry) noteEvents(r *Region, events []cache.Event) {
	for i := range events {
		switch e := &events[i]; e.Kind {
		case cache.Written:
			ws.noteWrite(Key{r, e.Element.Key})
		case cache.Removed:
			ws.noteRemoval(Key{r, e.Element.Key}, e.Op != cache.Remove || cache.IsPrefix(e.Element.Key))
		case cache.Expired:
			ws.noteRemoval(Key{r, e.Element.Key}, false)
		case cache.Missed:
			ws.markAllReady()
		}
	}
	ws.wakeIfDue()
}

func (ws *waiterRegistry) markAllReady() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.ready = slices.AppendSeq(ws.ready[:0], maps.Keys(ws.byKey))
	ws.due.Store(len(ws.ready) > 0)
}

func (ws *waiterRegistry) wakeIfDue() {
	if !ws.due.Load() {
		return
	}
	sleep.Wake(ws.wake)
}

// next takes a ready key and returns it with its waiters.
func (ws *waiterRegistry) next() (k Key, queue []*Waiter, ok bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.ready) == 0 {
		ws.due.Store(false)
		return Key{}, nil, false
	}
	k, ws.ready = ws.ready[0], ws.ready[1:]
	return k, slices.Clone(ws.byKey[k]), true
}
