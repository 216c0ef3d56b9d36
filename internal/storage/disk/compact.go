// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"errors"

	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
)

const (
	compactSuffix   = ".new"
	minCompactBytes = 16 << 20 // smaller files are not compacted for their free space
	compactChunk    = 2_000    // records copied between two writes of the queue
	maxChanged      = 1 << 18  // a compaction is abandoned if more keys than this change while it runs
)

var errBusy = errors.New("too many changes during compaction")

// freeFraction returns the fraction of the file that is unused, or 0 if the file is smaller than
// minCompactBytes.
func (d *Disk) freeFraction() float64 {
	s := d.currentStore()
	if s == nil {
		return 0
	}
	size := s.size()
	if size < minCompactBytes {
		return 0
	}
	st := s.db.Stats()
	return float64((st.FreePageN+st.PendingPageN)*s.db.Info().PageSize) / float64(size)
}

func (d *Disk) maybeCompact(ctx context.Context) {
	d.mu.Lock()
	due := d.c.CompactAtRemovals > 0 && d.removals >= d.c.CompactAtRemovals
	d.mu.Unlock()
	if due || d.freeFraction() >= 0.5 {
		d.compact(ctx)
	}
}

// compact copies the records into a new file, which then replaces the old file. Reads keep using
// the old file meanwhile. So do writes, which run between chunks of the copy. The keys that they
// change are copied again at the end.
func (d *Disk) compact(ctx context.Context) {
	s := d.currentStore()
	if s == nil {
		return
	}
	d.mu.Lock()
	d.changed, d.removals = map[string]bool{}, 0
	cleared := d.cleared
	d.mu.Unlock()
	err := d.compactInto(ctx, s, d.file(compactSuffix), cleared)
	d.mu.Lock()
	d.changed = nil
	if err == nil {
		d.count.compactions++
	}
	d.mu.Unlock()
	switch {
	case err == nil || errors.Is(err, errBusy) || ctx.Err() != nil:
	case errors.Is(err, ErrCorrupt):
		d.dropCorruptStore(s, err)
	default:
		d.c.Log.Warn("disk: compaction failed", "region", d.c.Region, "file", s.path, "error", err)
	}
	vfs.RemoveGradually(d.file(compactSuffix))
}

func (d *Disk) compactInto(ctx context.Context, s *boltStore, path string, cleared int) error {
	if err := ignoreMissing(vfs.RemoveGradually(path)); err != nil {
		return err
	}
	to, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType, NoSync: true, NoGrowSync: s.unsynced})
	if err != nil {
		return err
	}
	defer func() {
		if to != nil {
			to.Close()
		}
	}()
	if err := to.Update(buckets); err != nil {
		return err
	}
	// Copy in chunks, and write the queue after each chunk so that it does not overflow.
	for at, more := "", true; more; more = at != "" {
		if at, err = copyPart(s, to, at); err != nil {
			return err
		}
		d.write()
		switch d.mu.Lock(); {
		case len(d.changed) > maxChanged:
			err = errBusy
		case d.store != s || d.wiping || d.cleared != cleared:
			err = errBusy
		}
		d.mu.Unlock()
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	// Catch up with the concurrent changes, and make the new file durable before it replaces the
	// old file.
	if err := d.copyRest(s, to); err != nil {
		return err
	}
	err = errors.Join(to.Sync(), to.Close())
	to = nil
	if err != nil {
		return err
	}
	return d.swap(s, path)
}

func copyPart(s *boltStore, to *bbolt.DB, after string) (last string, err error) {
	err = to.Update(func(tx *bbolt.Tx) (err error) {
		els, order := tx.Bucket(bucketElements), tx.Bucket(bucketOrder)
		els.FillPercent = dense // keys are inserted in order
		last, err = s.each("", after, compactChunk, func(e *cache.Element, record []byte, _ uint64) error {
			return errors.Join(els.Put([]byte(e.Key), record), order.Put(orderKey(e), []byte(e.Key)))
		})
		return err
	})
	return last, err
}

// copyRest completes a compaction. It copies the keys that changed during the compaction, the range
// tombstones and the metadata.
func (d *Disk) copyRest(s *boltStore, to *bbolt.DB) error {
	return to.Update(func(tx *bbolt.Tx) error {
		els, order := tx.Bucket(bucketElements), tx.Bucket(bucketOrder)
		for key := range d.changed { // no lock is needed, since only this goroutine modifies d.changed
			k := []byte(key)
			if b := els.Get(k); b != nil {
				e, _, err := decode(key, b, nil)
				if err = errors.Join(err, els.Delete(k), order.Delete(orderKey(&e))); err != nil {
					return err
				}
			}
			e, record, err := s.record(key)
			if err == nil && record != nil {
				err = errors.Join(els.Put(k, record), order.Put(orderKey(&e), k))
			}
			if err != nil {
				return err
			}
		}
		return s.view(func(from *bbolt.Tx) error {
			floors := tx.Bucket(bucketFloors)
			if err := from.Bucket(bucketFloors).ForEach(floors.Put); err != nil {
				return err
			}
			return from.Bucket(bucketMeta).ForEach(tx.Bucket(bucketMeta).Put)
		})
	})
}

// swap replaces the store's file by a compacted one.
func (d *Disk) swap(s *boltStore, path string) error {
	d.files.Lock()
	if d.currentStore() != s {
		d.files.Unlock()
		return errBusy
	}
	s.close()
	err := vfs.RenameGradually(path, s.path)
	// Sync the rename. Otherwise a power loss could bring back the old file, which lacks later
	// acknowledged writes.
	if err == nil && !s.unsynced {
		err = vfs.OS{}.SyncDir(d.c.Dir)
	}
	oerr := guard(func() error {
		db, err := bbolt.Open(s.path, 0o600, s.options())
		if err == nil {
			s.db = db
		}
		return err
	})
	d.files.Unlock()
	if oerr != nil {
		d.discardStore(oerr)
	}
	return errors.Join(err, oerr)
}
