// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"context"
	"errors"

	"lateral/internal/base/sleep"
)

var errClosed = errors.New("the files are closed")

// Sync returns when all whole transactions so far outlast a power failure. Calls that wait at the same time share
// one block. It outwaits a disk that stalls or fails, and a refill.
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

// awaitSynced returns nil if the files that count have so many events. Otherwise it returns a channel that is closed
// when they may. What a refill or an overflow has kept out of the log has no events, and comes with a snapshot.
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
