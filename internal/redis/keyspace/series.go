// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"

	"lateral/internal/db"
	"lateral/internal/storage/collection"
)

// A editSeries is requests of a pipeline that repeat a command on one collection, as a producer or a
// bulk load sends them. They share a db.Write, and with it a third of the cost of a write.
type editSeries struct {
	write    *db.Write // holds the lock of the collection's shard; nil: there is no series
	declined bool      // the last request needs the general path
	changed  bool
}

// MaxSeries is the most requests of a series.
const MaxSeries = collection.WarmAtOnce

// ErrDeclined is returned by Edit within a series. The request has had no effect and gets no reply:
// it is run again after the series.
var ErrDeclined = errors.New("the edit needs the general path")

// RunSeries runs requests that each make one Edit of a key, by calling run with their index until
// that returns false. It returns how many are done, which may be none. member returns the name that
// a request will look up, for a prefetch; it may be nil.
func (s *Session) RunSeries(key []byte, n int, member func(i int) []byte, run func(i int) (more bool)) (done int) {
	k := s.Key(key)
	if s.space.NamesEvents() { // each write needs its event
		return 0
	}
	if k.Region.needsAcks.Load() { // each reply has to wait for the acknowledgement of its own write
		return 0
	}
	if s.space.waiters.awaited(k) { // a blocked read is served before the writer's next command
		return 0
	}
	if s.space.large.of(k) != nil { // each request has to wait for that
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
		for range done { // the loop paces its flushes by the number of writes
			s.deferFlush(k.Region)
		}
	}
	return done
}

func (s *Session) editInSeries(kind collection.Kind, f func(*collection.Edit) error) error {
	done, changed := s.series.write.Edit(kind, func(e *collection.Edit) bool {
		// What a pop removes is copied into its reply while the shard is locked, so it must be short.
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
