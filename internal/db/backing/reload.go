// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// ErrNoRoom is returned by Database.Reload if the keys do not fit into memory.
var ErrNoRoom = errors.New("the keys do not fit into the memory of every host")

// A reload loads all keys from the tier into the memory of every host, by writing them to the log.
type reload struct {
	Database  *Database
	term      *replication.Term
	checkRoom func() error
	progress  func(keys int)
	evicted   uint64 // the table's eviction count at the start
}

// Reload loads all keys from the tier into the memory of every host, before the tier is turned off.
// The primary calls it in the stage Returning. Meanwhile no host may evict independently, and the
// primary must not cache its other reads from the tier. checkRoom returns an error if a host is
// full, and progress receives the number of keys of each step.
//
// If forced is true, the hosts must already hold identical keys. Reload then adds only the keys
// that Valkey can still return and that fit into memory.
func (d *Database) Reload(ctx context.Context, term *replication.Term, forced bool, checkRoom func() error, progress func(keys int)) error {
	r := reload{d, term, checkRoom, progress, d.evictions()}
	if forced {
		return r.logRemains(ctx)
	}
	if err := d.Sync(ctx); err != nil {
		return err
	}
	if err := r.logMemory(ctx); err != nil {
		return err
	}
	return r.logTier(ctx)
}

func (r reload) logRemains(ctx context.Context) error {
	r.Database.readFloors(ctx, false) // Ignore an error, since the range tombstones may be on the lost master.
	r.Database.floors.whole.Store(true)
	err := r.logTier(ctx)
	if errors.Is(err, ErrNoRoom) || errors.Is(err, masters.ErrSkipped) {
		return nil
	}
	return err
}

func (r reload) logTier(ctx context.Context) error {
	if err := r.checkRoom(); err != nil {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return r.Database.Walk(ctx, func(keys []string) (err error) {
		for len(keys) > 0 && err == nil {
			keys, err = r.logStored(ctx, keys)
		}
		return err
	})
}

func (d *Database) evictions() uint64 {
	var stats cache.Stats
	d.table.AddStats(&stats)
	return stats.Evictions
}

// logMemory writes every key in the primary's memory to the log, so that replicas which have
// evicted the key get it back.
func (r reload) logMemory(ctx context.Context) (err error) {
	const stepKeys, stepBytes = 512, 1 << 20 // small, because clients wait during each step
	keys := r.Database.table.Keys(r.Database.tier.c.Now(), func(string) bool { return true })
	for len(keys) > 0 && err == nil {
		err = r.step(ctx, func(by *db.Writer) (done int, err error) {
			for bytes := 0; done < min(len(keys), stepKeys) && bytes < stepBytes && err == nil; done++ {
				var logged int
				logged, err = r.Database.db.Reload(by, keys[done], nil)
				bytes += logged
			}
			keys = keys[done:]
			return done, err
		})
	}
	return err
}

// logStored loads the given keys from Valkey and logs them, skipping keys that are already in
// memory. It returns the keys that may have changed during the read, which must be retried.
func (r reload) logStored(ctx context.Context, keys []string) (again []string, err error) {
	generations := r.Database.generations(keys)
	keys = slices.DeleteFunc(keys, func(key string) bool {
		_, held := r.Database.table.Lookup(key)
		return held
	})
	err = r.Database.Load(ctx, keys, func(elements []cache.Element) error {
		return r.step(ctx, func(by *db.Writer) (done int, _ error) {
			for i := range elements {
				e := &elements[i]
				if r.Database.db.Generation(e.Key) != generations[e.Key] {
					again = append(again, e.Key)
					continue
				}
				_, err := r.Database.db.Reload(by, e.Key, e)
				if err != nil {
					return done, fmt.Errorf("key %.100q: %w", e.Key, err)
				}
				done++
			}
			return done, nil
		})
	})
	return again, err
}

// step calls the callback under the exclusive command lock, and waits until the keys that it has
// logged are committed. It returns ErrNoRoom as soon as memory cannot hold the keys logged so far.
func (r reload) step(ctx context.Context, log func(by *db.Writer) (keys int, err error)) error {
	err := r.Database.write(ctx, r.term, func(by *db.Writer) error {
		if r.Database.replicator.Notes.NotesWanted() {
			by.Note = db.QuietNote
		}
		keys, err := log(by)
		r.progress(keys)
		return err
	})
	if err != nil {
		return err
	}
	// An eviction during the reload means that the keys do not fit into memory. The exception is a
	// database with a size limit of its own, whose keys would be evicted with a tier too.
	lost := r.Database.evictions() > r.evicted && r.Database.table.Rule().Limit == 0
	// An Independent table has a disk that keeps the evicted keys.
	if lost && r.Database.table.Role() != store.Independent {
		return ErrNoRoom
	}
	if err := r.checkRoom(); err != nil {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return nil
}
