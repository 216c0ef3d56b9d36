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
	if q.anchored && q.fullSync == noFullSync && q.synced.events >= max(events, q.barrier) {
		return nil
	}
	if q.progress == nil {
		q.progress = make(chan struct{})
	}
	return q.progress
}
