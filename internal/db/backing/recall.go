// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/db"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/replication"
	"lateral/internal/storage/store"
)

// ErrNoRoom ends a Recall of keys that do not fit into memory.
var ErrNoRoom = errors.New("the keys do not fit into the memory of every host")

// A reload gives every copy all keys, by way of the log.
type reload struct {
	Database  *Database
	term      *replication.Term
	checkRoom func() error
	progress  func(keys int)
	evicted   uint64 // keys of the table, at the start
}

// Reload is the work of Returning, on the primary. No host may evict by itself meanwhile, and the primary must keep
// nothing that it reads from the tier. checkRoom fails if a copy is full, and progress is given the keys of each step.
//
// With forced the copies must be equal already, and Recall adds only what Valkey still gives and memory has room for.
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
	r.Database.readFloors(ctx, false) // their master may be the lost one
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

// logMemory logs the keys that the primary has, since the others may have evicted them.
func (r reload) logMemory(ctx context.Context) (err error) {
	const stepKeys, stepBytes = 512, 1 << 20 // clients wait meanwhile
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

// logStored stores and logs those of some keys that memory lacks. It returns the keys that may have changed meanwhile.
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
				if r.Database.generation(e.Key) != generations[e.Key] {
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

// step is write, and fails as soon as memory cannot keep what has been logged.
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
	lost := r.Database.evictions() > r.evicted && r.Database.table.Rule().Limit == 0 // its own limit would take the same keys from the tier
	if lost && r.Database.table.Role() != store.Independent {                        // else a disk has them
		return ErrNoRoom
	}
	if err := r.checkRoom(); err != nil {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return nil
}
