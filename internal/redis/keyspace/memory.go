// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A session reads the memory of a region directly, and writes to the engine of a database.

// memoryOf returns the memory of a region if the session may use it now, and nil otherwise.
func (s *Session) memoryOf(r *Region) *Memory {
	if s.buffersWrites(r) || s.guard != nil { // a draft has its own writes, and needs the versions of the rest
		return nil
	}
	if len(s.fetched) > 0 { // a miss in memory may be a hit there
		return nil
	}
	return r.memory
}

// database returns the engine that takes the writes of a region at present, or nil.
func (r *Region) database() *db.DB {
	if r.memory == nil {
		return nil
	}
	return r.memory.Database()
}

// databaseOf is Region.database for a session. A transaction keeps the engine with which it has begun.
func (s *Session) databaseOf(r *Region) *db.DB {
	if s.writeBuffer != nil {
		return s.writeBuffer.inPlace(r)
	}
	return r.database()
}

// buffersWrites reports whether the session's writes to a region go to a draft.
func (s *Session) buffersWrites(r *Region) bool {
	return s.writeBuffer != nil && s.writeBuffer.inPlace(r) == nil
}

// writable reports whether the session may write to the memory of a region without a check of the Store.
func (s *Session) writable(r *Region) bool {
	m := s.memoryOf(r)
	return m != nil && m.Writable() && s.WritePermit.mayWrite(r)
}

// beginWrite locks a key of a database. It returns nil if the caller has to use do, and else end must follow.
func (s *Session) beginWrite(k Key, event Event) *db.Write {
	d := s.databaseOf(k.Region)
	if d == nil || !s.writable(k.Region) || !d.Complete() { // the Store paces the writes for a tier
		return nil
	}
	by := s.writer(k.Region, s.space.events.bits(event))
	if s.frozen == 0 {
		by.Began = 0
	}
	return d.Begin(&by, k.Name)
}

// writer describes a write of the session to a database. event is the bits that name it.
func (s *Session) writer(r *Region, event uint64) db.Writer {
	by := db.Writer{Now: s.now, Began: s.now, Caller: s.caller | event, More: s.InLoop(), InTx: s.writeBuffer != nil}
	by.Named, by.SkipsAbsent = s.space.NamesEvents(), true
	if s.WritePermit.needsNote(r) {
		by.Note = s.note(by.Caller)
	}
	return by
}

func (s *Session) endWrite(r *Region, w *db.Write, changed bool) {
	w.End()
	if changed {
		s.afterWrite(r)
	}
}

// afterWrite follows a write to the memory of a region.
func (s *Session) afterWrite(r *Region) {
	s.NoteWrite(r)
	s.deferFlush(r)
	if s.writeBuffer != nil {
		s.Transaction().noteGrowth()
	}
}

// borrow lends the string of a key to use. Unless done, the caller has to use Lookup.
func (s *Session) borrow(k Key, use func(string)) (found, done bool) {
	m := s.memoryOf(k.Region)
	if m == nil {
		return false, false
	}
	_, _, result := m.Region.Table().Borrow(s.now, k.Name, use)
	switch result {
	case store.Hit:
		s.Hits++
		return true, true
	case store.Miss:
		if k.Region.tiered.Load() {
			return false, false
		}
		s.Misses++
		return false, true
	}
	return false, false
}

// view is borrow for a collection that exists.
func (s *Session) view(k Key, kind collection.Kind, f func(*collection.Collection)) (done bool) {
	m := s.memoryOf(k.Region)
	if m == nil {
		return false
	}
	done = m.Region.Table().View(s.now, k.Name, kind, f)
	if done {
		s.Hits++
	}
	return done
}
