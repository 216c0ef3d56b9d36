// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"

	"lateral/internal/db"
	"lateral/internal/storage/collection"
)

// An editSeries is a run of pipelined requests that repeat one command on the same collection, as
// producers and bulk loads send them. The requests share one db.Write, because beginning and ending
// it takes about a third of the time of a write.
type editSeries struct {
	write *db.Write // holds the lock of the collection's shard; nil outside a series
	// the last request could not be applied in place, and must run again alone
	declined bool
	changed  bool
}

// MaxSeries is the maximum number of pipelined requests that RunSeries runs together.
const MaxSeries = collection.WarmAtOnce

// ErrDeclined is returned by Edit during RunSeries if the edit cannot be applied in place. The
// request has had no effect and gets no reply. It runs again by itself afterwards.
var ErrDeclined = errors.New("the edit needs the general path")

// RunSeries runs up to n requests that each make one Edit of key, under a single shard lock. It
// calls run with the index of each request until run returns false. It returns the number of
// requests completed, which may be 0. member returns the name that a request will look up, for
// prefetching; it may be nil.
func (s *Session) RunSeries(key []byte, n int, member func(i int) []byte, run func(i int) (more bool)) (done int) {
	// Several situations require the requests to run one by one.
	k := s.Key(key)
	if s.space.NamesEvents() { // each write needs its own keyspace event
		return 0
	}
	if k.Region.needsAcks.Load() { // each reply has to wait for the acknowledgement of its own write
		return 0
	}
	if s.space.waiters.awaited(k) { // a blocked read is served before the writer's next command
		return 0
	}
	if s.space.large.of(k) != nil { // each request has to wait for the large edit
		return 0
	}
	w := s.beginWrite(k, Event{})
	if w == nil {
		return 0
	}
	if member != nil {
		w.Warm(n, member)
	}
	s.series = editSeries{write: w}
	for more := true; more && done < n; done++ {
		more = run(done)
		if s.series.declined {
			break
		}
	}
	changed := s.series.changed
	s.series = editSeries{}
	w.End()
	if changed {
		s.NoteWrite(k.Region)
		// Register each write, because the event loop decides when to flush by counting them.
		for range done {
			s.deferFlush(k.Region)
		}
	}
	return done
}

func (s *Session) editInSeries(kind collection.Kind, f func(*collection.Edit) error) error {
	done, changed := s.series.write.Edit(kind, func(e *collection.Edit) bool {
		// A popped member is copied into the reply while the shard is locked, so accept only short
		// ones.
		return runDeferrable(e, f) == nil && e.Freed() <= collection.MaxMutable
	})
	if !done {
		s.series.declined = true
		return ErrDeclined
	}
	s.series.changed = s.series.changed || changed
	s.Hits++
	return nil
}
