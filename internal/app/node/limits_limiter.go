// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// The shares of the memory limit, in percent. The rest is for the runtime, syncs in
// progress, and garbage between two collections. A Heap raises that of data.
const (
	dataShare   = 57
	logShare    = 4
	clientShare = 10
)

// share is never 0 for a limit, as that would mean none.
func share(limit, percent int64) int64 { return max(limit/100*percent, min(limit, 1)) }

// ClientLimit returns the part of a memory limit that is left to the buffers and scripts of clients.
func ClientLimit(limit int64) int64 { return share(limit, clientShare) }

// A limiter keeps the node within its memory limit, and the cluster within that of its smallest
// member. The regions evict by themselves (store.Budget); this adds what peers report.
type limiter struct {
	budget *store.Budget
	heap   Heap          // may be nil
	light  bool          // the host is a light one
	poke   chan struct{} // has room for one: a report has changed

	limit     atomic.Int64                 // 0 is none
	fullPeer  atomic.Pointer[string]       // the peer for which writes are refused, or nil
	smallest  atomic.Pointer[smallestCopy] // never nil
	peers     atomic.Uint32                // the highest store.Pressure of a peer
	shortfall atomic.Pointer[shortfall]    // nil unless the limit is too low for this follower's copy
	overhead  atomic.Int64                 // see SetMemoryOverhead; a part of the budget's sum
	refusals  atomic.Uint64
	reviewed  atomic.Uint64 // refusals, at the last exchange of reports
	refusedAt atomic.Int64  // when (ms) this node or a peer last had nothing to evict

	allBacked atomic.Bool // each host evicts from all ordered regions by itself

	setting  sync.Mutex // held to change the limit
	copyRoom sync.Mutex // held by limitCopy
}

func (l *limiter) open(now func() int64) {
	l.budget = store.NewBudget(now)
	l.smallest.Store(new(smallestCopy))
	l.poke = make(chan struct{}, 1)
}

// logLimit returns the part of a memory limit that the logs may take. A Heap may allow less than the limit says.
func (l *limiter) logLimit(limit int64) int64 {
	if l.heap != nil {
		limit = min(limit, 2*min(l.heap.DataLimit(limit), math.MaxInt64/2))
	}
	return share(limit, logShare)
}

func (l *limiter) wake() {
	select {
	case l.poke <- struct{}{}:
	default:
	}
}

// admits makes room for a write. With shared, peers need room for it, too.
func (l *limiter) admits(shared bool) bool {
	return l.budget.Admit() && (!shared || l.fullPeer.Load() == nil)
}

// check is admits with an error, which it counts.
func (l *limiter) check(shared bool) error {
	if l.admits(shared) {
		return nil
	}
	l.refusals.Add(1)
	if peer := l.fullPeer.Load(); peer != nil && shared {
		return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(*peer))
	}
	return cache.ErrMemory
}

// roomForCopy is exact.Config.Room.
func (l *limiter) roomForCopy(bytes int64) error {
	fits := l.budget.MakeRoom(bytes)
	if fits {
		return nil
	}
	return fmt.Errorf("%w; this host is too small for the data: raise its maxmemory", cache.ErrMemory)
}

// spare returns what the order's log and the queue for the disk may each take for a backlog.
func (l *limiter) spare() int64 {
	const unlimited = 2 << 30
	if !l.budget.Limited() {
		return unlimited
	}
	// Under a large limit the logs do not use their share, which leaves some room in a full node too.
	unusedByLogs := max(l.logLimit(l.limit.Load())-2*changelog.DefaultLimit, 0)
	return l.budget.Unused()/4 + unusedByLogs/2
}
