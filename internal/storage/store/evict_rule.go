// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/rand/v2"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/eviction"
)

// An activeRule is an eviction.Rule adapted to one table.
type activeRule struct {
	eviction.Rule
	chosen eviction.Rule // the rule as passed to SetRule
	// tracksUses is set if every use of a key is recorded, and uses are reported to the other
	// replicas (usage.go).
	tracksUses bool
	// governsBounds is set if the rule, rather than Config.Policy, also chooses the victims when
	// MaxObjects or MaxBytes is exceeded.
	governsBounds bool
}

// SetRule changes the table's eviction rule. It takes no lock, and does not evict anything itself.
func (t *Table) SetRule(r eviction.Rule) {
	chosen := r
	if r.Database {
		t.usesKnownSince.CompareAndSwap(0, t.budget.now())
	}
	// If evicted keys survive elsewhere, eviction loses nothing, so replace noeviction and
	// volatile-ttl with volatile-lru.
	if t.hasCopies.Load() && (r.Order == eviction.Never || r.Order == eviction.TTL) {
		r.Policy = eviction.Policy{}
	}
	byRecency := r.Order == eviction.LRU && (r.AllKeys || r.Limit > 0)
	governsBounds := r.AllKeys || (r.Database && !r.Default && !r.IsVolatileLRU())
	t.rule.Store(&activeRule{Rule: r, chosen: chosen, tracksUses: byRecency || r.Order == eviction.LFU, governsBounds: governsBounds})
}

// Rule returns the eviction rule in effect.
func (t *Table) Rule() eviction.Rule { return t.rule.Load().Rule }

// ChosenRule returns the rule last passed to SetRule. In a table with Config.HasCopies it may
// differ from Rule.
func (t *Table) ChosenRule() eviction.Rule { return t.rule.Load().chosen }

// KeyOverhead is the number of bytes that each key counts against eviction.Rule.Limit in addition
// to its name and value. It is a constant rather than an estimate of heap use, so that all hosts
// compute the same total.
const KeyOverhead = 48

// Counted returns the bytes that count against eviction.Rule.Limit. The bookkeeping key named by
// Config.Marker is excluded, so that it does not displace a client's key from a full cache.
func (t *Table) Counted() int64 {
	counted := t.bytes.Load() + t.elements.Load()*KeyOverhead
	if t.Marked() {
		counted -= int64(len(t.marker)) + KeyOverhead
	}
	return counted
}

func (t *Table) exceedsRule() bool {
	r := t.rule.Load()
	if r.Limit > 0 && max(t.Counted(), KeyOverhead) > r.Limit { // a limit below KeyOverhead cannot hold even the first key
		return true
	}
	return r.governsBounds && t.full()
}

// Admit reports whether a write that needs memory may proceed under the table's own limit, and
// evicts first if that limit is exceeded.
func (t *Table) Admit() bool {
	if !t.exceedsRule() {
		return true
	}
	t.evictToBounds()
	// The table may still be over its limit, because a replica leaves eviction to the primary, and
	// a running transaction postpones it. Refuse the write only if there is nothing to evict.
	return !t.Refuses()
}

// Refuses reports whether the table is over the limit of its rule, and has nothing to evict.
func (t *Table) Refuses() bool { return t.exceedsRule() && t.evictableBytes() <= 0 }

// evictByRule evicts until the table is within the limit of its rule, or no victim is left. The
// caller must hold t.evicting.
func (t *Table) evictByRule() {
	for more := true; more && t.exceedsRule(); {
		more = t.evictSampled()
	}
}

// evictSampled tries to evict the coldest element of a random sample, and reports whether it found
// a candidate.
func (t *Table) evictSampled() (found bool) {
	if t.Role() == Replica {
		return false
	}
	now := t.budget.now()
	if len(t.pool.victims) == 0 || now-t.pool.at > maxPoolAge {
		t.pool.fill(t.candidates(t.pool.victims[:0], now, sampleSize), now)
	}
	if len(t.pool.victims) == 0 {
		return false
	}
	t.evictCandidate(now, t.pool.take())
	return true
}

// victimOrder returns a positive sort key for e under the table's rule; the smallest is evicted
// first. Keys are comparable only among tables with the same eviction policy.
func (t *Table) victimOrder(e *Entry, now int64) int64 {
	const timeBits = 44
	r := t.rule.Load()
	switch {
	case r.IsVolatileLRU() && !r.tracksUses:
		return t.heat(e)
	case r.Order == eviction.LFU:
		return int64(r.frequency(atomic.LoadUint64(&e.accessed), now))<<timeBits + e.lastUse()
	case r.Order == eviction.LRM:
		return e.Stamp().UnixMilli()
	case r.Order == eviction.Random:
		return 1 + rand.Int64N(1<<timeBits)
	case r.Order == eviction.TTL:
		var attr cache.Attributes
		head := cache.Element{Attr: e.AttrIn(&attr), Stamp: e.Stamp(), Accessed: e.LastAccess()}
		at, _ := head.Ends()
		return at
	case atomic.LoadUint64(&e.accessed)&wasRead != 0:
		// A key that has been read ages half as fast, because most keys that have not been read yet
		// never will be.
		return (e.lastUse() + now) / 2
	}
	return e.lastUse()
}

// mayDrop reports whether an element with the given attributes may be evicted to enforce MaxObjects
// and MaxBytes.
func (t *Table) mayDrop(attr *cache.Attributes) bool {
	r := t.rule.Load()
	return !r.governsBounds || t.hasCopies.Load() || r.Takes(IsVolatile(attr))
}
