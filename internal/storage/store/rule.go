// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/rand/v2"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/eviction"
)

// A activeRule is an eviction.Rule as a table applies it.
type activeRule struct {
	eviction.Rule
	chosen        eviction.Rule // as SetRule was given it
	tracksUses    bool          // all uses are recorded and reported (usage.go)
	governsBounds bool          // it also decides at MaxObjects and MaxBytes, in place of Config.Policy
}

// SetRule changes what is evicted. It takes no lock, and evicts nothing itself.
func (t *Table) SetRule(r eviction.Rule) {
	chosen := r
	if t.hasCopies.Load() && (r.Order == eviction.Never || r.Order == eviction.TTL) { // an eviction loses no key
		r.Policy = eviction.Policy{}
	}
	byRecency := r.Order == eviction.LRU && (r.AllKeys || r.Limit > 0)
	t.rule.Store(&activeRule{Rule: r, chosen: chosen, tracksUses: byRecency || r.Order == eviction.LFU, governsBounds: r.AllKeys || (r.Database && !r.IsDefault())})
}

// Rule returns the one in force.
func (t *Table) Rule() eviction.Rule { return t.rule.Load().Rule }

// ChosenRule returns the last one that was set. In a table with copies it says which keys a tier may drop.
func (t *Table) ChosenRule() eviction.Rule { return t.rule.Load().chosen }

// KeyOverhead is what a key counts against Rule.Limit beside its name and value. Unlike a weight, that sum is exact at
// all times, and equal on all hosts.
const KeyOverhead = 48

// Counted returns what counts against Rule.Limit. The marker does not, since it would displace a key of a full cache.
func (t *Table) Counted() int64 {
	counted := t.bytes.Load() + t.elements.Load()*KeyOverhead
	if t.Marked() {
		counted -= int64(len(t.marker)) + KeyOverhead
	}
	return counted
}

func (t *Table) exceedsRule() bool {
	r := t.rule.Load()
	if r.Limit > 0 && max(t.Counted(), KeyOverhead) > r.Limit { // a lower limit has no room for the first key either
		return true
	}
	return r.governsBounds && t.full()
}

// Admit is Budget.Admit for the table's own limit.
func (t *Table) Admit() bool {
	if !t.exceedsRule() {
		return true
	}
	t.evictToBounds()
	return !t.Refuses() // the Primary evicts for a Follower, and a freeze postpones that
}

// Refuses reports whether the table is over the limit of its rule, and has nothing to evict.
func (t *Table) Refuses() bool { return t.exceedsRule() && t.evictableBytes() <= 0 }

// evictByRule is called with evicting held.
func (t *Table) evictByRule() {
	for more := true; more && t.exceedsRule(); {
		more = t.evictSampled()
	}
}

// evictSampled tries the coldest element of a sample, and reports whether there was one.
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

// victimOrder is positive, and the smallest is evicted first. It compares among tables with one policy.
func (t *Table) victimOrder(e *Entry, now int64) int64 {
	const timeBits = 44
	r := t.rule.Load()
	switch {
	case r.IsDefault() && !r.tracksUses:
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
		return (e.lastUse() + now) / 2 // it ages half as fast, because most keys that were never read never will be
	}
	return e.lastUse()
}

// mayDrop reports whether MaxObjects and MaxBytes may take an element.
func (t *Table) mayDrop(attr *cache.Attributes) bool {
	r := t.rule.Load()
	return !r.governsBounds || t.hasCopies.Load() || r.Takes(IsVolatile(attr))
}
