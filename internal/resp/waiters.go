// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/collection"
)

// A blockingRead is a command that answers from the first of its keys that has something.
type blockingRead struct {
	keys        [][]byte
	destination []byte // the key to which it moves the item, or nil
	kind        collection.Kind
	blocks      bool          // it waits if none has
	timeout     time.Duration // 0: for ever
	try         func(c *client, key []byte) (answered bool)
}

// A waiter is a blocked read.
type waiter struct {
	blockingRead
	places  []place
	regions []*region // that it reads or writes
	// agent stands in for the client when another goroutine carries out the read. It is used
	// under the exclusive gate, and by the client after served is closed.
	agent  *client
	served chan struct{}
}

// waiters are the blocked reads of all clients.
type waiters struct {
	count     atomic.Int64  // so that writers pay one load while there are none
	due       atomic.Bool   // ready is not empty
	wake      chan struct{} // has any blocked client serve the ready keys; room for one
	postponed atomic.Bool   // a read was not tried, as one of its regions was not loaded

	mu    sync.Mutex          // guards the fields below; no other lock is taken under it
	byKey map[place][]*waiter // in the order of arrival
	ready []place             // keys with waiters that were written since they were last tried
}

func (ws *waiters) init() { ws.wake, ws.byKey = make(chan struct{}, 1), map[place][]*waiter{} }

func (ws *waiters) add(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.count.Add(1)
	for _, p := range w.places {
		if queue := ws.byKey[p]; len(queue) == 0 || queue[len(queue)-1] != w {
			ws.byKey[p] = append(queue, w)
		}
	}
	// A peer may have written between the read and now.
	ws.ready = append(ws.ready, w.places...)
	ws.due.Store(true)
}

func (ws *waiters) remove(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.count.Add(-1)
	for _, p := range w.places {
		if ws.byKey[p] = slices.DeleteFunc(ws.byKey[p], func(o *waiter) bool { return o == w }); len(ws.byKey[p]) == 0 {
			delete(ws.byKey, p)
		}
	}
}

// await reports whether a read is blocked on a key.
func (ws *waiters) await(p place) bool {
	if ws.count.Load() == 0 {
		return false
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.byKey[p]) > 0
}

// written records the write of a key.
func (ws *waiters) written(p place) {
	if ws.count.Load() == 0 {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if n := len(ws.ready); len(ws.byKey[p]) > 0 && (n == 0 || ws.ready[n-1] != p) {
		ws.ready = append(ws.ready, p.keep())
		ws.due.Store(true)
	}
}

// heard records the writes of peers and of other APIs.
func (ws *waiters) heard(r *region, events []cache.Event) {
	for i := range events {
		switch e := &events[i]; e.Kind {
		case cache.Written:
			ws.written(place{r, e.Element.Key})
		case cache.Missed:
			ws.allReady()
		}
	}
	ws.wakeIfDue()
}

// allReady has every blocked read tried again.
func (ws *waiters) allReady() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.ready = slices.AppendSeq(ws.ready[:0], maps.Keys(ws.byKey))
	ws.due.Store(true)
}

func (ws *waiters) retryPostponed() {
	postponed := ws.postponed.Swap(false)
	if postponed {
		ws.allReady()
		ws.wakeIfDue()
	}
}

func (ws *waiters) wakeIfDue() {
	if ws.due.Load() {
		select {
		case ws.wake <- struct{}{}:
		default:
		}
	}
}

// next takes a ready key and returns it with its waiters.
func (ws *waiters) next() (p place, queue []*waiter, ok bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.ready) == 0 {
		ws.due.Store(false)
		return p, nil, false
	}
	p, ws.ready = ws.ready[0], ws.ready[1:]
	return p, slices.Clone(ws.byKey[p]), true
}
