// SPDX-License-Identifier: Apache-2.0

package limits

import (
	"context"
	"sort"

	"lateral/internal/storage/store"
)

// A Heap connects a node with a program that does nothing else, and keeps the heap for it. Data can then have more of
// the limit than beside an application's garbage.
type Heap interface {
	// DataLimit returns the part of a memory limit that data may take.
	DataLimit(limit int64) int64
	// Attach is given the node's budget before that counts anything.
	Attach(*store.Budget)
}

type heapKey struct{}

// WithHeap returns a context for Open. It passes through package lateral, whose Config has no such field.
func WithHeap(ctx context.Context, h Heap) context.Context {
	return context.WithValue(ctx, heapKey{}, h)
}

func (l *Limiter) AdoptHeap(ctx context.Context) {
	l.Heap, _ = ctx.Value(heapKey{}).(Heap)
	if l.Heap != nil {
		l.Heap.Attach(l.Budget)
	}
}

// DataShare returns the part of a memory limit that data may take without a Heap.
func DataShare(limit int64) int64 { return share(limit, dataShare) }

// DataLimit returns the room for keys that a memory limit gives this node.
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

// MibFor returns the least limit, in MiB, that has room for so much data.
func (l *Limiter) MibFor(data int64) int {
	return sort.Search(int(data>>19)+1, func(mib int) bool { return l.DataLimit(int64(mib)<<20) >= data })
}

// lightGarbagePart of the room for data is left to the collector. Each miss replaces a key, and the small allocations of
// grants leave gaps that no defragmentation closes.
const lightGarbagePart = 5
