// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/redis/wire"
)

// swapEvent marks the writes of SWAPDB. Redis reports no keyspace events for them, so its class is
// not a letter of notify-keyspace-events.
var swapEvent = Event{'-', "swapdb"}

// IsSwap reports whether a change was made by SwapDatabases.
func (k *Keyspace) IsSwap(change *cache.Event) bool { return k.eventOf(change.Caller) == swapEvent }

// SwapDatabases exchanges the keys of two databases. It moves each key within one transaction, so
// replicas, files, watches, blocked reads and client-side caches see only ordinary writes. Settings
// such as a memory limit stay with the database's number.
func SwapDatabases(s *Session, first, second *Database) (err error) {
	discarded := s.Transaction().Run(false, func() {
		err = cmp.Or(checkSwappable(s, first), checkSwappable(s, second))
		if err == nil {
			err = cmp.Or(checkFits(first, second), checkFits(second, first))
		}
		if err == nil && first.Base != second.Base {
			err = swapRegions(s, first.Base, second.Base)
		}
		s.Transaction().Refuse(err)
	})
	err = cmp.Or(discarded, err)
	if err == nil && first.Base != second.Base && first.Len()+second.Len() > 0 {
		s.noteAction(Action{Kind: ActionSwap, Subject: fmt.Sprintf("%d and %d", first.Index, second.Index)})
	}
	return err
}

func checkSwappable(s *Session, d *Database) error {
	switch r := d.Base; {
	case r.Exact:
		return fmt.Errorf("SWAPDB is not supported for database %d, because it is an exact region", d.Index)
	case len(s.space.prefixes) > 0:
		return errors.New("SWAPDB is not supported while key prefixes are mapped to regions")
	case r.tiered.Load() || r.Backed():
		return fmt.Errorf("SWAPDB is not supported for database %d, because it has a tier", d.Index)
	case !r.HasAllKeysInEngine():
		return fmt.Errorf("SWAPDB is not supported for database %d, because it is shared as a cache region", d.Index)
	}
	return nil
}

// checkFits refuses to move keys into a database whose own limit would evict them. A full cache may
// be slightly above its limit, so it always fits a limit that is at least as high.
func checkFits(from, to *Database) error {
	source, limit := from.Base.memory.Table, to.Base.memory.Table.Rule().Limit
	bytes := source.Counted()
	if own := source.Rule().Limit; own > 0 {
		bytes = min(bytes, own)
	}
	if limit > 0 && bytes > limit {
		return wire.LimitError(fmt.Sprintf("OOM the keys of database %d exceed maxmemory-db%d: raise that limit first", from.Index, to.Index))
	}
	return nil
}

func swapRegions(s *Session, first, second *Region) error {
	const bytesPerName = 64
	if err := s.Reserve(bytesPerName * (first.Len() + second.Len())); err != nil {
		return err
	}
	isClientKey := func(name string) bool {
		_, ok := ClientKey(name)
		return ok
	}
	names := joinKeys(keyLister{s}.matching(first, isClientKey), keyLister{s}.matching(second, isClientKey))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		name = strings.Clone(name) // The original may share its memory with a value.
		if err := swapKey(s, Key{first, name}, Key{second, name}); err != nil {
			return err
		}
		if err := s.Transaction().DiscardReason(); err != nil {
			return err
		}
	}
	if first.memory.Table.Overfull() || second.memory.Table.Overfull() {
		return wire.LimitError("OOM the keys would exceed MaxObjects or MaxBytes of their new region")
	}
	return nil
}

// swapKey exchanges the values of two keys, either of which may be missing.
func swapKey(s *Session, from, to Key) error {
	moved, displaced := s.Lookup(from), s.Lookup(to)
	if !moved.found {
		from, to, moved, displaced = to, from, displaced, moved
	}
	if !moved.found {
		return nil
	}
	// Strings are copied, because they share an allocation with their key. So are the members of a
	// displaced collection.
	const copiesOfDisplaced = 4
	if err := s.Reserve(len(moved.element.Value.Bytes) + copiesOfDisplaced*displaced.element.Value.Size()); err != nil {
		return err
	}
	if err := s.copyAs(&moved, to, swapEvent, false); err != nil {
		return err
	}
	caller := s.space.events.bits(swapEvent)
	if !displaced.found {
		_, err := s.doWrite(from, cache.Command{Op: cache.Remove, Caller: caller})
		return err
	}
	// The log cannot refer to the displaced value by its key, which has just been overwritten.
	return displaced.putWhole(s, from, cache.Command{Op: cache.Put, Attr: displaced.remainingTTL(from.Region), Caller: caller})
}
