// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/borrow"
)

// In a full cache each new key evicts an old one. Left to the collector, every evicted entry would be garbage, and each
// tenth of the cache would cost a collection that visits all keys. So a new entry takes the allocation of an evicted one.
// Many keys reach their size in steps, as by HSET and EXPIRE, so an entry that changes its size takes one too.

// spares are such allocations. Each keeps a span of the heap in use, so they are dropped unless they are soon taken.
// Their lock is the last of all.
type spares struct {
	// These are changed under mu. A cache that is not full reads only them.
	bytes    atomic.Int64
	unwanted atomic.Bool // they have overflowed, and no new entry has come since

	mu      sync.Mutex
	byClass [][]*byte // by size / 8
}

// The spares take up to a part of the limit. That holds a step of evictions, unless the limit is tiny.
const sparesPart, maxSpares = 128, 4 * evictionStep

// recycle is Table.remove for an entry whose memory the caller does not use afterwards.
func (t *Table) recycle(s *shard, e *Entry, slot uint32) {
	s.beforeChange(slot) // an image may share it
	memory := e.unshared()
	t.remove(s, e, slot)
	if memory != nil {
		borrow.Release(memory)
		t.budget.spares.put(memory, t.budget.sparesCapacity())
	}
}

// inUse reports whether entries have been evicted lately. Otherwise no writer should pay for the lock.
func (p *spares) inUse() bool { return p.bytes.Load() > 0 }

// sparesCapacity also serves a table that is only bounded by its own rule.
func (b *Budget) sparesCapacity() int64 {
	if bound := b.Bound(); bound > 0 {
		return min(bound/sparesPart, maxSpares)
	}
	return maxSpares
}

// put drops them all if there is no room, since their sizes are then not in demand.
func (p *spares) put(memory []byte, room int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bytes.Load()+int64(len(memory)) > room {
		p.dropLocked()
		p.unwanted.Store(true)
	}
	if p.unwanted.Load() {
		return
	}
	class := len(memory) / 8
	if class >= len(p.byClass) {
		p.byClass = append(p.byClass, make([][]*byte, class+1-len(p.byClass))...)
	}
	p.byClass[class] = append(p.byClass[class], &memory[0])
	p.bytes.Add(int64(len(memory)))
}

// take returns memory of a size class, with any content. p may be nil.
func (p *spares) take(size int64) []byte {
	if p == nil || (p.bytes.Load() == 0 && !p.unwanted.Load()) {
		return make([]byte, size)
	}
	first := p.pop(size)
	if first == nil {
		return make([]byte, size)
	}
	return unsafe.Slice(first, size)
}

func (p *spares) pop(size int64) (first *byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unwanted.Store(false)
	class := int(size / 8)
	if class >= len(p.byClass) || len(p.byClass[class]) == 0 {
		return nil
	}
	list, last := p.byClass[class], len(p.byClass[class])-1
	first, list[last] = list[last], nil
	p.byClass[class] = list[:last]
	p.bytes.Add(-size)
	return first
}

func (p *spares) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked()
}

func (p *spares) dropLocked() {
	clear(p.byClass)
	p.bytes.Store(0)
}
