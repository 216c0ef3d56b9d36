// SPDX-License-Identifier: Apache-2.0

// Package limits divides maxmemory among keys, logs and clients, and decides whether a write has room on this host and
// on the smallest other one. Package store counts the bytes, and evicts.
package limits

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/sleep"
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

// A Limiter keeps the node within its memory limit, and the cluster within that of its smallest
// member. The regions evict by themselves (store.Budget); this adds what peers report.
type Limiter struct {
	Budget *store.Budget
	Heap   Heap          // may be nil
	Light  bool          // the host is a light one
	Poke   chan struct{} // has room for one: a report has changed

	Limit      atomic.Int64                 // 0 is none
	FullPeer   atomic.Pointer[string]       // the peer for which writes are refused, or nil
	Smallest   atomic.Pointer[SmallestCopy] // never nil
	Peers      atomic.Uint32                // the highest store.Pressure of a peer
	Shortfall  atomic.Pointer[Shortfall]    // nil unless the limit is too low for this follower's copy
	Overhead   atomic.Int64                 // see SetMemoryOverhead; a part of the budget's sum
	Refusals   atomic.Uint64
	Reconciled atomic.Uint64 // refusals, at the last exchange of reports
	RefusedAt  atomic.Int64  // when (ms) this node or a peer last had nothing to evict

	AllBacked atomic.Bool // each host evicts from all ordered regions by itself

	Setting        sync.Mutex // held to change the limit
	replicaLimitMu sync.Mutex // held by LimitCopy
}

func (l *Limiter) Open(now func() int64) {
	l.Budget = store.NewBudget(now)
	l.Smallest.Store(new(SmallestCopy))
	l.Poke = make(chan struct{}, 1)
}

// LogLimit returns the part of a memory limit that the logs may take. A Heap may allow less than the limit says.
func (l *Limiter) LogLimit(limit int64) int64 {
	if l.Heap != nil {
		limit = min(limit, 2*min(l.Heap.DataLimit(limit), math.MaxInt64/2))
	}
	return share(limit, logShare)
}

func (l *Limiter) Wake() { sleep.Wake(l.Poke) }

// Admits makes room for a write. With shared, peers need room for it, too.
func (l *Limiter) Admits(shared bool) bool {
	return l.Budget.Admit() && (!shared || l.FullPeer.Load() == nil)
}

// Check is admits with an error, which it counts.
func (l *Limiter) Check(shared bool) error {
	if l.Admits(shared) {
		return nil
	}
	l.Refusals.Add(1)
	if peer := l.FullPeer.Load(); peer != nil && shared {
		return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(*peer))
	}
	return cache.ErrMemory
}

// RoomForCopy is exact.Config.Room.
func (l *Limiter) RoomForCopy(bytes int64) error {
	fits := l.Budget.MakeRoom(bytes)
	if fits {
		return nil
	}
	return fmt.Errorf("%w; this host is too small for the data: raise its maxmemory", cache.ErrMemory)
}

// Spare returns what the order's log and the queue for the disk may each take for a backlog.
func (l *Limiter) Spare() int64 {
	const unlimited = 2 << 30
	if !l.Budget.Limited() {
		return unlimited
	}
	// Under a large limit the logs do not use their share, which leaves some room in a full node too.
	unusedByLogs := max(l.LogLimit(l.Limit.Load())-2*changelog.DefaultLimit, 0)
	return l.Budget.Unused()/4 + unusedByLogs/2
}
