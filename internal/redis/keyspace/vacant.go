// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A database is vacant while its region does not exist on this host. A region takes memory and
// periodic work on every host, and is never removed. SELECT and plain reads therefore do not create
// it: the session selects a stand-in that has no keys.
//
// A replica creates the region before it acknowledges the first write. So if the host holds a lease
// and the region is still missing, the database is empty in the whole cluster. Without a lease, the
// read goes to the primary as usual.
//
// The owner of the session must replace the stand-in, with OpenSelected, before any command that
// does more than read. After a read it must call RecheckVacant.

// isVacant reports whether a database may be represented by the stand-in.
func (k *Keyspace) isVacant(number int64) bool {
	if k.vacant == nil || number <= 0 || number >= MaxDatabase || k.Databases()[int(number)] != nil {
		return false
	}
	name := k.config.OnDemand[int(number)]
	return name != "" && k.config.Vacant(name)
}

// newVacantRegion returns the region that all vacant databases share, or nil if this Keyspace has
// to open every database that is selected. The stand-in takes its clock and its lease from database
// 0, which therefore has to be ordered.
func (k *Keyspace) newVacantRegion() *Region {
	first := k.Database(0).Base
	if k.config.Vacant == nil || !first.Ordered || len(k.prefixes) > 0 {
		return nil
	}
	return newRegion(Backend{Store: vacantStore{first.Store, first}}, 0)
}

// SelectVacant selects a database without opening it, if the database is vacant. Otherwise it
// changes nothing and returns false.
func (s *Session) SelectVacant(number int64) (selected bool) {
	k := s.space
	if !k.isVacant(number) {
		return false
	}
	if s.selected.db.vacant && s.selected.db.Index == int(number) {
		s.selected.err = nil
	} else {
		s.selected = Selection{db: &Database{Index: int(number), Base: k.vacant, Regions: Regions{k.vacant}, vacant: true}}
	}
	return true
}

// InVacant reports whether the selected database is a stand-in.
func (s *Session) InVacant() bool { return s.selected.db.vacant }

// MayReadVacant reports whether a read can use the selected stand-in. It cannot if the database has
// been written since it was selected. Nor can it while database 0 is unavailable, for example
// during an import, because the read would wait for the wrong database.
func (s *Session) MayReadVacant() bool {
	if !s.space.isVacant(int64(s.selected.db.Index)) {
		return false
	}
	if s.WritePermit.replicator.Reads.Relays() {
		return true
	}
	err := s.space.vacant.WhyUnloaded()
	return err == nil || errors.Is(err, cache.ErrWitness)
}

// OpenSelected replaces the selected stand-in with the real database. If that fails, or if the last
// SELECT was refused, SelectErr keeps commands away from the stand-in.
func (s *Session) OpenSelected() {
	index := int64(s.selected.db.Index)
	if s.selected.err == nil && !s.TrySelect(index) {
		s.refuseSelection(index)
	}
}

// RecheckVacant is called after a read of the selected stand-in. If the database has been written
// in the meantime, it opens the database and marks the read to run again (see Miss).
func (s *Session) RecheckVacant() {
	if s.selected.err == nil && !s.space.isVacant(int64(s.selected.db.Index)) {
		s.OpenSelected()
		s.miss = max(s.miss, MissedKeys)
	}
}

var errVacant = errors.New("the database was not opened before it was written")

// A vacantStore is a Store without keys. It uses the embedded Store of database 0 only for what all
// databases of a host have in common, such as the clock and the lease.
type vacantStore struct {
	Store
	first *Region // database 0
}

func (v vacantStore) Ahead() int64                          { return v.first.Ahead() }
func (vacantStore) Name() string                            { return "" }
func (vacantStore) Acks() bool                              { return false }
func (vacantStore) Asks() bool                              { return false }
func (vacantStore) Waits() bool                             { return false }
func (vacantStore) Len() int                                { return 0 }
func (vacantStore) Expiring() int                           { return 0 }
func (vacantStore) FieldStats() (int, uint64)               { return 0, 0 }
func (vacantStore) Gone() (expired, evicted uint64)         { return 0, 0 }
func (vacantStore) Get(int64, string) (cache.Element, bool) { return cache.Element{}, false }
func (vacantStore) Removals(string) uint64                  { return 0 }
func (vacantStore) Warm([]string)                           {}
func (vacantStore) Scan(uint64, int) ([]string, uint64)     { return nil, 0 }
func (vacantStore) Sample(uint64, int) []string             { return nil }
func (vacantStore) Watch(int) (cache.Watcher, error)        { return nil, errVacant }

func (vacantStore) Check(c cache.Command) error {
	if store.Writes(c.Op) {
		return errVacant
	}
	return nil
}

func (v vacantStore) Do(_ context.Context, c cache.Command) (cache.Reply, error) {
	return cache.Reply{}, v.Check(c)
}

func (vacantStore) Put(context.Context, string, int, *cache.Attributes, uint64, bool) error {
	return errVacant
}
