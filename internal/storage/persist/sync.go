// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"context"
	"errors"

	"lateral/internal/base/sleep"
)

var errClosed = errors.New("the files are closed")

// Sync blocks until all transactions completed so far would survive a power failure. Concurrent
// calls share one block. Sync keeps waiting through a stalled or failing disk and through a full
// sync, until ctx is done or the Store closes.
func (s *Store) Sync(ctx context.Context) error {
	events := s.queue.wholeEvents()
	for {
		progress := s.queue.awaitSynced(events)
		if progress == nil {
			return nil
		}
		sleep.Wake(s.queue.wake)
		select {
		case <-progress:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.done:
			return cmp.Or(s.writer.result, errClosed)
		}
	}
}

// awaitSynced returns nil if the given number of events (records and marks) is durable. Otherwise
// it returns a channel that is closed when the caller should check again. Records discarded during
// a full sync or overflow are not counted as events, so awaitSynced also waits for the snapshot
// that contains their changes.
func (q *queue) awaitSynced(events uint64) (progress <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isSynced(events) {
		return nil
	}
	if q.progress == nil {
		q.progress = make(chan struct{})
	}
	return q.progress
}

// isSynced reports whether the given number of events is durable. The caller holds q.mu.
func (q *queue) isSynced(events uint64) bool {
	return q.anchored && q.fullSync == noFullSync && q.synced.events >= max(events, q.barrier)
}

// Unsynced reports whether a power failure could lose a change of a durable database, and whether
// it could lose a change of another database. It does not wait for the disk.
func (s *Store) Unsynced() (durable, relaxed bool) {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	// A full sync replaces all databases, so its result counts as a change of both kinds.
	replaced := q.fullSync != noFullSync || (q.anchored && q.synced.events < q.barrier)
	return replaced || q.durable.events != 0, replaced || q.relaxed.events != 0
}

// unsyncedChanges records how far the log must be synced to contain the changes of some databases.
type unsyncedChanges struct {
	events uint64 // number of records and marks; 0 if all those changes are synced
	// true until a mark follows the last change. Without that mark, a restart would find the change
	// but not its replication position.
	awaitsMark bool
}

// noteUnsynced is called under q.mu, before a change of a database is queued or discarded.
func (q *queue) noteUnsynced(j *Journal) {
	changes := &q.relaxed
	if j.isDurable() {
		changes = &q.durable
	}
	*changes = unsyncedChanges{events: q.end.events + 1, awaitsMark: true}
}

func (c *unsyncedChanges) includeMark(events uint64) {
	if c.awaitsMark {
		*c = unsyncedChanges{events: events}
	}
}

// forgetSynced is called under q.mu whenever the files have made progress.
func (q *queue) forgetSynced() {
	for _, changes := range []*unsyncedChanges{&q.durable, &q.relaxed} {
		if q.isSynced(changes.events) {
			changes.events = 0
		}
	}
}
