// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"sort"
	"sync/atomic"

	"lateral/internal/storage/store"
)

// A Heap connects a node with a program that does nothing else, and paces the collector for it. Data can
// then have more of the limit than beside an application's garbage.
type Heap struct {
	// DataLimit returns the part of a limit that data may take, if that is more than dataShare.
	DataLimit func(limit int64) int64
	// Pace, Brake, Prepare and Compact are those of store.Budget.
	Pace    func(pinned bool)
	Brake   func()
	Prepare func(size int)
	Compact func(size int64)

	// These are set by Open.
	budget   *store.Budget
	overhead *atomic.Int64
}

type heapKey struct{}

// WithHeap returns a context for Open. It passes through package lateral, whose Config has no such field.
func WithHeap(ctx context.Context, h *Heap) context.Context {
	return context.WithValue(ctx, heapKey{}, h)
}

// Defragment is that of the node's store.Budget.
func (h *Heap) Defragment(thorough bool) (freed int64) { return h.budget.Defragment(thorough) }

// Reserved is that of the node's store.Budget.
func (h *Heap) Reserved() int64 { return h.budget.Reserved() }

// Withheld is that of the node's store.Budget.
func (h *Heap) Withheld() int64 { return h.budget.Withheld() }

// Used returns what counts against the data's part, without the overhead.
func (h *Heap) Used() int64 { return h.budget.Used() - h.overhead.Load() }

// Enlarged reports whether data may take more of a limit than without a Heap.
func (h *Heap) Enlarged(limit int64) bool { return h.DataPart(limit) > share(limit, dataShare) }

// FullCache reports whether more may be evicted than data could take of a limit without a Heap.
func (h *Heap) FullCache(limit int64) bool {
	return h.Enlarged(limit) && h.budget.Evictable() > share(limit, dataShare)
}

func (l *limiter) adoptHeap(ctx context.Context) {
	if h, ok := ctx.Value(heapKey{}).(*Heap); ok {
		l.heap, h.budget, h.overhead = h, l.budget, &l.overhead
		l.budget.SetPacer(h.Pace, h.Prepare)
		l.budget.SetBrake(h.Brake)
		l.budget.SetCompactor(h.Compact)
	}
}

// DataPart returns the part of a memory limit that data may take. h may be nil.
func (h *Heap) DataPart(limit int64) int64 {
	if h == nil {
		return share(limit, dataShare)
	}
	return max(share(limit, dataShare), h.DataLimit(limit))
}

// mibFor returns the least limit, in MiB, that has room for so much data.
func (h *Heap) mibFor(data int64) int {
	return sort.Search(int(data>>19)+1, func(mib int) bool { return h.DataPart(int64(mib)<<20) >= data })
}
