// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"math/rand/v2"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// inPlacePath tries the accesses of a session in place. If it declines one, nothing has changed, and the
// caller takes the general path.
type inPlacePath struct{ *Session }

func (s *Session) inPlace() inPlacePath { return inPlacePath{s} }

// memory returns the memory of a region if the session may use it now, and nil otherwise.
func (s inPlacePath) memory(r *Region) *Memory {
	if s.draft != nil || s.guard != nil { // a transaction reads its own writes, and needs the versions of the rest
		return nil
	}
	if len(s.fetched) > 0 { // a miss in memory may be a hit there
		return nil
	}

	return r.memory
}

// writableMemory is memory for a write. wrote must follow its success.
func (s inPlacePath) writableMemory(r *Region) *Memory {
	m := s.memory(r)
	if m == nil || !m.Writable() || !s.Turn.writesPlainly(r) {
		return nil
	}
	s.sampler.begin(m)
	return m
}

func (s inPlacePath) wrote(r *Region) {
	s.sampler.end(r.memory, true)
	s.NoteWrite(r)
	s.deferFlush(r)
}

func (s inPlacePath) read(k Key, use func(string)) (found, done bool) {
	m := s.memory(k.Region)
	if m == nil {
		return false, false
	}
	s.sampler.begin(m)
	_, _, result := m.Table().Borrow(s.now, k.Name, use)
	switch result {
	case store.Hit:
		s.sampler.end(m, false)
		s.Hits++
		return true, true
	case store.Miss:
		if k.Region.tiers != nil {
			return false, false
		}
		s.Misses++
		return false, true
	}
	return false, false
}

func (s inPlacePath) view(k Key, kind collection.Kind, f func(*collection.Collection)) (done bool) {
	m := s.memory(k.Region)
	if m == nil {
		return false
	}
	s.sampler.begin(m)
	done = m.View(s.now, k.Name, kind, f)
	if done {
		s.sampler.end(m, false)
		s.Hits++
	}
	return done
}

func (s inPlacePath) put(k Key, value string, attr *cache.Attributes) (done bool) {
	if attr != nil && s.frozen > 0 { // the lifetime would count from its stamp, which may be later than now
		return false
	}
	m := s.writableMemory(k.Region)
	if m == nil {
		return false
	}
	done = m.PutBytes(s.now, k.Name, value, attr, s.InLoop())
	if done {
		s.wrote(k.Region)
	}
	return done
}

// TrySwap stores a string if the key holds an expected one, with a lifetime of so many ms or, for 0, the
// region's. It takes only the path in place: after false nothing has changed, and the caller uses Update.
func TrySwap(session *Session, key, expected, value []byte, ms int64) (done bool) {
	s, k := session.inPlace(), session.Key(key)
	if ms != 0 && s.frozen > 0 { // as in put
		return false
	}
	m := s.writableMemory(k.Region)
	if m == nil {
		return false
	}
	var attr *cache.Attributes
	if ms != 0 {
		attr = s.lastLifetime.of(k.Region, ms)
	}
	done = m.SwapBytes(s.now, k.Name, borrow.String(expected), borrow.String(value), attr, s.InLoop())
	if done {
		s.Hits++
		s.wrote(k.Region)
	}
	return done
}

func (s inPlacePath) count(k Key, next func(old string) (int64, bool)) (done bool) {
	m := s.writableMemory(k.Region)
	if m == nil {
		return false
	}
	done = m.Count(s.now, k.Name, s.InLoop(), next)
	if done {
		s.Hits++
		s.wrote(k.Region)
	}
	return done
}

func (s inPlacePath) edit(k Key, kind collection.Kind, f func(*collection.Edit) error) bool {
	m := s.writableMemory(k.Region)
	if m == nil {
		return false
	}
	done, changed := m.Edit(s.now, k.Name, kind, s.InLoop(), func(e *collection.Edit) bool { return f(e) == nil })
	if done {
		s.Hits++
	}
	if changed {
		s.wrote(k.Region)
	}
	return done
}

// commit makes a write of a draft, which has passed the checks of the Store.
func (s inPlacePath) commit(m *Memory, cmd *cache.Command) (cache.Reply, error) {
	s.sampler.begin(m)
	defer s.sampler.end(m, true)
	return m.ApplyOwned(s.now, cmd)
}

// A sampler chooses the accesses in place that are timed for the node's latency metrics.
type sampler struct {
	left  int       // accesses up to the next timed one; negative before that number is drawn
	since time.Time // of the current access, if left is 0
}

func (s *sampler) begin(m *Memory) {
	s.left--
	if s.left <= 0 {
		s.due(m)
	}
}

func (s *sampler) due(m *Memory) {
	if s.left < 0 { // geometric, so that short connections are sampled like long ones
		s.left = int(rand.ExpFloat64() * (float64(m.SampleRate) - 0.5))
	}
	if s.left == 0 {
		s.since = time.Now()
	}
}

func (s *sampler) end(m *Memory, wrote bool) {
	if s.left == 0 {
		m.Timed(s.since, wrote)
	}
}
