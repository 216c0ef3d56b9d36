// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"lateral/internal/base/sleep"
)

// A fullSyncStage says where the records of ordered regions go. Those of other regions always go to the log.
type fullSyncStage uint8

const (
	noFullSync     fullSyncStage = iota // to the log
	inFullSync                          // nowhere, and no snapshot can be taken
	fullSyncDone                        // nowhere, until the writer has begun the next log
	fullSyncSaving                      // to that log as provisional ones, while its snapshot is written
)

func (r fullSyncStage) discardsRecords() bool { return r == inFullSync || r == fullSyncDone }

// provisionalKind is set in the kind of a record that counts only if its log has a snapshot of the same number.
const provisionalKind = 0x80

// fullSyncTimeout is how long EndFullSync waits for a disk that finishes nothing.
const fullSyncTimeout = 2 * MaxBehind

// BeginFullSync precedes the clearing of the ordered regions. The files keep their present content and mark until
// EndFullSync has replaced both. It may be repeated, is not called within their transactions, and does not wait.
func (s *Store) BeginFullSync() {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.fullSync == noFullSync {
		q.saved = make(chan struct{})
	}
	q.fullSync, q.latest, q.barrier = inFullSync, markState{}, q.end.events
	q.effects.Store(true) // the next log has to take them
}

// EndFullSync returns when the files have what the ordered regions hold now; these may change meanwhile. After an
// error, which a failing or stalled disk causes early, the Store keeps trying. It does nothing if ctx has ended before.
func (s *Store) EndFullSync(ctx context.Context) error {
	saved := s.queue.endFullSync(ctx)
	if saved == nil {
		return ctx.Err()
	}
	sleep.Wake(s.queue.wake)
	tick := time.NewTicker(writeEvery)
	defer tick.Stop()
	progress, progressAt := s.progress.Load(), time.Now()
	for time.Since(progressAt) < fullSyncTimeout {
		if err := s.lastFailure(); err != nil {
			return err
		}
		select {
		case <-saved:
			return nil
		case <-s.done:
			return s.writer.result
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if now := s.progress.Load(); now != progress {
			progress, progressAt = now, time.Now()
		}
	}
	return fmt.Errorf("the disk of %s has finished no write for %v", s.c.Dir, fullSyncTimeout)
}

func (s *Store) lastFailure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.failure, s.snapshotFailure)
}

func (q *queue) endFullSync(ctx context.Context) (saved <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ctx.Err() != nil { // the next refill may have begun
		return nil
	}
	if q.fullSync == inFullSync {
		q.fullSync = fullSyncDone
	}
	return q.saved
}

func (q *queue) stage() fullSyncStage {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.fullSync
}

// maySnapshot reports whether the regions are whole, and the log has all records that must stay out of the next one.
func (q *queue) maySnapshot() (stage fullSyncStage, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.fullSync, q.fullSync != inFullSync && (q.synced.events >= q.barrier || !q.accepting)
}

// beginSaving follows the creation of the log for a refill's snapshot.
func (q *queue) beginSaving() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.fullSync != fullSyncDone {
		return
	}
	q.fullSync, q.end.markState, q.end.provisional = fullSyncSaving, q.latest, true
	q.end.events++
}

// endSaving follows the commit of a snapshot.
func (q *queue) endSaving() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.fullSync != fullSyncSaving {
		return
	}
	q.end.events++
	q.fullSync, q.end.provisional, q.barrier = noFullSync, false, q.end.events
	close(q.saved)
	q.saved = nil
}

// noticeFullSync gives up a snapshot that may have read regions while they were refilled.
func (w *writer) noticeFullSync() {
	if w.queue.stage().discardsRecords() {
		w.abortSnapshot()
	}
}
