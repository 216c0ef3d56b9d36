// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/db"
	"lateral/internal/regions/region"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// This file has the fast paths, which bypass the Store: a session reads a region's memory directly,
// and writes through its storage engine (package db).

// memoryOf returns the memory of r if the session may access it directly at present, and nil
// otherwise.
func (s *Session) memoryOf(r *Region) *Memory {
	// A transaction must not read memory directly: it must see its own buffered writes, and record
	// the versions of the keys that it reads.
	if s.buffersWrites(r) || s.guard != nil {
		return nil
	}
	if s.attempt.active { // An Attempt checks every key that it reads, in Lookup.
		return nil
	}
	if len(s.fetched) > 0 { // A key that is not in memory may be among the fetched keys.
		return nil
	}
	return r.memory
}

// database returns the storage engine that handles the region's writes, or nil for a cache region.
func (r *Region) database() *db.DB {
	if r.memory == nil {
		return nil
	}
	return r.memory.Database
}

// cacheRegion returns the memory of a cache region, if the region is one and allows direct access.
func (r *Region) cacheRegion() *region.Region {
	if r.memory == nil {
		return nil
	}
	return r.memory.Cache
}

// databaseOf returns the storage engine that the session uses for writes to r, or nil. Within a
// transaction the answer for a region does not change.
func (s *Session) databaseOf(r *Region) *db.DB {
	if s.writeBuffer != nil {
		return s.writeBuffer.inPlace(r)
	}
	return r.database()
}

// buffersWrites reports whether the session's writes to r go to a transaction's write buffer.
func (s *Session) buffersWrites(r *Region) bool {
	return s.writeBuffer != nil && s.writeBuffer.inPlace(r) == nil
}

// writable reports whether the session may write directly to the memory of r, without Store.Check.
func (s *Session) writable(r *Region) bool {
	m := s.memoryOf(r)
	return m != nil && m.Writable() && s.WritePermit.mayWrite(r)
}

// beginWrite locks k for an in-place write through the storage engine. It returns nil if that is
// not possible, and the caller must then use doWrite. Otherwise the caller must call endWrite.
func (s *Session) beginWrite(k Key, event Event) *db.Write {
	d := s.databaseOf(k.Region)
	if d == nil || !s.writable(k.Region) || !d.HasAllKeys() { // With a tier, writes go through the Store, which throttles them.
		return nil
	}
	by := s.writer(k.Region, s.space.events.bits(event))
	if s.frozen == 0 {
		by.Began = 0
	}
	return d.Begin(&by, k.Name)
}

// writer returns the db.Writer for a write by this session to r. event is the keyspace event, as
// returned by eventNames.bits.
func (s *Session) writer(r *Region, event uint64) db.Writer {
	by := db.Writer{Now: s.now, Began: s.now, Caller: s.caller | event, More: s.InLoop(), InTx: s.writeBuffer != nil}
	by.Named, by.SkipsAbsent, by.Extent = s.space.NamesEvents(), true, &s.WritePermit.extent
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

// afterWrite does the bookkeeping after a direct write to the memory of r.
func (s *Session) afterWrite(r *Region) {
	s.NoteWrite(r)
	s.deferFlush(r)
	if s.writeBuffer != nil {
		s.Transaction().noteGrowth()
	}
}

// borrow passes the string at k to use, straight from memory and without copying. If done is false,
// the fast path did not apply and the caller must use Lookup.
func (s *Session) borrow(k Key, use func(string)) (found, done bool) {
	m := s.memoryOf(k.Region)
	if m == nil {
		return false, false
	}
	_, _, result := m.Table.Borrow(s.now, k.Name, use)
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

// view passes the collection at k to f, straight from memory. It returns false if the key does not
// exist or the fast path does not apply, and the caller must then use Lookup.
func (s *Session) view(k Key, kind collection.Kind, f func(*collection.Collection)) (done bool) {
	m := s.memoryOf(k.Region)
	if m == nil {
		return false
	}
	done = m.Table.View(s.now, k.Name, kind, f)
	if done {
		s.Hits++
	}
	return done
}
