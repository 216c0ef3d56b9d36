// SPDX-License-Identifier: Apache-2.0

package persist

// PauseSnapshots keeps snapshots from starting, and aborts a running one. The records appended until
// ResumeSnapshots are then replayed together, on exactly the state that preceded them. PauseSnapshots
// does not block, and may be called repeatedly. It returns false if new records cannot become durable
// without a snapshot. The caller must then end its pause.
func (s *Store) PauseSnapshots() (paused bool) {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.anchored || q.fullSync != noFullSync {
		return false
	}
	if !q.paused {
		q.paused = true
		q.pauses++
	}
	return true
}

// ResumeSnapshots ends a pause, if there is one, and requests a snapshot.
func (s *Store) ResumeSnapshots() {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.paused {
		// The barrier keeps the records of the pause out of the next snapshot's log.
		q.paused, q.barrier = false, q.end.events
		s.Compact()
	}
}

// noticePause aborts a snapshot that began before the latest pause. The log of that snapshot may hold
// records of the pause, so the next snapshot gets a new log.
func (w *writer) noticePause() {
	w.queue.mu.Lock()
	pauses := w.queue.pauses
	w.queue.mu.Unlock()
	if pauses != w.noticedPauses {
		w.abortSnapshot()
		w.noticedPauses, w.rotated = pauses, false
	}
}
