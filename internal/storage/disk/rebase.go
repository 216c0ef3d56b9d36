// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"time"

	"go.etcd.io/bbolt"

	"lateral/cache"
)

// maxAhead is by how much stamps may be ahead of this node's clock: as far as peers accept it
// by default (MaxClockSkew).
const maxAhead = 500 * time.Millisecond

func (d *Disk) isAheadOfClock(ms int64) bool {
	return ms > d.c.Now().UnixMilli()+maxAhead.Milliseconds()
}

// backdate dates back records whose stamps are ahead of the clock, which is now behind that of
// the previous run, or was ahead then. Otherwise no removal or write of this run would win
// against them until the clock has caught up; and if the node advanced its own stamps beyond
// them, peers would refuse them. The newest record gets the current time, the others keep
// their distance from it, so that their order and their remaining lifetimes stay the same.
func (d *Disk) backdate(s *boltStore, o *storeIndex) error {
	latest := cache.Stamp{Time: s.latest}.UnixMilli()
	if !d.isAheadOfClock(latest) {
		return nil
	}
	now := d.c.Now().UnixMilli()
	by, limit := latest-now, now+maxAhead.Milliseconds()
	d.until = 0 // that was by the clock of the previous run
	d.c.Log.Warn("disk: elements ahead of the clock dated back", "region", d.c.Region, "file", d.file(""),
		"by", time.Duration(by)*time.Millisecond)
	shift := func(s *cache.Stamp) bool {
		if s.UnixMilli() <= limit {
			return false
		}
		s.Time -= cache.StampAt(by, 0).Time
		return true
	}
	for at, more := "", true; more; more = at != "" {
		var keys []string
		next, err := s.each("", at, listChunk, func(e *cache.Element, _ []byte, _ uint64) error {
			if shift(&e.Stamp) || e.Accessed > limit || e.LifeBegan() > limit {
				keys = append(keys, e.Key)
			}
			return nil
		})
		if err != nil {
			return err
		}
		at = next
		if len(keys) == 0 {
			continue
		}
		w := &txWriter{}
		if err := s.runTx(w, func(*bbolt.Tx) error { return w.redate(keys, shift, now) }); err != nil {
			return err
		}
	}
	w := &txWriter{}
	err := s.runTx(w, func(tx *bbolt.Tx) error {
		kept := tx.Bucket(bucketFloors)
		for k, stamp := range o.floors {
			old := stamp
			if !shift(&stamp) {
				continue
			}
			if err := w.forgetFloors(kept, floors{k: old}); err != nil {
				return err
			}
			if err := w.keepFloor(kept, k, stamp); err != nil {
				return err
			}
			o.floors[k] = stamp
		}
		w.forgot = cache.StampAt(now, 0).Time // peers may have versions from between the old and the new stamp of a removal
		w.latest = w.forgot
		return nil
	})
	return err
}

func (w *txWriter) redate(keys []string, shift func(*cache.Stamp) bool, now int64) error {
	for _, key := range keys {
		e, record, sum, err := w.lookup(key)
		if err == nil {
			err = w.delete(&e, record, sum)
		}
		if err != nil {
			return err
		}
		before := e.Stamp.UnixMilli()
		shift(&e.Stamp)
		if life := (cache.Stamp{Time: e.LifeTime()}); e.Attr != nil && e.Attr.LifeFrom > cache.OwnLife && shift(&life) {
			a := *e.Attr
			a.LifeFrom = life.Time
			e.Attr = &a
		}
		e.Accessed = min(now, e.Accessed-(before-e.Stamp.UnixMilli()))
		if err := w.put(&e); err != nil {
			return err
		}
	}
	return nil
}
