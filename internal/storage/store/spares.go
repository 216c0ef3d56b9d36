// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/borrow"
)

// In a full cache each new key evicts an old one. If evicted entries were left to the garbage
// collector, replacing a tenth of the cache would trigger a collection that visits all keys.
// Instead, new entries reuse the allocations of entries that were evicted through Hooks.Lost. So do
// entries that change size, because many keys reach their final size in steps, such as HSET
// followed by EXPIRE.

// spares is a free list of allocations from evicted entries. Each allocation keeps a heap span in
// use, so allocations that are not reused soon are dropped. No other lock is taken while mu is
// held.
type spares struct {
	// bytes and unwanted are written under mu. They are atomic so that a cache that is not full can
	// check them without locking.
	bytes    atomic.Int64
	unwanted atomic.Bool // the list overflowed, and no allocation has been requested since

	mu      sync.Mutex
	byClass [][]*byte // free allocations, indexed by size / 8
}

// The spares may use 1/sparesPart of the limit, up to maxSpares bytes. That is enough for one
// evictionStep if the limit is at least 32 MiB.
const sparesPart, maxSpares = 128, 4 * evictionStep

// recycle removes an entry and offers its allocation for reuse. The caller must not use the entry's
// key or value afterwards.
func (t *Table) recycle(s *shard, e *Entry, slot uint32) {
	s.beforeChange(slot) // first, because a snapshot may take a reference to the memory
	memory := e.unshared()
	t.remove(s, e, slot)
	if memory != nil {
		borrow.Release(memory)
		t.budget.spares.put(memory, t.budget.sparesCapacity())
	}
}

// inUse reports whether there are spare allocations, which means that entries were evicted
// recently. If not, writers should skip the lock.
func (p *spares) inUse() bool { return p.bytes.Load() > 0 }

// sparesCapacity returns how many bytes the spares may hold. It is positive even without a limit,
// because a table can also evict under its own rule.
func (b *Budget) sparesCapacity() int64 {
	if bound := b.Bound(); bound > 0 {
		return min(bound/sparesPart, maxSpares)
	}
	return maxSpares
}

// put adds memory to the free list. If the list would grow beyond maxBytes, put empties it, because
// the sizes that it holds are evidently not in demand.
func (p *spares) put(memory []byte, maxBytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bytes.Load()+int64(len(memory)) > maxBytes {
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

// take returns size bytes of memory, which is not necessarily zeroed. size must be a size class. p
// may be nil.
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
