// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/collection"
)

// A changeKind says what a queuedChange does to the stored record.
type changeKind uint8

const (
	put    changeKind = iota // store this version
	remove                   // the element was removed
	// supersede deletes versions older than the stamp. The newer version is only in memory.
	supersede
	// forget deletes versions up to and including the stamp, without a tombstone. The element has
	// expired, or was dropped on this node only.
	forget
)

// A queuedChange is the newest unwritten change to a key.
type queuedChange struct {
	e    cache.Element
	kind changeKind
	// expired is true for a deletion that was queued because the stored record has expired. Memory
	// may hold the same version with a longer TTL, so a put of that version overrides the deletion.
	expired bool
}

// maxExtraQueued is how many removals the queue accepts beyond its capacity. Unlike a put, a
// removal cannot simply be dropped, because the old value would stay on disk.
const maxExtraQueued = 1 << 16

// maxQueued limits the bytes of keys and values in the queue.
const maxQueued = 64 << 20

// Note queues a change. It never waits for the disk; see cache.Auxiliary.
func (d *Disk) Note(c cache.Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.store == nil {
		if c.Op == cache.Put && c.Element.State == cache.Live {
			d.count.lost++
		}
		// no file is open, and the next one starts empty, so there is nothing to remove
		return
	}
	d.seq++
	if members, ok := c.Element.Value.Held.(*collection.Collection); ok {
		d.queue.forget(cache.Stamp{Time: members.Purged()})
		if members.Size() > cache.MaxValue && members.Len() == 0 {
			// The empty collection is too large for a record, so store a plain removal of the key.
			c.Element.Value = cache.Value{}
		}
	}
	if k, ok := floorOf(&c); ok {
		d.noteFloorLocked(k, &c.Element)
	} else {
		d.noteLocked(&queuedChange{e: c.Element, kind: kindOf(&c)})
	}
	sleep.Wake(d.wake)
}

// kindOf returns the kind of the change c. By the conventions of package region, a removal in the
// state Forgotten applies to this node only, and a put in that state has a value that must not be
// written to disk.
func kindOf(c *cache.Change) changeKind {
	switch {
	case c.Op == cache.Put && c.Element.State == cache.Live:
		return put
	case c.Op == cache.Put:
		return supersede
	case c.Element.State == cache.Forgotten:
		return forget
	}
	return remove
}

// noteLocked adds n to the queue, merging it with any queued change to the same key.
func (d *Disk) noteLocked(n *queuedChange) {
	// A key that is empty or too long for bbolt was never stored, so there is no older version to
	// delete.
	if !storable(n.e.Key) {
		if n.kind == put {
			d.count.lost++
		}
		return
	}
	old := d.queue.notes[n.e.Key]
	// A change that only deletes is pointless if the key is not on disk.
	if old == nil && (n.kind == supersede || n.kind == forget || n.kind == remove && !d.c.ByStamp) && !d.mayBeStoredLocked(n.e.Key) {
		return
	}
	if old != nil {
		if !remerged(&n.e, &old.e) {
			n = merge(old, n, d.c.ByStamp)
		}
		if n == old {
			return
		}
		d.queued -= weight(old)
	}
	// If the queue is full, drop the value, but still delete any older version on disk.
	noRoom := (old == nil && len(d.queue.notes) >= d.queueLimit) || d.queued+weight(n) > maxQueued
	if n.kind == put && noRoom {
		d.count.lost++
		n = &queuedChange{e: cache.Element{Key: n.e.Key, Stamp: n.e.Stamp, State: cache.Forgotten}, kind: supersede}
		if old == nil && !d.mayBeStoredLocked(n.e.Key) {
			return
		}
	}
	// If the queue cannot even take deletions, the only safe choice is to empty the disk.
	if old == nil && len(d.queue.notes) >= d.queueLimit+maxExtraQueued {
		if n.kind == remove && !d.mayBeStoredLocked(n.e.Key) { // the key is not on disk, so only its tombstone is lost
			d.queue.forget(n.e.Stamp)
		} else {
			d.wipeLocked()
		}
		return
	}
	d.queue.notes[n.e.Key] = n
	d.queued += weight(n)
}

// Queue limits for writing all of a node's memory to disk at shutdown; see PrepareFinalFlush.
const (
	lastElements    = 1 << 18
	FinalFlushBytes = maxQueued / 2 // bytes of keys and values
)

// PrepareFinalFlush enlarges the queue for shutdown, when the node writes all of its memory to
// disk. It returns how many elements may be queued between two calls of Flush, provided that they
// total at most FinalFlushBytes.
//
// The result can exceed MaxQueued. Large batches are cheaper, because every batch causes writes all
// over the file, and hardly any other changes need the queue at that time.
func (d *Disk) PrepareFinalFlush() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queueLimit = max(d.c.MaxQueued, 2*lastElements)
	return d.queueLimit / 2
}

// storable reports whether the store accepts a key. A single invalid one would make the whole
// batch fail.
func storable(key string) bool { return key != "" && len(key) <= bbolt.MaxKeySize }

func weight(n *queuedChange) int64 { return int64(len(n.e.Key) + n.e.Value.Size()) }

// mayBeStoredLocked reports whether a version of key may be on disk or is being written.
func (d *Disk) mayBeStoredLocked(key string) bool {
	if d.writing != nil && d.writing.notes[key] != nil {
		return true
	}
	_, ok := d.known[xxh3.HashString(key)]
	return ok && !d.wiping
}

// merge returns which of two changes to the same key should stay in the queue. n was queued after
// old. In general the newer stamp wins.
func merge(old, n *queuedChange, byStamp bool) *queuedChange {
	c := n.e.Stamp.Compare(old.e.Stamp)
	switch {
	case n.expired && c <= 0:
		return old
	case old.expired && n.kind == put && c == 0:
		return n
	case n.kind == remove && !byStamp:
		return n
	case old.kind == remove && !byStamp && n.kind != put:
		return old
	case old.kind == forget && n.kind <= remove && c == 0:
		return old
	case n.kind == supersede && c == 0:
		return old
	case c >= 0:
		return n
	}
	return old
}

func (d *Disk) noteFloorLocked(k floor, e *cache.Element) {
	// A bulk removal cannot be stored as a range tombstone if it applies to this node only, or if
	// its name is too long for a key. Empty the whole disk instead.
	if d.c.ByStamp && (e.State == cache.Forgotten || !storable(cache.FloorKey(k.op, k.name))) {
		d.wipeLocked()
		return
	}
	one := floors{k: e.Stamp}
	if !d.c.ByStamp {
		for key, n := range d.queue.notes {
			// Queue a removal of the key itself, because the version on disk may have different
			// tags and escape the range tombstone.
			if one.covers(&n.e, false) {
				d.queued -= weight(n)
				delete(d.queue.notes, key)
				d.noteLocked(&queuedChange{e: cache.Element{Key: key, Stamp: n.e.Stamp}, kind: remove})
			}
		}
	}
	d.queue.floors.raise(k, e.Stamp)
	if d.c.ByStamp {
		d.floors.raise(k, e.Stamp)
		d.boundFloorsLocked()
	}
	if len(d.queue.floors) > maxFloors {
		d.wipeLocked()
	}
}

// boundFloorsLocked drops the oldest range tombstones if there are too many. The records that they
// cover are already deleted, or will be when the queue is written.
func (d *Disk) boundFloorsLocked() {
	if len(d.floors) <= maxFloors {
		return
	}
	oldest := slices.SortedFunc(maps.Keys(d.floors), func(a, b floor) int { return d.floors[a].Compare(d.floors[b]) })
	for _, k := range oldest[:maxFloors/8] {
		d.queue.droppedFloors[k] = d.floors[k]
		d.queue.forget(d.floors[k])
		delete(d.floors, k)
	}
}

// wipeLocked discards all earlier changes, on disk and queued.
func (d *Disk) wipeLocked() {
	d.count.wiped++
	d.wiping, d.queued = true, 0
	forgot := d.queue.forgot
	for _, n := range d.queue.notes {
		if n.kind == remove {
			forgot = max(forgot, n.e.Stamp.Time)
		}
	}
	d.queue = newBatch()
	d.queue.forgot = forgot
}

func newBatch() *writeBatch {
	return &writeBatch{notes: map[string]*queuedChange{}, floors: floors{}, droppedFloors: floors{}}
}

// queuedLocked returns the unwritten change for key, or nil. A queued put that a range tombstone
// covers is returned as a removal. void reports that a wipe is pending, so the contents of the
// store must be ignored.
func (d *Disk) queuedLocked(key string) (n *queuedChange, void bool) {
	n = d.queue.notes[key]
	fs := floors(nil)
	if n == nil && d.writing != nil && !d.wiping {
		n, fs = d.writing.notes[key], d.queue.floors
	}
	if n != nil && n.kind == put && (fs.covers(&n.e, d.c.ByStamp) || d.c.ByStamp && d.floors.covers(&n.e, true)) {
		n = &queuedChange{e: cache.Element{Key: key, Stamp: n.e.Stamp}, kind: remove}
	}
	return n, d.wiping
}

// olderThan reports whether a stored version with stamp s takes precedence over n.
func (n *queuedChange) olderThan(s cache.Stamp) bool {
	c := n.e.Stamp.Compare(s)
	return c < 0 || c == 0 && n.kind == supersede
}
