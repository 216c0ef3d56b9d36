// SPDX-License-Identifier: Apache-2.0

package tierimport

import (
	"math"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A database holds what the data files say about the keys of one database, and its tiers, if any.
type database struct {
	tiers    []*tier
	mentions map[uint64]mention // by the hash of the key
	isBacked bool               // the database has a backing tier
	added    int                // how many keys Import.Load has taken from the tiers
}

// A mention is the state of a key according to the records that have been read.
type mention struct {
	// since is the time of the key's last change (changelog.TimeOf), or deleted. An older version in a
	// tier is outdated.
	since uint64
	// size is an estimate of the key's size in memory. It is zero if the data files lack the value.
	size usage
}

const deleted = math.MaxUint64

// scan notes what a record of the data files says about its key.
func (d *database) scan(kind byte, c *cache.Change) error {
	e, hash := &c.Element, xxh3.HashString(c.Element.Key)
	m := d.mentions[hash]
	switch {
	case kind == journal.Touched:
		d.isBacked = d.isBacked || e.Key == ""
		return nil
	case kind == journal.Range:
		d.scanRange(c)
		return nil
	case isMove(kind, c):
		m = mention{since: max(m.since, e.Stamp.Time)}
	case c.Op != cache.Put:
		m = mention{since: deleted}
	// A change of a few members or bytes hardly changes the size, but a further part of a large value does.
	case kind == journal.MergedOrCreated || (kind == journal.Effect && c.Replaced == e.Stamp && e.Value.Form == changelog.FormOperations):
		m.since = changelog.TimeOf(e)
		m.size = usage{1, m.size.bytes + int64(len(e.Value.Bytes)), m.size.memory + int64(len(e.Value.Bytes))}
	case kind == journal.Merged || !(&journal.Put{Change: *c}).Base().IsZero():
		m.since = changelog.TimeOf(e)
	default:
		m = mention{changelog.TimeOf(e), usageOf(e)}
		if size := int64(journal.AnnouncedSize(kind, c)); size > 0 {
			m.size = usage{1, size, size}
		}
	}
	d.mentions[hash] = m
	return nil
}

func (d *database) scanRange(c *cache.Change) {
	for _, t := range d.tiers {
		t.Hide(c)
	}
	if c.Op != cache.RemoveAll {
		return
	}
	for hash, m := range d.mentions {
		if m.since <= c.Element.Stamp.Time {
			delete(d.mentions, hash)
		}
	}
}

// isMove reports whether a record may stand for the move of a key to the tier. It then has the stamp of
// the moved version, or none. A local region logged a deletion in the same way, and there the tier
// decides whether the key exists.
func isMove(kind byte, c *cache.Change) bool {
	return kind == journal.Dropped && changelog.HeatOf(c.Hash) == 0
}

// lookup returns the newest version of a key in the tiers, and the tier that has it. The tier is nil if
// there is no such version, or if the records that have been read make it outdated.
func (d *database) lookup(key string) (newest cache.Element, in *tier, _ error) {
	for _, t := range d.tiers {
		e, found, err := t.Lookup(key)
		if err != nil {
			return e, nil, err
		}
		if found && d.isCurrent(&e) && (in == nil || changelog.TimeOf(&e) > changelog.TimeOf(&newest)) {
			newest, in = e, t
		}
	}
	return newest, in, nil
}

func (d *database) isCurrent(e *cache.Element) bool {
	return changelog.TimeOf(e) >= d.mentions[xxh3.HashString(e.Key)].since
}

// eachMissing calls visit once for each unexpired key that only the tiers have. inMemory reports whether
// the data files have supplied a key.
func (d *database) eachMissing(now int64, inMemory func(key string) bool, visit func(e *cache.Element) error) error {
	for _, t := range d.tiers {
		err := t.Each(func(e *cache.Element) error {
			if !d.isCurrent(e) || inMemory(e.Key) || hasExpired(e, now) {
				return nil
			}
			if len(d.tiers) > 1 {
				if _, in, err := d.lookup(e.Key); in != t {
					return err
				}
			}
			return visit(e)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func hasExpired(e *cache.Element, now int64) bool {
	return e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) || collection.Over(&e.Value, now)
}

// A restoreFunc applies a record to a database, like persist.Target.Restore.
type restoreFunc func(kind byte, c *cache.Change) error

// store stores an element of a tier.
func (restore restoreFunc) store(e cache.Element) (err error) {
	if e.Value, err = plainValue(&e); err != nil {
		return err
	}
	to := restoringSink{restore: restore}
	return journal.AppendElement(&to, e, false, func() error { return to.err })
}

// plainValue returns an element's value as a database holds it. A tier has a version for each member of
// a collection, which a database does not need.
func plainValue(e *cache.Element) (cache.Value, error) {
	if !store.IsCollection(&e.Value) {
		return e.Value, nil
	}
	members, err := collection.Of(e.Value, e.Stamp)
	if err != nil {
		return e.Value, err
	}
	members = members.ForkPlain()
	members.Restamp(e.Stamp)
	return members.Value(), nil
}

// A restoringSink is a journal.Sink that applies its records, and keeps the last result.
type restoringSink struct {
	restore restoreFunc
	err     error
}

func (s *restoringSink) Append(kind byte, c cache.Change) { s.err = s.restore(kind, &c) }

// A replay applies the records of the data files to a database that has a tier.
type replay struct {
	*database
	table *store.Table
	// mayLackQueue is set if a crash may have lost the tier's write queue.
	mayLackQueue bool
	// unconfirmed holds the moves to the tier that the tier does not have, and which have not been
	// applied. If no later move has reached the tier, they were lost with the queue, and their keys stay.
	unconfirmed []cache.Change
	failure     error // the first error of a tier; returning it would make the data files count as damaged
}

func (r *replay) apply(restore restoreFunc, kind byte, c *cache.Change) error {
	// Bring back the value that a change builds on. It has to be looked up before the change outdates it.
	if base := (&journal.Put{Change: *c}).Base(); kind == journal.Effect && !base.IsZero() && !r.has(c.Element.Key) {
		if e, found := r.find(c.Element.Key); found && e.Stamp == base {
			if err := restore.store(e); err != nil {
				return err
			}
		}
	}
	r.scan(kind, c)
	if !r.mayLackQueue || !isMove(kind, c) {
		return restore(kind, c)
	}
	switch _, found := r.find(c.Element.Key); {
	case !found && r.holds(c):
		moved := journal.Removal("", cache.Remove, strings.Clone(c.Element.Key), c.Element.Stamp)
		r.unconfirmed = append(r.unconfirmed, moved)
		return nil
	case found:
		// The queue was written in order, so the tier has received the earlier keys, and dropped them later.
		for _, moved := range slices.DeleteFunc(r.unconfirmed, func(moved cache.Change) bool { return !r.holds(&moved) }) {
			restore(journal.Dropped, &moved) // dropping a key cannot fail
		}
		r.unconfirmed = nil
	}
	return restore(kind, c)
}

func (r *replay) find(key string) (cache.Element, bool) {
	e, in, err := r.lookup(key)
	if r.failure == nil {
		r.failure = err
	}
	return e, in != nil
}

func (r *replay) has(key string) bool {
	rec, found := r.table.Lookup(key)
	return found && rec.State == cache.Live
}

// holds reports whether the table has the version that a move refers to.
func (r *replay) holds(move *cache.Change) bool {
	rec, found := r.table.Lookup(move.Element.Key)
	return found && rec.State == cache.Live && rec.Stamp == move.Element.Stamp
}
