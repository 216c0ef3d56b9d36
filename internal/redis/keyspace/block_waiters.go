// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"container/list"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
)

// A waiterRegistry holds the blocked reads of all sessions. A queue may have thousands of workers,
// so adding, serving or removing one read does not visit the others.
type waiterRegistry struct {
	count atomic.Int64  // number of blocked reads; lets writers skip the mutex when it is 0
	due   atomic.Bool   // ready is not empty
	wake  chan struct{} // wakes one goroutine to serve the ready keys; capacity 1
	// postponed is set when a read was skipped because its region was unavailable; see
	// RetryPostponed.
	postponed atomic.Bool
	// the progress of full syncs (Replicator.Transferred) at the last RetryPostponed
	transferred atomic.Uint64

	// mu guards the fields below, and all queues and lines. No other lock is taken under it.
	mu       sync.Mutex
	byKey    map[Key]*waiterQueue // no queue is empty
	ready    []*waiterQueue       // the queues that have reads to try, each listed once
	arrivals uint64               // the number of reads that have blocked so far
}

// A waiterQueue holds the reads that are blocked on one key.
type waiterQueue struct {
	key    Key
	lines  map[waitCondition]*waiterLine // no line is empty
	length int                           // the number of reads in all lines

	// written is true if all lines must be tried, normally because the key has been written. joined
	// lists the lines that must be tried because they have a new read.
	written bool
	joined  []*waiterLine

	alarm    *alarm
	handover handoverState
}

func (q *waiterQueue) isReady() bool { return q.written || len(q.joined) > 0 }

// A waitCondition describes what a read is waiting for.
type waitCondition struct {
	kind     collection.Kind
	consumes bool
	name     string // Read.Condition
	term     *replication.Term
}

// A waiterLine holds the reads of one key that wait for the same thing, such as all consumers of one
// group. If the first read of a line has to keep waiting, so have the others.
type waiterLine struct {
	queue     *waiterQueue
	condition waitCondition
	places    list.List // of *waiterPlace, in order of arrival
	joined    bool      // the line is listed in queue.joined
}

// A waiterPlace is the position of a read in the line of one of its keys.
type waiterPlace struct {
	waiter  *Waiter
	key     []byte // the key as the client has named it
	line    *waiterLine
	element *list.Element
}

// placeAt returns the place that an element of a line holds, or nil if e is nil.
func placeAt(e *list.Element) *waiterPlace {
	if e == nil {
		return nil
	}
	return e.Value.(*waiterPlace)
}

// add registers a read. keys holds Read.Keys, each resolved to its region and stored name.
func (ws *waiterRegistry) add(w *Waiter, keys []Key) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.count.Add(1)
	ws.arrivals++
	w.arrival = ws.arrivals
	condition := waitCondition{w.Kind, w.consumes(), w.Condition, w.Term}
	for i, k := range keys {
		line := ws.lineLocked(k, condition)
		if last := placeAt(line.places.Back()); last != nil && last.waiter == w { // a command may name a key twice
			continue
		}
		place := &waiterPlace{waiter: w, key: w.Keys[i], line: line}
		place.element = line.places.PushBack(place)
		w.places = append(w.places, place)
		line.queue.length++
		// Try the line once more, because a peer may have written since the read found nothing.
		if !line.joined {
			ws.listReadyLocked(line.queue)
			line.joined, line.queue.joined = true, append(line.queue.joined, line)
		}
	}
}

// lineLocked returns the line for a key and a condition, and creates the line if necessary.
func (ws *waiterRegistry) lineLocked(k Key, condition waitCondition) *waiterLine {
	q := ws.byKey[k]
	if q == nil {
		q = &waiterQueue{key: k, lines: map[waitCondition]*waiterLine{}}
		ws.byKey[k] = q
	}
	line := q.lines[condition]
	if line == nil {
		line = &waiterLine{queue: q, condition: condition}
		q.lines[condition] = line
	}
	return line
}

func (ws *waiterRegistry) remove(w *Waiter) {
	for _, pin := range w.pins {
		pin.Release()
	}
	w.pins = nil
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.count.Add(-1)
	for _, place := range w.places {
		line, q := place.line, place.line.queue
		line.places.Remove(place.element)
		if line.places.Len() == 0 {
			delete(q.lines, line.condition)
		}
		q.handover.countRead(w.origin, -1)
		q.length--
		if q.length == 0 {
			delete(ws.byKey, q.key)
			q.stopAlarm()
		}
	}
	w.places = nil
}

// awaited reports whether a read is blocked on a key.
func (ws *waiterRegistry) awaited(k Key) bool {
	if ws.count.Load() == 0 {
		return false
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.byKey[k] != nil
}

// noteWrite marks k as ready if a read is blocked on it. It does not retain the name of k.
func (ws *waiterRegistry) noteWrite(k Key) {
	if ws.count.Load() == 0 {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if q := ws.byKey[k]; q != nil {
		ws.markWrittenLocked(q)
	}
}

func (ws *waiterRegistry) markWrittenLocked(q *waiterQueue) {
	ws.listReadyLocked(q)
	q.written = true
}

// listReadyLocked must be called before a queue becomes ready.
func (ws *waiterRegistry) listReadyLocked(q *waiterQueue) {
	if !q.isReady() {
		ws.ready = append(ws.ready, q)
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
	for _, q := range ws.byKey {
		ws.markWrittenLocked(q)
	}
}

func (ws *waiterRegistry) wakeIfDue() {
	if !ws.due.Load() {
		return
	}
	sleep.Wake(ws.wake)
}

// takeReady takes a ready queue, and appends the first read of each line that must be tried to
// heads. It returns a nil queue if none is ready.
func (ws *waiterRegistry) takeReady(heads []*waiterPlace) (*waiterQueue, []*waiterPlace) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.ready) == 0 {
		ws.due.Store(false)
		return nil, heads
	}
	q := ws.ready[0]
	ws.ready[0], ws.ready = nil, ws.ready[1:]
	if q.written {
		for _, line := range q.lines {
			heads = append(heads, placeAt(line.places.Front()))
		}
	}
	for _, line := range q.joined {
		line.joined = false
		if !q.written && line.places.Len() > 0 {
			heads = append(heads, placeAt(line.places.Front()))
		}
	}
	q.written, q.joined = false, nil
	return q, heads
}

// behind returns the next place in the same line, or nil.
func (ws *waiterRegistry) behind(place *waiterPlace) *waiterPlace {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return placeAt(place.element.Next())
}
