// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"
	"sync/atomic"
)

// A Budget bounds the heap that the tables of a node take together. Whichever goroutine finds it
// exceeded evicts a step, and all that is beyond the slack, so no writer outruns the eviction. Its methods may be called concurrently, but
// except for Add not under the lock of a shard.
//
// Four marks apply, in this order:
//
//	half of the limit  reads are sent to peers, for the choice of victims (victims.go)
//	limit              Admit evicts, and refuses if it cannot
//	limit and slack    any write evicts, a peer's too; below it, the writer's evictions are on their way
//	ceilings           peers' writes are refused (OverCeiling)
type Budget struct {
	// Every write reads these, and few change them.
	limit              atomic.Int64             // 0 is none
	reportThreshold    atomic.Int64             // by how much a shard's weight may change before it is added to used
	sendsReads         atomic.Bool              // see SendReads
	overLimit          atomic.Bool              // used exceeds the limit; only a hint
	noVictim           atomic.Bool              // the last attempt to evict found no victim
	noVictimForReplica atomic.Bool              // nor did that for replicaCapacity
	usedAtLimitChange  atomic.Int64             // what remained above a limit when that was set; the ceilings count from it
	replicaCapacity    atomic.Int64             // see SetCopyRoom
	backlog            atomic.Pointer[Snapshot] // see throttleForSnapshot
	pins               atomic.Int32             // see Pin
	paced              atomic.Bool              // like sendsReads, but also while the files are read
	heap               Heap                     // may be nil
	tolerance          atomic.Int64             // what is allowed above the limit; see reconcileTolerance
	_                  [64]byte
	used               atomic.Int64
	stored             atomic.Int64 // see Stored
	unpaced            atomic.Int64 // bytes since the last call of the brake
	replicatedUsed     atomic.Int64 // the part of used that is in tables with an Order
	_                  [64]byte

	now      func() int64
	changed  chan struct{} // has room for one
	reported chan struct{} // likewise
	tables   atomic.Pointer[[]*Table]

	evictions, sessionEvictions atomic.Uint64

	freeze freeze
	work   workMemory
	spares spares

	readsWanted int64 // when SendReads was last called with true (ms)

	mu           sync.Mutex // held to evict, and to add a table; taken before a shard's lock
	pools        [numClasses]victimPool
	samplesTaken int
	sources      []victimSource // the memory of sourcesOf
}

// unlimitedReportThreshold is the grain without a limit, where nothing depends on the sum.
const unlimitedReportThreshold = 1 << 20

// NoBudget is that of a table that is given none. It never has a limit.
var NoBudget = NewBudget(func() int64 { return 0 })

// NewBudget returns a Budget without a limit. now is the clock of the tables, in ms.
func NewBudget(now func() int64) *Budget {
	b := &Budget{now: now, changed: make(chan struct{}, 1), reported: make(chan struct{}, 1)}
	b.reportThreshold.Store(unlimitedReportThreshold)
	b.tables.Store(new([]*Table))
	return b
}

func (b *Budget) register(t *Table) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := append(*b.tables.Load(), t) // readers of the former list do not see the new place
	b.tables.Store(&all)
}

// evictionStep is how much is evicted before other writers are let in.
const evictionStep = 256 << 10

// SetLimit changes the limit, and evicts what exceeds it. One caller at a time.
func (b *Budget) SetLimit(limit int64) {
	b.usedAtLimitChange.Store(0)
	if limit <= 0 {
		b.limit.Store(0)
		b.setReportThreshold(0)
		b.Reconcile()
		return
	}
	b.setReportThreshold(limit)
	b.reweigh()
	for step := b.used.Load() - evictionStep; step > limit; step -= evictionStep {
		b.limit.Store(step)
		fits := b.evictAll()
		if !fits {
			break
		}
	}
	b.usedAtLimitChange.Store(b.used.Load())
	b.limit.Store(limit)
	b.Reconcile()
}

// Add counts memory, or with a negative number releases it.
func (b *Budget) Add(bytes int64) {
	used, limit := b.used.Add(bytes), b.limit.Load()
	if limit == 0 {
		return
	}
	if used > limit+b.tolerance.Load() && !b.overLimit.Load() {
		b.overLimit.Store(true)
	}
	if used > limit/2 && !b.sendsReads.Load() {
		b.paced.Store(true)
		b.signal()
	}
}

// Changed receives when Pressure may have risen.
func (b *Budget) Changed() <-chan struct{} { return b.changed }

func (b *Budget) signal() {
	select {
	case b.changed <- struct{}{}:
	default:
	}
}

// recordsReads is true far below the limit, too: a flood fills memory sooner than the keys in use are read again.
func (b *Budget) recordsReads() bool {
	return b.limit.Load() > 0 || b.replicaCapacity.Load() > 0 || b.sendsReads.Load()
}

// SendReads says whether the peers need this node's reads. They are then sent the recent ones at once.
// That takes a pass over all elements, so sending goes on for a while after the need. One caller at a time.
func (b *Budget) SendReads(wanted bool) {
	now := b.now()
	if !wanted {
		if now-b.readsWanted > readBonus {
			b.sendsReads.Store(false)
			b.paced.Store(false)
		}
		return
	}
	b.readsWanted = now
	b.paced.Store(true)
	sent := b.sendsReads.Swap(true)
	if sent {
		return
	}
	for _, t := range *b.tables.Load() {
		t.sendRecentReads(now)
	}
}

// Admit reports whether a write that needs memory may be carried out, and makes room for it. Within
// the limit it costs one load.
func (b *Budget) Admit() bool { return !b.overLimit.Load() || b.evict() }

// AdmitCopy is Admit for the bound of SetCopyRoom, and follows it.
func (b *Budget) AdmitCopy() bool { return !b.noVictimForReplica.Load() || !b.ExceedsCopyRoom() }

func slack(limit int64) int64 { return limit / 64 }

// afterWrite evicts if a write has gone beyond the slack.
func (b *Budget) afterWrite() {
	if !b.overLimit.Load() {
		return
	}
	if b.exceeded(-slack(b.limit.Load())) || b.exceedsReplicaCapacity(-slack(b.replicaCapacity.Load())) {
		b.evict()
	}
}

// Reconcile corrects the sum, and evicts what exceeds the limit. It is for housekeeping.
func (b *Budget) Reconcile() {
	if b.limit.Load() > 0 || b.replicaCapacity.Load() > 0 {
		b.reweigh()
	}
	for _, t := range *b.tables.Load() {
		t.Admit() // its rule may have changed
	}
	b.reconcileTolerance()
	b.spares.drop()
	fits := b.evictAll()
	if fits {
		b.usedAtLimitChange.Store(0)
	}
}

func (b *Budget) reweigh() {
	for _, t := range *b.tables.Load() {
		t.reweigh()
	}
}

// exceeded reports whether more is used than the limit, less a margin.
func (b *Budget) exceeded(margin int64) bool {
	limit := b.limit.Load()
	return limit > 0 && b.used.Load() > limit+b.tolerance.Load()-margin
}

// maxMargin bounds how far below the limit caches are evicted, so that not every write has to.
const maxMargin = 64 << 10

// evictAll is evict up to the limit.
func (b *Budget) evictAll() (fits bool) {
	fits = b.evict()
	for steps := slack(max(b.limit.Load(), b.replicaCapacity.Load())) / evictionStep; steps > 0 && fits && b.overLimit.Load(); steps-- {
		fits = b.evict()
	}
	return fits
}

// evict evicts one step, and all that is beyond the slack. It reports whether the tables are within the limit
// afterwards, or can be expected to be after further steps or the end of a freeze.
func (b *Budget) evict() (fits bool) {
	allowed := b.freeze.beginEviction()
	if !allowed {
		b.freeze.overBudget.Store(true)
		return !b.noVictim.Load() || !b.exceeded(0)
	}
	defer b.freeze.endEviction()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.overLimit.Store(false) // first, so that no concurrent Add is missed
	fits = true
	if b.exceeded(0) {
		b.reconcileTolerance()
		b.expireReplicas(b.now())
		fits = b.evictLocked(b.now())
	}
	b.evictForReplica()
	if b.exceeded(0) || b.ExceedsCopyRoom() {
		b.overLimit.Store(true)
	}
	if b.noVictim.Load() == fits {
		b.noVictim.Store(!fits)
		b.signal()
	}
	return fits
}

func (b *Budget) evictLocked(now int64) (fits bool) {
	first, second := caches, sessions
	margin := min(b.limit.Load()/1024, maxMargin)
	end := b.used.Load() - evictionStep
	for more := true; more && b.exceeded(margin); {
		if b.used.Load() < end && !b.exceeded(-slack(b.limit.Load())) {
			return true
		}
		more = b.evictOne(now, first)
		if !more && b.exceeded(0) {
			more = b.evictOne(now, second)
		}
	}
	return !b.exceeded(0)
}

// A Pressure says how close a node is to its limit. Wire numbers: only append to this list.
type Pressure uint8

// The levels of pressure.
const (
	Relaxed  Pressure = iota
	HalfFull          // reads are to be sent, by all members
	Full              // writes evict
	Refusing          // nothing can be evicted
	Overfull          // nothing can be evicted, and the slack is used up, too
)

// Pressure returns the present level.
func (b *Budget) Pressure() Pressure {
	used, limit := b.used.Load(), b.limit.Load()
	stuck := b.noVictim.Load()
	switch {
	case limit == 0 || used <= limit/2:
		return Relaxed
	case used < limit-2*slack(limit):
		return HalfFull
	case used <= limit || !stuck:
		return Full
	case used <= limit+slack(limit):
		return Refusing
	}
	return Overfull
}

// Evictions counts the elements that were evicted for the limit, and those of session tables among them.
func (b *Budget) Evictions() (all, sessions uint64) {
	return b.evictions.Load(), b.sessionEvictions.Load()
}

// A node that can evict nothing has its peers refuse writes. What comes nevertheless is refused
// beyond these parts of the limit, and stays with the sender. The log gets further than a sync: it
// brings what was on its way, and the removals that make room.
const (
	syncCeilingPart = 8
	minSyncHeadroom = 1 << 20
	logCeilingPart  = 3
	minLogHeadroom  = 32 << 20
)

func syncHeadroom(limit int64) int64 { return max(limit/syncCeilingPart, minSyncHeadroom) }

// MakeRoom evicts for memory that is not counted yet, and reports whether that stays below the ceiling of a sync.
func (b *Budget) MakeRoom(bytes int64) bool {
	limit := b.limit.Load()
	if limit == 0 || bytes <= 0 {
		return true
	}
	b.Add(bytes)
	defer b.Add(-bytes)
	return b.Admit() || b.used.Load() <= max(limit, b.usedAtLimitChange.Load())+syncHeadroom(limit)
}

// Used returns the sum.
func (b *Budget) Used() int64 { return b.used.Load() }

// Stored returns about how many bytes writes have added since the start, whatever has been removed.
func (b *Budget) Stored() int64 { return b.stored.Load() }

// Limited reports whether there is a limit.
func (b *Budget) Limited() bool { return b.limit.Load() > 0 }

// FarOverLimit reports whether the limit is exceeded by more than a sync may add.
func (b *Budget) FarOverLimit() bool {
	limit := b.limit.Load()
	return limit > 0 && b.used.Load() > limit+syncHeadroom(limit)
}

// OverCeiling reports whether nothing can be evicted, and the ceiling of a sync, or else that of the log, is passed.
func (b *Budget) OverCeiling(sync bool) bool {
	return b.noVictim.Load() && b.used.Load() > b.ceiling(sync)
}

func (b *Budget) ceiling(sync bool) int64 {
	limit := b.limit.Load()
	headroom := max(limit/logCeilingPart, minLogHeadroom)
	if sync {
		headroom = syncHeadroom(limit)
	}
	return max(limit, b.usedAtLimitChange.Load()) + headroom
}
