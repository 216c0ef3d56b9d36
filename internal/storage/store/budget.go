// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"
	"sync/atomic"

	"lateral/internal/base/sleep"
)

// A Budget limits the heap that all tables of a node use together.
//
// There is no eviction goroutine. The goroutine that finds the limit exceeded evicts one
// evictionStep, plus everything beyond the slack (1/64 of the limit), so writers cannot outrun
// eviction.
//
// Four thresholds apply as usage grows:
//
//   - Above half of the limit, nodes report their reads to each other, so that recently read keys
//     are not evicted (evict_victims.go).
//   - Above the limit, Admit evicts, and refuses the write if nothing can be evicted.
//   - Above the limit plus the slack, every write evicts, including a write received from a peer.
//     Below this threshold the node relies on the evictions that the writing peer will send.
//   - Above the ceilings, writes from peers are refused (see OverCeiling).
//
// The methods are safe for concurrent use, unless documented otherwise. Methods that may evict or
// visit the tables, such as Admit, SetLimit, Reconcile and Thaw, must not be called under
// a shard's lock. Add may be.
type Budget struct {
	// Every write reads the fields in this group, but they rarely change. The padding keeps them
	// out of the cache line of the counters.
	limit              atomic.Int64 // in bytes; 0 means unlimited
	reportThreshold    atomic.Int64 // bytes by which a shard's weight may change before it is reported
	sendsReads         atomic.Bool  // peers are told about this node's reads; see SendReads
	overLimit          atomic.Bool  // a hint that eviction is needed
	noVictim           atomic.Bool  // the last attempt to get below limit failed
	noVictimForReplica atomic.Bool  // the last attempt to get below replicaCapacity failed
	// usedAtLimitChange is the usage, in bytes, when SetLimit last set a limit, or 0 once usage has
	// fallen within that limit. Until then it can take the limit's place in computing the ceilings
	// above which writes from peers are refused.
	usedAtLimitChange atomic.Int64
	earlyEviction     atomic.Int64             // bytes below the limit at which large values evict; see EvictEarly
	replicaCapacity   atomic.Int64             // bytes that the smallest other replica can hold; 0 means unlimited
	backlog           atomic.Pointer[Snapshot] // a snapshot whose queue is so long that writers must flush it, or nil
	pins              atomic.Int32             // number of Pin calls without a matching Unpin
	// paced is true while writers are slowed down for the garbage collector (see pace). It is set
	// when usage passes half of the limit, and while reads are reported to peers.
	paced            atomic.Bool
	heap             Heap         // may be nil
	tolerance        atomic.Int64 // bytes allowed above the limit; see reconcileTolerance
	primaryEvictable atomic.Int64 // bytes that only the primary may evict, as of reconcileTolerance
	_                [64]byte
	used             atomic.Int64
	stored           atomic.Int64 // total bytes that writes have added since startup
	largeGrowth      atomic.Int64 // bytes that large values have added since the last evictCachesEarly
	unpaced          atomic.Int64 // bytes of garbage since pace last called Heap.Throttle
	replicatedUsed   atomic.Int64 // the part of used that belongs to tables with a Config.Order
	_                [64]byte

	now     func() int64
	changed chan struct{} // signalled when Pressure may have risen; capacity 1
	// These channels are signalled when TakeUses may have reports; see Reported. They have capacity 1.
	reported, reportedLazily chan struct{}
	tables                   atomic.Pointer[[]*Table]

	evictions, sessionEvictions atomic.Uint64

	freeze freeze
	work   workMemory
	spares spares

	changes changeCounts // see ReadSet

	readsWanted int64 // when SendReads was last called with true (ms)

	// mu is held while evicting or registering a table. It is taken before a shard's lock.
	mu           sync.Mutex
	pools        [numClasses]victimPool
	samplesTaken int
	sources      []victimSource // buffer reused by sourcesOf
}

// unlimitedReportThreshold is the reportThreshold of a Budget without a limit, where the total need
// not be accurate.
const unlimitedReportThreshold = 1 << 20

// NoBudget is the Budget of tables whose Config specifies none. It never has a limit.
var NoBudget = NewBudget(func() int64 { return 0 })

// NewBudget returns a Budget without a limit. now returns the current time in Unix ms, and serves
// as the clock for all of the Budget's tables.
func NewBudget(now func() int64) *Budget {
	b := &Budget{now: now, changed: make(chan struct{}, 1), reported: make(chan struct{}, 1), reportedLazily: make(chan struct{}, 1)}
	b.reportThreshold.Store(unlimitedReportThreshold)
	b.tables.Store(new([]*Table))
	return b
}

func (b *Budget) register(t *Table) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := append(*b.tables.Load(), t) // safe: readers of the old slice never see the appended element
	b.tables.Store(&all)
}

// evictionStep is how many bytes are evicted at a time before other writers get a chance to run.
const evictionStep = 256 << 10

// SetLimit changes the limit and evicts whatever exceeds it. A limit of 0 or less means unlimited.
// Calls must not overlap.
func (b *Budget) SetLimit(limit int64) {
	b.usedAtLimitChange.Store(0)
	if limit <= 0 {
		b.limit.Store(0)
		b.setReportThreshold(0)
		b.Reconcile()
		return
	}
	b.setReportThreshold(limit)
	b.reweigh(inBackground)
	// Lower the limit one step at a time, so that concurrent writers never have to wait for the
	// whole difference to be evicted.
	for step := b.used.Load() - evictionStep; step > limit; step -= evictionStep {
		b.limit.Store(step)
		fits := b.evictAll()
		if !fits {
			break
		}
	}
	// Remember the current usage. If eviction could not get below the new limit, writes from peers
	// are refused only once usage grows well beyond this level (see ceiling).
	b.usedAtLimitChange.Store(b.used.Load())
	b.limit.Store(limit)
	b.Reconcile()
}

// Add adds bytes to the memory in use. A negative value releases memory.
func (b *Budget) Add(bytes int64) {
	used, limit := b.used.Add(bytes), b.limit.Load()
	if limit == 0 {
		return
	}
	if used > limit+b.tolerance.Load() && !b.overLimit.Load() {
		b.overLimit.Store(true)
	}
	if bytes > largestClass && b.exceeded(b.earlyEviction.Load()) {
		b.largeGrowth.Add(bytes)
		b.overLimit.Store(true)
	}
	if used > limit/2 && !b.sendsReads.Load() {
		b.paced.Store(true)
		b.signal()
	}
}

// Changed returns a channel that receives a value when Pressure may have risen.
func (b *Budget) Changed() <-chan struct{} { return b.changed }

func (b *Budget) signal() {
	sleep.Wake(b.changed)
}

// recordsReads reports whether tables should record the time of reads. It is true whenever there is
// a limit, even if usage is far below it, because a burst of writes can fill memory before the keys
// in use are read again.
func (b *Budget) recordsReads() bool {
	return b.limit.Load() > 0 || b.replicaCapacity.Load() > 0 || b.sendsReads.Load()
}

// SendReads sets whether this node reports its reads to its peers, so that they do not evict keys
// that are in use here. Starting to report costs a pass over all elements, to send the recent
// reads. To avoid repeating that pass, reporting stays on for a minute (readBonus) after it was
// last wanted. Calls must not overlap.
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

// Admit reports whether a write that needs memory may proceed, and evicts first if the limit is
// exceeded. Below the limit it costs one atomic load.
func (b *Budget) Admit() bool { return !b.overLimit.Load() || b.evict() }

// AdmitForReplica reports whether a write may proceed given the capacity of the smallest replica (see
// SetReplicaCapacity). Call it after Admit, which does the evicting.
func (b *Budget) AdmitForReplica() bool {
	return !b.noVictimForReplica.Load() || !b.ExceedsReplicaCapacity()
}

func slack(limit int64) int64 { return limit / 64 }

// afterWrite evicts if usage exceeds the limit, or the capacity of the smallest replica, by more
// than 1/64 (see slack).
func (b *Budget) afterWrite() {
	if !b.overLimit.Load() {
		return
	}
	if b.exceeded(-slack(b.limit.Load())) || b.exceedsReplicaCapacity(-slack(b.replicaCapacity.Load())) {
		b.evict()
	}
}

// Reconcile is the Budget's periodic maintenance. It recomputes the memory in use and evicts
// whatever exceeds the limit.
func (b *Budget) Reconcile() {
	if b.limit.Load() > 0 || b.replicaCapacity.Load() > 0 {
		b.reweigh(inBackground)
	}
	for _, t := range *b.tables.Load() {
		t.Admit() // the table's eviction rule may have changed
	}
	b.reconcileTolerance()
	b.spares.drop()
	fits := b.evictAll()
	if fits {
		b.usedAtLimitChange.Store(0)
	}
}

func (b *Budget) reweigh(when occasion) {
	for _, t := range *b.tables.Load() {
		t.reweigh(when)
	}
}

// exceeded reports whether usage is above the limit plus the tolerance, minus margin. A negative
// margin raises the threshold.
func (b *Budget) exceeded(margin int64) bool {
	limit := b.limit.Load()
	return limit > 0 && b.used.Load() > limit+b.tolerance.Load()-margin
}

// maxMargin limits how far below the limit caches are evicted. The margin exists so that not every
// write has to evict. It is small, because each host removes a whole batch of victims at once, and its
// clients wait meanwhile.
const maxMargin = 4 << 10

// maxReportThreshold limits the reportThreshold under a large limit. Each eviction makes its shard
// report, so one write into a full cache may have to evict the unreported weight of all shards.
const maxReportThreshold = 1 << 10

// evictAll evicts until usage is within the limit. A single call to evict may leave usage up to
// 1/64 above the limit, so evictAll calls it repeatedly, and returns the last result.
func (b *Budget) evictAll() (fits bool) {
	fits = b.evict()
	for steps := slack(max(b.limit.Load(), b.replicaCapacity.Load())) / evictionStep; steps > 0 && fits && b.overLimit.Load(); steps-- {
		fits = b.evict()
	}
	return fits
}

// evict frees up to about evictionStep bytes, and continues for as long as usage is more than 1/64
// above the limit. It reports whether usage is within the limit, or is expected to be after later
// calls.
func (b *Budget) evict() (fits bool) {
	// Expired elements go first. That also works in a transaction, and on a replica, because the primary
	// does not log expiry.
	margin := b.tolerance.Load()
	if b.largeGrowth.Load() > 0 {
		margin += b.earlyEviction.Load()
	}
	isFull := func() bool { return b.exceeded(margin) || b.ExceedsReplicaCapacity() }
	for _, t := range *b.tables.Load() {
		t.reclaim(isFull)
	}
	allowed := b.freeze.beginEviction()
	if !allowed {
		// Eviction is suspended while a transaction runs (see Freeze), and Thaw will catch up.
		// Until then, assume that eviction would succeed unless the last attempt failed.
		b.freeze.overBudget.Store(true)
		return !b.noVictim.Load() || !b.exceeded(0)
	}
	defer b.freeze.endEviction()
	b.mu.Lock()
	defer b.mu.Unlock()
	// Clear the hint before checking usage, so that a concurrent Add that sets it is not lost.
	b.overLimit.Store(false)
	fits = true
	if b.exceeded(0) {
		b.reconcileTolerance()
		fits = b.evictLocked(b.now())
	}
	b.evictForReplica()
	b.evictCachesEarly()
	if b.exceeded(0) || b.ExceedsReplicaCapacity() {
		b.overLimit.Store(true)
	}
	// If the outcome differs from the last attempt, Pressure has changed.
	if b.noVictim.Load() == fits {
		b.noVictim.Store(!fits)
		b.signal()
	}
	return fits
}

// evictLocked evicts for the node's own limit: from cache tables first, and from session tables
// only when the caches offer no victim. It reports whether usage is within the limit, or will be
// after further steps. The caller must hold b.mu.
func (b *Budget) evictLocked(now int64) (fits bool) {
	first, second := caches, sessions
	margin := min(b.limit.Load()/1024, maxMargin)
	end := b.used.Load() - evictionStep
	for more := true; more && b.exceeded(margin); {
		// Once evictionStep bytes are freed and usage is within 1/64 of the limit, stop to let
		// other writers run.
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

// Pressure says how close a node is to its memory limit. The values are sent over the network, so
// new ones must be appended.
type Pressure uint8

// The levels of pressure.
const (
	Relaxed  Pressure = iota
	HalfFull          // all members should report their reads
	Full              // within 1/32 of the limit or above it; writes may cause evictions
	Refusing          // over the limit, and nothing can be evicted
	Overfull          // more than 1/64 over the limit, and nothing can be evicted
)

// Pressure returns the current memory pressure.
func (b *Budget) Pressure() Pressure {
	used, limit := b.used.Load(), b.limit.Load()
	stuck := b.noVictim.Load() && !b.awaitsPrimaryEvictions()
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

// Evictions returns how many elements the Budget has evicted in total, and how many of them were in
// session tables.
func (b *Budget) Evictions() (all, sessions uint64) {
	return b.evictions.Load(), b.sessionEvictions.Load()
}

// A node that cannot evict asks its peers to refuse writes. If writes arrive anyway, the node
// accepts them up to a usage called the ceiling. Above the ceiling it refuses them, and they remain
// with the sender.
//
// The ceiling for a sync is the limit plus limit/syncCeilingPart, and at least minSyncHeadroom
// above the limit. The ceiling for a peer's log is computed in the same way but is higher, because
// the log carries writes that were already in flight, as well as the removals that free memory.
const (
	syncCeilingPart = 8
	minSyncHeadroom = 1 << 20
	logCeilingPart  = 3
	minLogHeadroom  = 32 << 20
)

func syncHeadroom(limit int64) int64 { return max(limit/syncCeilingPart, minSyncHeadroom) }

// Used returns the memory in use, in bytes.
func (b *Budget) Used() int64 { return b.used.Load() }

// Stored returns roughly how many bytes writes have added since startup. Removals do not reduce it,
// and loading existing data (see Table.SetLoading) does not raise it.
func (b *Budget) Stored() int64 { return b.stored.Load() }

// Limited reports whether there is a limit.
func (b *Budget) Limited() bool { return b.limit.Load() > 0 }

// FarOverLimit reports whether usage exceeds the limit by more than an eighth, and by more than 1
// MiB (see syncHeadroom).
func (b *Budget) FarOverLimit() bool {
	limit := b.limit.Load()
	return limit > 0 && b.used.Load() > limit+syncHeadroom(limit)
}

// OverCeiling reports whether data from peers must be refused, because usage is far above the limit
// and nothing can be evicted. sync is true for data from a sync, and false for data from a peer's
// log, which has a higher threshold.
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
