// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/storage/eviction"
)

// Like Redis, a Budget chooses victims by sampling: it picks random evictable elements and evicts
// the coldest eighth of them. Reads and writes therefore do not have to maintain an LRU list.

// An evictionClass is a group of tables from which victims are sampled together.
type evictionClass uint8

const (
	caches evictionClass = iota
	sessions
	// replicatedCaches and replicatedSessions contain only the tables with a Config.Order. They are
	// used to enforce the capacity set by SetReplicaCapacity.
	replicatedCaches
	replicatedSessions
	numClasses
)

// hotReserve protects recently read elements (see isHot) from eviction while the evictable elements
// of the sampled tables use at most 1/hotReserve of the limit. Above that share they can be evicted
// too, so that a class in which every key is being read cannot keep the node full.
var hotReserve = [numClasses]int64{caches: 16, sessions: 2, replicatedCaches: 16, replicatedSessions: 2}

// The smallest tables of a class, up to 1/sparedPart of the limit together, are sampled only if the
// larger tables yield no victim. Evicting from them gains little, and a burst of writes to another
// table would empty them within seconds, before their keys are even read. An example is a separate
// database for sessions.
const sparedPart = 8

const (
	sampleSize     = 128
	samplePerShard = 8
	victimsPart    = 8    // the coldest 1/victimsPart of a sample is evicted
	maxSampleSteps = 8192 // slots after which sampling stops, provided it has found a candidate
	reweighEvery   = 256  // number of samples between calls to reweigh

	// readBonus is how much more recent, in ms, an element counts once it has been read. It keeps a
	// burst of writes from displacing keys that are in use.
	readBonus = 60_000
)

// lastUse returns when the element was last written, read or given a new TTL, in Unix ms.
func (e *Entry) lastUse() int64 {
	return max(e.LastAccess(), e.Stamp().UnixMilli(), cache.Stamp{Time: e.ttl().from}.UnixMilli())
}

// heat returns e's sort key for volatile-lru: the time of its last use, plus
// readBonus if it has been read or used since its write. The element with the lowest heat is
// evicted first.
func (t *Table) heat(e *Entry) int64 {
	last := e.lastUse()
	marked := t.policy == ByStamp && atomic.LoadUint64(&e.accessed)&wasRead != 0
	if marked || last > e.Stamp().UnixMilli() {
		return last + readBonus
	}
	return last
}

// isHot reports whether an element with the given eviction rank (see Table.heat) was read in the
// last 30 s. A read adds 60 s (readBonus) to the rank. Requiring the rank to be 30 s in the future
// keeps unread keys from looking hot when their writer's clock is ahead.
func isHot(heat, now int64) bool { return heat > now+readBonus/2 }

// evictable reports whether a Budget may evict an entry.
func (t *Table) evictable(e *Entry) bool {
	if e.free() || !isLive(e.state) || t.Unwritten(e) {
		return false
	}
	if t.Marked() && e.LentKey() == t.marker {
		return false
	}
	return t.hasCopies.Load() || t.rule.Load().Takes(IsVolatile(e.attr))
}

// evictableIn returns upper bounds for the number and the weight of a shard's evictable entries.
// The bounds include entries that are not in the backing tier yet.
func (t *Table) evictableIn(s *shard) (n int, bytes int64) {
	switch r := t.rule.Load(); {
	case t.hasCopies.Load(), r.AllKeys:
		return s.elements(), s.tally.live
	case r.Order == eviction.Never:
		return 0, 0
	}
	return s.tally.volatile, s.tally.volatileBytes
}

// An evictionCandidate locates a sampled element without keeping its memory alive. time and heat
// record the element's stamp time and eviction rank. If either has changed since the sample, the
// candidate is stale.
type evictionCandidate struct {
	table *Table
	shard *shard
	slot  uint32
	time  uint64
	heat  int64
	order int64 // result of victimOrder, or 0 if the element has expired
}

// A victimPool holds the remaining victims from the latest sample, with the coldest last.
type victimPool struct {
	victims []evictionCandidate
	at      int64 // when the sample was taken
}

// fill replaces the pool's victims with the coldest 1/victimsPart of sample. To save time, it sorts
// only that part.
func (p *victimPool) fill(sample []evictionCandidate, now int64) {
	wanted := max(len(sample)/victimsPart, 1)
	warmest := nthOrder(sample, wanted)
	sample = slices.DeleteFunc(sample, func(x evictionCandidate) bool { return x.order > warmest })
	slices.SortFunc(sample, func(x, y evictionCandidate) int { return cmp.Compare(x.order, y.order) })
	p.victims, p.at = sample[:min(wanted, len(sample))], now
	slices.Reverse(p.victims)
}

// nthOrder returns the order field of the nth coldest candidate, or math.MaxInt64 if the sample has
// fewer than n candidates.
func nthOrder(sample []evictionCandidate, n int) int64 {
	least := make([]int64, 0, 2*sampleSize/victimsPart) // ascending
	for range n {
		least = append(least, math.MaxInt64)
	}
	for i := range sample {
		order, at := sample[i].order, n-1
		if order >= least[at] {
			continue
		}
		for ; at > 0 && least[at-1] > order; at-- {
			least[at] = least[at-1]
		}
		least[at] = order
	}
	return least[n-1]
}

func (p *victimPool) take() evictionCandidate {
	victim := p.victims[len(p.victims)-1]
	p.victims = p.victims[:len(p.victims)-1]
	return victim
}

// maxPoolAge is the age, in ms, after which a pool is discarded, because colder elements may have
// appeared since the sample.
const maxPoolAge = 1000

// evictOne tries to evict one element from class c. It returns false if the class has no victim.
func (b *Budget) evictOne(now int64, c evictionClass) bool {
	p := &b.pools[c]
	if now-p.at > maxPoolAge {
		p.victims = p.victims[:0]
	}
	// A candidate is skipped if it has been used since the sample. Limit the attempts, because
	// readers could invalidate one sample after another.
	for range sampleSize {
		if len(p.victims) == 0 {
			b.resample(now, c)
		}
		if len(p.victims) == 0 {
			return false
		}
		victim := p.take()
		var gone, evicted bool
		victim.table.IfMayEvict(func() { gone, evicted = victim.table.evictCandidate(now, victim) })
		if evicted {
			b.evictions.Add(1)
		}
		if evicted && victim.table.class == sessions {
			b.sessionEvictions.Add(1)
		}
		if gone {
			break
		}
	}
	return true
}

// A victimSource is a table together with the weight of its evictable elements.
type victimSource struct {
	table  *Table
	bytes  int64
	policy eviction.Policy
}

// resample refills the victim pool of class c. Sort keys from different eviction policies are not
// comparable, so it samples only the tables that have the same policy as the largest table. If
// these yield no victim, it tries the remaining tables in the same way.
func (b *Budget) resample(now int64, c evictionClass) {
	for rest := b.sourcesOf(c); len(rest) > 0 && len(b.pools[c].victims) == 0; {
		policy := rest[len(rest)-1].policy
		b.resampleFrom(now, c, slices.DeleteFunc(slices.Clone(rest), func(s victimSource) bool { return s.policy != policy }))
		rest = slices.DeleteFunc(rest, func(s victimSource) bool { return s.policy == policy })
	}
}

// resampleFrom fills the victim pool of class c from sources. It leaves out the smallest tables,
// unless the others yield no victim.
func (b *Budget) resampleFrom(now int64, c evictionClass, sources []victimSource) {
	spared := countSpared(sources, b.limitOf(c))
	b.chooseVictims(now, c, sources[spared:])
	if len(b.pools[c].victims) == 0 && spared > 0 {
		b.chooseVictims(now, c, sources)
	}
	b.samplesTaken++
	if b.samplesTaken%reweighEvery == 0 {
		b.reweigh(inWrite)
	}
}

// sourcesOf returns the tables of a class that have evictable elements, the smallest first.
func (b *Budget) sourcesOf(c evictionClass) []victimSource {
	b.sources = b.sources[:0]
	for _, t := range *b.tables.Load() {
		if !t.belongsTo(c) {
			continue
		}
		if bytes := t.evictableBytes(); bytes > 0 {
			b.sources = append(b.sources, victimSource{t, bytes, t.Rule().Policy})
		}
	}
	slices.SortFunc(b.sources, func(x, y victimSource) int { return cmp.Compare(x.bytes, y.bytes) })
	return b.sources
}

// countSpared returns how many of the smallest sources fit into 1/sparedPart of limit together. The
// largest source is never counted.
func countSpared(sources []victimSource, limit int64) (n int) {
	room := limit / sparedPart
	for ; n < len(sources)-1 && sources[n].bytes <= room; n++ {
		room -= sources[n].bytes
	}
	return n
}

// chooseVictims fills the victim pool of class c, sampling each source in proportion to its weight.
// Sampling by element count would fill the sample with small elements, which would be evicted
// instead of a few large, colder ones.
func (b *Budget) chooseVictims(now int64, c evictionClass, sources []victimSource) {
	var total int64
	for _, from := range sources {
		total += from.bytes
	}
	p := &b.pools[c]
	sample := p.victims[:0]
	for _, from := range sources {
		sample = from.table.candidates(sample, now, int((sampleSize*from.bytes+total-1)/total))
	}
	p.fill(sample, now)
	if len(p.victims) == 0 || !sources[0].policy.IsVolatileLRU() {
		return
	}
	// Spare the recently read elements, unless the sample has nothing colder and these tables use
	// more than their protected share of the limit (hotReserve).
	hot := func(x evictionCandidate) bool { return isHot(x.order, now) }
	if !hot(p.victims[len(p.victims)-1]) || total <= b.limitOf(c)/hotReserve[c] {
		p.victims = slices.DeleteFunc(p.victims, hot)
	}
}

func (t *Table) evictableBytes() (bytes int64) {
	if !t.mayEvict() {
		return 0
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		_, weight := t.evictableIn(s)
		s.mu.RUnlock()
		bytes += weight
	}
	return bytes
}

func (t *Table) mayEvict() bool {
	return t.hasCopies.Load() || t.rule.Load().Takes(t.hadVolatile.Load())
}

// candidates appends about n randomly chosen evictable elements to dst. It appends at least one if
// the table has any.
func (t *Table) candidates(dst []evictionCandidate, now int64, n int) []evictionCandidate {
	from, steps := len(dst), 0
	perShard := max(samplePerShard, n/len(t.shards))
	first := rand.IntN(len(t.shards))
	for i := range t.shards {
		found := len(dst) - from
		if found >= n || (found > 0 && steps > maxSampleSteps) {
			break
		}
		s := &t.shards[(first+i)%len(t.shards)]
		s.mu.RLock()
		pause := func() (more bool) {
			s.yieldRead()
			return true
		}
		steps += t.walkEvictable(s, min(perShard, n-found), pause, func(e *Entry, slot uint32) {
			x := evictionCandidate{table: t, shard: s, slot: slot, time: e.time, heat: t.heat(e)}
			if !e.Expired(t.Horizon(now)) {
				x.order = t.victimOrder(e, now)
			}
			dst = append(dst, x)
		})
		s.mu.RUnlock()
	}
	return dst
}

// walkEvictable calls visit with up to n evictable entries of a locked shard, and returns how many
// slots it inspected. It starts at a random slot and uses a large stride, because neighbouring
// slots hold entries of similar age.
//
// If few entries are evictable, the walk is long. After each walkSlots slots it calls pause, which may
// release and reacquire the lock, and stops if pause returns false.
func (t *Table) walkEvictable(s *shard, n int, pause func() (more bool), visit func(e *Entry, slot uint32)) (steps int) {
	there, _ := t.evictableIn(s)
	n = min(n, there)
	if n == 0 {
		return 0
	}
	// The prime is larger than any number of slots, so the walk visits each slot once.
	const prime = 2654435761
	used := uint64(s.used)
	slot, stride := rand.Uint64N(used), prime%used
	s.prefetchSample(slot, stride, n)
	for ; n > 0 && steps < int(used); steps++ {
		if steps%walkSlots == walkSlots-1 {
			s.activePasses.Add(1) // a compaction could move the only evictable entry behind the walk
			more := pause()
			s.activePasses.Add(-1)
			if !more || uint64(s.used) < used { // the shard may have been cleared
				break
			}
		}
		if e := s.at(uint32(slot)); t.evictable(e) {
			visit(e, uint32(slot))
			n--
		}
		slot += stride
		if slot >= used {
			slot -= used
		}
	}
	return steps
}

// prefetchSample prefetches the first entries that walkEvictable will visit, and then their TTLs,
// so that the cache misses overlap.
func (s *shard) prefetchSample(slot, stride uint64, n int) {
	var entries [2 * samplePerShard]*Entry
	n = min(n, len(entries))
	for i := range n {
		slot := uint32((slot + uint64(i)*stride) % uint64(s.used))
		entries[i] = s.at(slot)
		prefetch(uintptr(unsafe.Pointer(entries[i])))
	}
	for _, e := range entries[:n] {
		if !e.free() && e.ttlAttrs != nil {
			prefetch(uintptr(unsafe.Pointer(e.head)))
		}
	}
}

// evictCandidate evicts x, unless it has changed or been used since the sample. If x has expired,
// it is removed through Hooks.Expire instead. gone is true in both cases, and evicted only in the
// first.
func (t *Table) evictCandidate(now int64, x evictionCandidate) (gone, evicted bool) {
	s := x.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	defer t.reportWeight(s)
	// The shard was unlocked after the sample, so check that the slot still holds the same element.
	if x.slot >= s.used {
		return false, false
	}
	e := s.at(x.slot)
	if !t.evictable(e) || e.time != x.time || t.heat(e) != x.heat {
		return false, false
	}
	now = t.Horizon(now)
	if e.Expired(now) {
		t.hooks.Expire(now, e.Key(), t.Hash(e.Key()), math.MaxInt)
		return true, false
	}
	// A replica may remove expired elements, but leaves evictions to the primary.
	if t.Role() == Replica {
		return false, false
	}
	if t.hooks.Chosen != nil && e.shared && e.Hidden() == nil {
		t.hooks.Chosen(e.Key(), e.Stamp(), x.heat)
	}
	t.evictForBudget(s, x.slot)
	return true, true
}
