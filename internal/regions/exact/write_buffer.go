// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"sync"

	"lateral/internal/base/cache"
)

// A writeBuffer holds uncommitted changes on top of a state.
//
// Writing to a clone of the state would copy a path of each B-tree twice per batch: once here, and
// once when the batch is applied. So changes to single keys are kept in a map that overlays the
// committed state, which does not change during a batch. Only a command that iterates over the keys
// makes a clone.
type writeBuffer struct {
	base   *state
	shared *sync.Mutex // guards base if base is the committed state; otherwise nil
	// uncommitted changes by key; a nil element means that the key was removed
	changed map[string]*cache.Element
	// count, bytes and lastStamp are the number of keys, their size and the largest Stamp.Time,
	// with the changes included.
	count     int
	bytes     int64
	lastStamp uint64
}

// newWriteBuffer returns an empty buffer on top of base. If shared is not nil, the caller must hold
// it.
func newWriteBuffer(base *state, shared *sync.Mutex) writeBuffer {
	return writeBuffer{base: base, shared: shared, count: base.byHash.Len(), bytes: base.bytes, lastStamp: base.lastStamp}
}

func (d *writeBuffer) get(key string) *cache.Element {
	if e, ok := d.changed[key]; ok {
		return e
	}
	if d.shared != nil {
		d.shared.Lock()
		defer d.shared.Unlock()
	}
	return d.base.get(key)
}

// replace replaces old with e. old must be what get returns for the key. It is nil for an
// insertion, and e is nil for a removal.
func (d *writeBuffer) replace(old, e *cache.Element) {
	if d.changed == nil {
		d.changed = map[string]*cache.Element{}
	}
	d.bytes += sizeOf(e) - sizeOf(old)
	if e == nil {
		d.changed[old.Key] = nil
		d.count--
		return
	}
	if d.changed[e.Key], d.lastStamp = e, max(d.lastStamp, e.Stamp.Time, e.Attr.LifeFrom); old == nil {
		d.count++
	}
}

// materialize applies the buffered changes to a private clone of the state and returns the clone,
// for callers that need to iterate.
func (d *writeBuffer) materialize() *state {
	if d.shared != nil {
		d.shared.Lock()
		d.base = d.base.clone()
		d.shared.Unlock()
	}
	for key, e := range d.changed {
		d.base.set(key, e)
	}
	d.base.lastStamp, d.shared, d.changed = d.lastStamp, nil, nil
	return d.base
}

// removeMany removes all keys, or the keys with a group, tag or prefix, and returns how many it
// removed.
func (d *writeBuffer) removeMany(op cache.Op, name string) int {
	n := d.materialize().remove(op, name)
	*d = newWriteBuffer(d.base, nil)
	return n
}
