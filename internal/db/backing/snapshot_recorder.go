// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A recorder records which keys change while a Snapshot is being taken.
type recorder struct {
	budget *store.Budget

	mu         sync.Mutex // guards the fields below; acquired while a shard of the table is locked
	changes    recordedChanges
	keepValues bool
	failed     bool  // some changes were not recorded
	charged    int64 // bytes added to budget
}

type recordedChanges struct {
	// the latest value of each changed key; nil if it must be read from the tier
	keys   map[string]*cache.Element
	ranges []rangeRemoval
}

// A rangeRemoval removes all keys, or those of a prefix, group or tag, up to a version time.
type rangeRemoval struct {
	op   cache.Op
	name string
	time uint64
}

func (r rangeRemoval) covers(e *cache.Element) bool {
	return e.Stamp.Time <= r.time && store.InRange(r.op, r.name, e.Key, e.Attr)
}

func (d *Database) beginRecording() *recorder {
	r := &recorder{budget: d.table.Budget(), changes: recordedChanges{keys: map[string]*cache.Element{}}}
	d.recording.Lock()
	defer d.recording.Unlock()
	d.recorders.Store(new(append(slices.Clone(*d.recorders.Load()), r)))
	return r
}

func (d *Database) endRecording(r *recorder) {
	d.recording.Lock()
	d.recorders.Store(new(slices.DeleteFunc(slices.Clone(*d.recorders.Load()), func(other *recorder) bool { return other == r })))
	d.recording.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.Add(-r.charged)
	r.charged, r.failed = 0, true
}

// keyWeight is the approximate overhead of a map entry in bytes, excluding the key.
const keyWeight = 64

func (r *recorder) note(op cache.Op, e cache.Element) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed {
		return
	}
	key := strings.Clone(e.Key) // copied, because the key may share its allocation with the value
	if removesMany(op, key) {
		r.changes.ranges = append(r.changes.ranges, rangeRemoval{op, key, e.Stamp.Time})
		return
	}
	if _, known := r.changes.keys[key]; !known {
		r.charged += int64(len(key) + keyWeight)
		r.budget.Add(int64(len(key) + keyWeight))
	}
	r.changes.keys[key] = nil
	if r.keepValues && e.State != cache.Forgotten {
		r.changes.keys[key] = new(e)
	}
}

func (r *recorder) fail() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = true
}

func (r *recorder) beginValues() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keepValues = true
}

func (r *recorder) pending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.changes.keys)
}

// take returns the changes since its last call. whole is false if some were missed.
func (r *recorder) take() (c recordedChanges, whole bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c, r.changes = r.changes, recordedChanges{keys: map[string]*cache.Element{}}
	return c, !r.failed
}
