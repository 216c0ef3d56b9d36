// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"maps"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
)

// A pop or consumer group read of another host's client waits on the primary, and the client or its
// host may have gone since. So the read takes an item only after a sign of life from its host, which
// first withdraws the reads of the clients that have gone. The check is made where the item is handed
// over, and therefore covers every way in which an item can arrive.
//
// The sign of life is either the forwarded request that has added the item, or the answer to a roll
// call (see replication.Executor.CallRoll). During a roll call the item stays in its key, and the
// reads behind the remote read keep their places.

// A handoverState tracks the roll calls for one key. waiterRegistry.mu guards it.
type handoverState struct {
	origins   map[replication.Origin]int // the number of consuming reads from each other host
	calling   bool                       // a roll call is in progress
	overtaken bool                       // more items may have arrived during that roll call
	// repeated is true if the last roll call has ended with outdated answers. The answers to the
	// next roll call then count at any age, so that a busy primary cannot starve the reads.
	repeated bool
}

// countRead adds change to the number of reads from an origin. It ignores this host.
func (h *handoverState) countRead(origin replication.Origin, change int) {
	if origin == (replication.Origin{}) {
		return
	}
	if h.origins == nil {
		h.origins = map[replication.Origin]int{}
	}
	h.origins[origin] += change
	if h.origins[origin] == 0 {
		delete(h.origins, origin)
	}
}

// setOrigin records that a consuming read has arrived from the given origin.
func (ws *waiterRegistry) setOrigin(w *Waiter, origin replication.Origin) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.origin = origin
	for _, place := range w.places {
		place.line.queue.handover.countRead(origin, 1)
	}
}

// signsOfLife says which hosts are known to be alive while blocked reads are served.
type signsOfLife struct {
	origin replication.Origin // the host whose request has just run
	queue  *waiterQueue       // the queue whose roll call has just ended, or nil
	// The answers say nothing about items that arrived during the roll call. If there may be such items,
	// served counts the remote reads of each line, of which only the first limit are covered.
	served map[*waiterLine]int
	limit  int
}

// cover reports whether the read at a place may take an item.
func (alive signsOfLife) cover(place *waiterPlace) bool {
	switch origin := place.waiter.origin; {
	case origin == replication.Origin{}, origin == alive.origin:
		return true
	case place.line.queue != alive.queue:
		return false
	case alive.served == nil:
		return true
	}
	alive.served[place.line]++
	return alive.served[place.line] <= alive.limit
}

// callRoll asks all hosts with consuming reads in a queue for a sign of life, and serves the queue
// when they have answered. A read that joins the queue in the meantime needs no answer, because its
// own request has arrived after the item. e is the key's element.
func (k *Keyspace) callRoll(q *waiterQueue, e *cache.Element) {
	origins := k.waiters.beginRollCall(q)
	if origins == nil {
		return
	}
	items := 1 // a stream keeps the entries that have been read, so its length says nothing
	if c, err := collection.Of(e.Value, e.Stamp); err == nil && collection.KindOf(&e.Value) != collection.Stream {
		items = c.Len()
	}
	k.config.Replicator.Executor.CallRoll(origins, func(fresh bool) {
		alive := k.waiters.endRollCall(q, fresh)
		alive.limit = items
		k.home.serveWaitersInGroup(alive)
	})
}

// beginRollCall returns the hosts to ask, or nil if a roll call is already in progress.
func (ws *waiterRegistry) beginRollCall(q *waiterQueue) []replication.Origin {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	q.handover.overtaken = q.handover.calling
	if q.handover.calling {
		return nil
	}
	q.handover.calling = true
	return slices.Collect(maps.Keys(q.handover.origins))
}

// endRollCall marks the queue as ready, and returns which of its remote reads may take items now.
func (ws *waiterRegistry) endRollCall(q *waiterQueue, fresh bool) (alive signsOfLife) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	confirmed := fresh || q.handover.repeated
	if confirmed {
		alive.queue = q
	}
	if q.handover.overtaken || q.written {
		alive.served = map[*waiterLine]int{}
	}
	q.handover.calling = false
	q.handover.repeated = !confirmed && len(q.handover.origins) > 0
	ws.markWrittenLocked(q)
	return alive
}

// awaitingRollCall returns the number of reads that are blocked on a key during a roll call, or 0.
func (ws *waiterRegistry) awaitingRollCall(k Key) int {
	if ws.count.Load() == 0 {
		return 0
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if q := ws.byKey[k]; q != nil && q.handover.calling {
		return q.length
	}
	return 0
}

// MustQueue reports whether a blocking pop has to treat one of its keys as empty, because all items
// are due to earlier pops that are waiting for a roll call. Otherwise a client that pushes a token
// and pops it again, as with a semaphore, could overtake the clients of other hosts for ever.
func MustQueue(s *Session, r *Read, key []byte) bool {
	if !r.Blocks || s.atomic {
		return false
	}
	k := s.Key(key)
	ahead := s.space.waiters.awaitingRollCall(k)
	if ahead == 0 {
		return false
	}
	e, found := k.Region.probeWithoutUse(s.now, k.Name)
	if !found || collection.KindOf(&e.Value) != r.Kind {
		return false
	}
	items, err := collection.Of(e.Value, e.Stamp)
	return err == nil && items.Len() <= ahead
}
