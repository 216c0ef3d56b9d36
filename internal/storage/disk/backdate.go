// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"time"

	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
)

// maxAhead is how far stamps may be ahead of this node's clock. It matches what peers accept by
// default (MaxClockSkew).
const maxAhead = 500 * time.Millisecond

func (d *Disk) isAheadOfClock(ms int64) bool {
	return ms > d.c.Now().UnixMilli()+maxAhead.Milliseconds()
}

// backdate moves stamps that are ahead of the clock into the past. Such stamps exist if the clock
// was set back, or was ahead during the previous run.
//
// Without this, no write or removal could win against these records until the clock had caught up.
// And if the node advanced its own stamps past them, peers would reject its writes. The newest
// record gets the current time, and the other shifted records keep their distance from it, which
// preserves their relative order and remaining TTLs.
func (d *Disk) backdate(s *boltStore, o *storeIndex) error {
	latest := cache.Stamp{Time: s.latest}.UnixMilli()
	if !d.isAheadOfClock(latest) {
		return nil
	}
	now := d.c.Now().UnixMilli()
	by, limit := latest-now, now+maxAhead.Milliseconds()
	d.until = 0 // the previous run's end time came from a clock that was ahead
	d.c.Log.Warn("disk: timestamps that were ahead of the clock were moved back", "region", d.c.Region, "file", d.file(""),
		"by", time.Duration(by)*time.Millisecond)
	shift := func(s *cache.Stamp) bool {
		if s.UnixMilli() <= limit {
			return false
		}
		s.Time -= cache.StampAt(by, 0).Time
		return true
	}
	// Rewrite the affected records, one chunk per transaction.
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
	// Then shift the range tombstones.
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
		// Record that removals before the current time may be missing. A tombstone that was moved
		// into the past no longer overrides the versions between its new and its old stamp, and
		// peers may hold such versions.
		w.forgot = cache.StampAt(now, 0).Time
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
