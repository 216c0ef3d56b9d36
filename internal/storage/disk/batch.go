// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

// limits holds the capacity limits for one transaction. Tombstones have separate limits, so that
// they never evict an element. The oldest tombstones beyond these limits are dropped, and
// storeStats.forgot records the newest one dropped.
type limits struct {
	elements int // not counting tombstones; negative means unlimited
	// size of the elements' keys and records; zero or negative means unlimited
	bytes int64

	tombstones     int
	tombstoneBytes int64 // size of the tombstones' keys and records, including range tombstones
}

func (l *limits) exceededBy(c *storeStats) bool {
	return (l.elements >= 0 && c.live > l.elements) || (l.bytes > 0 && c.liveBytes > l.bytes)
}

const (
	minTombstones = 1 << 16 // the tombstone limit, unless MaxElements is higher
	maxTombstones = 1 << 20 // the tombstone limit if the number of elements is unlimited
)

func limitsOf(c *Config) limits {
	l := limits{elements: c.MaxElements, bytes: c.MaxBytes, tombstones: max(c.MaxElements, minTombstones), tombstoneBytes: 64 << 20}
	if c.MaxElements < 0 {
		l.tombstones = maxTombstones
	}
	return l
}

// A writeBatch holds the changes that one transaction writes.
type writeBatch struct {
	notes         map[string]*queuedChange
	floors        floors // new range tombstones; applied before the changes in notes
	droppedFloors floors // stored range tombstones that are to be deleted
	// stamp time of the newest removal whose tombstone was dropped from the queue
	forgot uint64
	seq    uint64 // sequence number of the last change in the batch
}

func (b *writeBatch) size() int { return len(b.notes) + len(b.floors) + len(b.droppedFloors) }

func (b *writeBatch) forget(s cache.Stamp) { b.forgot = max(b.forgot, s.Time) }

// A txResult describes what a transaction changed, so that the Disk can update its counters and its
// set of known keys.
type txResult struct {
	written, removed, evicted uint64
	keys                      map[string]bool // for each changed key, whether it now has a record
}

// A txWriter holds the state of a write transaction in progress.
type txWriter struct {
	*boltStore // a copy, so that a failed transaction changes nothing
	ch         txResult
	order      *bbolt.Bucket
	els        *bbolt.Bucket
}

// apply writes b in one transaction, and then evicts down to the limits l. If byStamp is set,
// removals leave tombstones, and all must hold every range tombstone in force.
func (s *boltStore) apply(b *writeBatch, all floors, byStamp bool, l limits) (txResult, error) {
	w := &txWriter{}
	err := s.runTx(w, func(tx *bbolt.Tx) error {
		keys := slices.Sorted(maps.Keys(b.notes)) // sorted, so that each page is written once
		w.tuneFillPercent(b, keys)
		if err := w.sweep(tx.Bucket(bucketFloors), b.floors, byStamp); err != nil {
			return err
		}
		if err := w.forgetFloors(tx.Bucket(bucketFloors), b.droppedFloors); err != nil {
			return err
		}
		for _, key := range keys {
			if err := w.applyChange(b.notes[key], all, byStamp); err != nil {
				return err
			}
		}
		w.forgot = max(w.forgot, b.forgot)
		return w.evict(l)
	})
	if err != nil {
		return txResult{}, err
	}
	return w.ch, nil
}

// runTx calls the given function in a write transaction. w works on a copy of the store's
// statistics, which replaces the original once the transaction is committed.
func (s *boltStore) runTx(w *txWriter, do func(tx *bbolt.Tx) error) error {
	err := s.update(func(tx *bbolt.Tx) error {
		c := *s
		w.boltStore, w.ch = &c, txResult{keys: map[string]bool{}}
		w.els, w.order = tx.Bucket(bucketElements), tx.Bucket(bucketOrder)
		if err := do(tx); err != nil {
			return err
		}
		meta := tx.Bucket(bucketMeta)
		if w.forgot != s.forgot {
			if err := meta.Put(metaForgot, binary.BigEndian.AppendUint64(nil, w.forgot)); err != nil {
				return err
			}
		}
		return meta.Put(metaSum, w.total.encode())
	})
	if err == nil {
		s.storeStats = w.storeStats
	}
	return err
}

// dense is the bbolt fill factor for a bucket in which no keys are expected between existing keys.
// By default, bbolt leaves half of each page free.
const dense = 0.9

// tuneFillPercent packs pages densely in each bucket to which b only appends. That happens in the
// elements bucket when a node writes out its memory in key order, and in the order bucket when
// memory evicts its oldest elements.
//
// It must be called before the transaction deletes anything: bbolt's Cursor.Last never returns if a
// bucket has several leaves and all of them are empty.
func (w *txWriter) tuneFillPercent(b *writeBatch, keys []string) {
	if len(keys) == 0 {
		return
	}
	if last, _ := w.els.Cursor().Last(); last == nil || keys[0] > string(last) {
		w.els.FillPercent = dense
	}
	first := []byte(nil)
	for _, n := range b.notes {
		if n.kind != put {
			continue
		}
		if at := orderKey(&n.e); first == nil || bytes.Compare(at, first) < 0 {
			first = at
		}
	}
	if last, _ := w.order.Cursor().Last(); first != nil && (last == nil || bytes.Compare(first, last) > 0) {
		w.order.FillPercent = dense
	}
}

// lookup returns the stored record for key, with its decoded element and checksum. record is nil if
// there is none.
func (w *txWriter) lookup(key string) (e cache.Element, record []byte, sum uint64, err error) {
	if record = w.els.Get([]byte(key)); record == nil {
		return e, nil, 0, nil
	}
	e, sum, err = decode(key, record, nil)
	return e, record, sum, err
}

// applyChange applies the queued change n to the stored record of its key.
func (w *txWriter) applyChange(n *queuedChange, all floors, byStamp bool) error {
	e := &n.e
	old, record, sum, err := w.lookup(e.Key)
	if err != nil {
		return err
	}
	there := record != nil
	newer := !there || e.Stamp.Compare(old.Stamp) > 0
	switch {
	// The change only deletes the stored record, and leaves no tombstone.
	case n.kind == supersede && there && newer, n.kind == forget && there && e.Stamp.Compare(old.Stamp) >= 0,
		n.kind == remove && there && !byStamp:
		w.ch.removed++
		return w.delete(&old, record, sum)
	case n.kind == supersede || n.kind == forget || n.kind == remove && !byStamp:
		return nil
	case byStamp && newer && n.kind == put && all.covers(e, true):
		// A range tombstone covers the new version, so do not store its value.
		if there {
			err = w.delete(&old, record, sum)
		}
		return errors.Join(err, w.leaveTombstone(e, all))
	// This case and the next rewrite a record despite an equal stamp: its TTL or access time has
	// advanced, or a late change was merged into a collection.
	case there && old.State == cache.Live && e.Stamp == old.Stamp && e.State == cache.Live && (e.LaterLife(&old) || e.Accessed > old.Accessed && !e.Attr.Eternal && e.Attr.MaxIdle > 0):
	case there && remerged(e, &old):
	case !newer: // the stored record is at least as new
		return nil
	}
	if there {
		if err := w.delete(&old, record, sum); err != nil {
			return err
		}
	}
	if n.kind == remove {
		w.ch.removed++
	} else {
		w.ch.written++
	}
	return w.put(e)
}

// leaveTombstone stores a tombstone for e, which one of the range tombstones in fs has removed. The
// range tombstone alone might let an older version come back, such as a version that did not have
// the removed tag yet. The tombstone keeps the element's stamp. It also keeps the tags, as in
// memory, because a removal by tag applies to tombstones too.
func (w *txWriter) leaveTombstone(e *cache.Element, fs floors) error {
	if fs.coveredByRemoveAll(e) {
		return nil
	}
	t := cache.Element{Key: e.Key, Stamp: e.Stamp, State: cache.Tombstone}
	if e.Attr != nil && e.Attr.Tags != "" {
		t.Attr = &cache.Attributes{Tags: e.Attr.Tags}
	}
	return w.put(&t)
}

func (w *txWriter) put(e *cache.Element) error {
	record, key := encode(e), []byte(e.Key)
	_, sum, err := decode(e.Key, record, e.Attr)
	if err != nil {
		return fmt.Errorf("new record: %w", err)
	}
	w.total.add(len(record), len(key), sum)
	w.count(e, 1, len(record)+len(key))
	w.ch.keys[e.Key] = true
	if err := w.els.Put(key, record); err != nil {
		return err
	}
	return w.order.Put(orderKey(e), key)
}

func (w *txWriter) delete(e *cache.Element, record []byte, sum uint64) error {
	key := []byte(e.Key)
	w.total.drop(len(record), len(key), sum)
	w.count(e, -1, len(record)+len(key))
	w.ch.keys[e.Key] = false
	if err := w.els.Delete(key); err != nil {
		return err
	}
	return w.order.Delete(orderKey(e))
}

// evict deletes the oldest elements and the oldest tombstones until the store is within its
// limits.
func (w *txWriter) evict(l limits) error {
	for w.live > 0 && l.exceededBy(&w.storeStats) {
		if _, err := w.dropOldest(true); err != nil {
			return err
		}
		w.ch.evicted++
	}
	for w.dead > 0 && (w.dead > l.tombstones || int64(w.total.bytes)-w.liveBytes > l.tombstoneBytes) {
		s, err := w.dropOldest(false)
		if err != nil {
			return err
		}
		w.forgot = max(w.forgot, s.Time)
	}
	return nil
}

// dropOldest deletes the oldest element if live is set, and otherwise the oldest tombstone. It
// returns the deleted record's stamp.
func (w *txWriter) dropOldest(live bool) (cache.Stamp, error) {
	from := w.oldestOf(live)
	c := w.order.Cursor()
	for at, key := c.Seek([]byte(*from)); at != nil; at, key = c.Next() {
		record := w.els.Get(key)
		if len(record) < sumBytes {
			return cache.Stamp{}, fmt.Errorf("%w: the oldest record is missing", ErrCorrupt)
		}
		if (changelog.OpOf(record[sumBytes:]) == cache.Put) != live {
			continue
		}
		*from = string(at)
		e, record, sum, err := w.lookup(string(key))
		if err != nil {
			return cache.Stamp{}, err
		}
		return e.Stamp, w.delete(&e, record, sum)
	}
	return cache.Stamp{}, fmt.Errorf("%w: fewer records than were counted", ErrCorrupt)
}

// sweep deletes the records that the range tombstones in fs cover. If byStamp is set, it also
// stores the range tombstones in bucket.
func (w *txWriter) sweep(bucket *bbolt.Bucket, fs floors, byStamp bool) error {
	tagged := false
	for k, s := range fs {
		if byStamp {
			if err := w.keepFloor(bucket, k, s); err != nil {
				return err
			}
		}
		if k.op == cache.RemoveTag {
			tagged = true
			continue
		}
		if err := w.sweepRange(k.keyPrefix(), floors{k: s}, byStamp); err != nil {
			return err
		}
	}
	if tagged && w.tags > 0 {
		// A tag can be on any key, so scan the whole bucket, once for all tags.
		return w.sweepRange("", fs, byStamp)
	}
	return nil
}

func (w *txWriter) sweepRange(prefix string, fs floors, byStamp bool) error {
	var gone []string // a bucket must not change while a cursor is in use
	c := w.els.Cursor()
	for k, v := c.Seek([]byte(prefix)); k != nil && bytes.HasPrefix(k, []byte(prefix)); k, v = c.Next() {
		e, _, err := decode(string(k), v, nil)
		if err != nil {
			return err
		}
		if fs.covers(&e, byStamp) && (e.State == cache.Live || fs.coveredByRemoveAll(&e)) {
			gone = append(gone, e.Key)
		}
	}
	for _, key := range gone {
		e, record, sum, err := w.lookup(key)
		if err != nil {
			return err
		}
		w.ch.removed++
		err = w.delete(&e, record, sum)
		if err == nil && byStamp {
			err = w.leaveTombstone(&e, fs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// coveredByRemoveAll reports whether a RemoveAll in f covers e, in which case e needs no tombstone
// of its own.
func (f floors) coveredByRemoveAll(e *cache.Element) bool {
	s, ok := f[floor{op: cache.RemoveAll}]
	return ok && e.Stamp.Compare(s) <= 0
}

// keepFloor stores the range tombstone k with stamp s, unless it is already stored with a stamp at
// least as new.
func (w *txWriter) keepFloor(kept *bbolt.Bucket, k floor, s cache.Stamp) error {
	e := cache.Element{Key: cache.FloorKey(k.op, k.name), Stamp: s, State: cache.Floor}
	key := []byte(e.Key)
	if record := kept.Get(key); record != nil {
		old, sum, err := decode(e.Key, record, nil)
		if err != nil || !old.Stamp.Before(s) {
			return err
		}
		w.total.drop(len(record), len(key), sum)
	}
	record := encode(&e)
	_, sum, err := decode(e.Key, record, nil)
	if err != nil {
		return err
	}
	w.total.add(len(record), len(key), sum)
	return kept.Put(key, record)
}

// forgetFloors deletes the given range tombstones from the file. It skips any whose stored stamp
// has changed since the deletion was queued.
func (w *txWriter) forgetFloors(kept *bbolt.Bucket, over floors) error {
	for k, s := range over {
		key := cache.FloorKey(k.op, k.name)
		record := kept.Get([]byte(key))
		if record == nil {
			continue
		}
		e, sum, err := decode(key, record, nil)
		if err == nil && e.Stamp == s {
			w.total.drop(len(record), len(key), sum)
			err = kept.Delete([]byte(key))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
