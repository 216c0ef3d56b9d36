// SPDX-License-Identifier: Apache-2.0

package limits

import (
	"context"
	"sort"

	"lateral/internal/storage/store"
)

// A Heap manages the heap of a process that runs nothing but a node. Data can then use a larger
// share of the memory limit than in an application that creates garbage of its own.
type Heap interface {
	// DataLimit returns how many bytes of the memory limit data may use.
	DataLimit(limit int64) int64
	// Attach is called with the node's budget before the budget counts any memory.
	Attach(*store.Budget)
}

type heapKey struct{}

// WithHeap returns a context that carries h to Limiter.AdoptHeap when a node is opened. A context
// is used because the call goes through package lateral, whose public Config has no field for a
// Heap.
func WithHeap(ctx context.Context, h Heap) context.Context {
	return context.WithValue(ctx, heapKey{}, h)
}

// AdoptHeap takes the Heap that WithHeap stored in ctx, if any, and attaches it to the budget.
func (l *Limiter) AdoptHeap(ctx context.Context) {
	l.Heap, _ = ctx.Value(heapKey{}).(Heap)
	if l.Heap != nil {
		l.Heap.Attach(l.Budget)
	}
}

// DataShare returns how many bytes of a memory limit data may use if there is no Heap.
func DataShare(limit int64) int64 { return share(limit, dataShare) }

// DataLimit returns how many bytes of a memory limit this node may use for keys and values.
func (l *Limiter) DataLimit(limit int64) int64 {
	part := DataShare(limit)
	if heap := l.Heap; heap != nil {
		part = heap.DataLimit(limit)
	}
	if l.Heap != nil && l.Light {
		part -= part / lightGarbagePart
	}
	return part
}

// MibFor returns the smallest memory limit, in MiB, that can hold keys and values of the given
// total size in bytes.
func (l *Limiter) MibFor(data int64) int {
	return sort.Search(int(data>>19)+1, func(mib int) bool { return l.DataLimit(int64(mib)<<20) >= data })
}

// A light host leaves 1/lightGarbagePart of its data limit to the garbage collector. Each cache
// miss replaces a key, and the small allocations for grants (permissions to cache a key) leave gaps
// that defragmentation cannot close.
const lightGarbagePart = 5
