// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"sync"

	"lateral/cache"
)

// A writeBuffer is a state with uncommitted changes. Writing to a clone would copy a path of each tree
// twice per batch, once here and once when the batch is applied. So changes of single keys are kept
// in a map over the committed state, which does not change during a batch, and only a command that
// walks over the keys makes a clone.
type writeBuffer struct {
	base      *state
	shared    *sync.Mutex               // guards base if that is the committed state, else nil
	changed   map[string]*cache.Element // nil: removed
	count     int
	bytes     int64
	lastStamp uint64
}

// newWriteBuffer is called with shared held, if there is one.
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

// replace puts e in place of old, which is what get returns for its key. One of them may be nil.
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

// materialize returns a private state with all changes.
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

// removeMany is state.remove.
func (d *writeBuffer) removeMany(op cache.Op, name string) int {
	n := d.materialize().remove(op, name)
	*d = newWriteBuffer(d.base, nil)
	return n
}
