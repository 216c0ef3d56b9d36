// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"unsafe"

	"lateral/cache"
	"lateral/internal/storage/eviction"
)

// A Budget chooses its victims by sampling, as Redis does: of some random elements that may be
// evicted it takes the coldest eighth. So reads and writes keep no list in order.

// A evictionClass is a group of tables that are evicted from together.
type evictionClass uint8

const (
	caches evictionClass = iota
	sessions
	replicatedCaches // those of the two that have an Order, for the bound of SetCopyRoom
	replicatedSessions
	numClasses // their number
)

// hotReserve says for each class up to which part of the limit its hot elements are never evicted.
// Beyond that they give way like others: a class that is all hot must not keep the node full.
var hotReserve = [numClasses]int64{caches: 16, sessions: 2, replicatedCaches: 16, replicatedSessions: 2}

// sparedPart is the part of the limit up to which the smallest tables of a class, taken together, are
// not sampled. Evicting from them gains little, and a flood into another table would empty them
// within seconds, before their keys are even read: sessions in a database of their own, for example.
const sparedPart = 8

const (
	sampleSize     = 128
	samplePerShard = 8
	victimsPart    = 8    // one in so many of a sample is evicted
	maxSampleSteps = 8192 // slots that a sample inspects, once it has a candidate
	reweighEvery   = 256  // samples

	// readBonus (ms) is by how much an element that has been read counts as more recent. It keeps a
	// flood of writes from displacing what is in use.
	readBonus = 60_000
)

// lastUse returns when an element was last written, prolonged or read (ms).
func (e *Entry) lastUse() int64 {
	return max(e.LastAccess(), e.Stamp().UnixMilli(), cache.Stamp{Time: e.ttl().from}.UnixMilli())
}

// heat is the order of eviction. An element is hot while its heat is later than the present.
func (t *Table) heat(e *Entry) int64 {
	last := e.lastUse()
	marked := t.policy == ByStamp && atomic.LoadUint64(&e.accessed)&wasRead != 0
	if marked || last > e.Stamp().UnixMilli() {
		return last + readBonus
	}
	return last
}

// isHot leaves half of the bonus as a margin for writers with clocks that are ahead.
func isHot(heat, now int64) bool { return heat > now+readBonus/2 }

// evictable reports whether a Budget may evict an entry.
func (t *Table) evictable(e *Entry) bool {
	if e.free() || !isLive(e.state) || t.Unwritten(e) {
		return false
	}
	if t.Marked() && e.LentKey() == t.marker {
		return false
	}
	if t.hasCopies.Load() {
		return t.hooks.Pinned == nil || !t.hooks.Pinned(e.Key(), e.attr)
	}
	return t.rule.Load().Takes(IsVolatile(e.attr))
}

// evictableIn returns the number and the weight of a shard's evictable entries.
func (t *Table) evictableIn(s *shard) (n int, bytes int64) {
	switch r := t.rule.Load(); {
	case t.hasCopies.Load(), r.AllKeys:
		return s.elements(), s.tally.live
	case r.Order == eviction.Never:
		return 0, 0
	}
	return s.tally.volatile, s.tally.volatileBytes
}

// A evictionCandidate locates an element without keeping its memory alive. It is stale if the slot has
// another version or heat.
type evictionCandidate struct {
	table *Table
	shard *shard
	slot  uint32
	time  uint64
	heat  int64
	order int64 // victimOrder, or 0 if it has expired
}

// A victimPool has the victims that remain of the last sample of a class, the coldest last.
type victimPool struct {
	victims []evictionCandidate
	at      int64 // when the sample was taken
}

// fill keeps the coldest part of a sample. Only that part is sorted.
func (p *victimPool) fill(sample []evictionCandidate, now int64) {
	wanted := max(len(sample)/victimsPart, 1)
	warmest := nthOrder(sample, wanted)
	sample = slices.DeleteFunc(sample, func(x evictionCandidate) bool { return x.order > warmest })
	slices.SortFunc(sample, func(x, y evictionCandidate) int { return cmp.Compare(x.order, y.order) })
	p.victims, p.at = sample[:min(wanted, len(sample))], now
	slices.Reverse(p.victims)
}

// nthOrder returns the order of the nth coldest of a sample, or the largest int64 if that has fewer.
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

// maxPoolAge (ms) is the age from which a pool is replaced: colder elements may have come.
const maxPoolAge = 1000

// evictOne evicts an element of a class, and returns false if there is none to evict.
func (b *Budget) evictOne(now int64, c evictionClass) bool {
	p := &b.pools[c]
	if now-p.at > maxPoolAge {
		p.victims = p.victims[:0]
	}
	for range sampleSize { // bounded, though readers may outdate one sample after the other
		if len(p.victims) == 0 {
			b.resample(now, c)
		}
		if len(p.victims) == 0 {
			return false
		}
		victim := p.take()
		var gone, evicted bool
		victim.table.Decide(func() { gone, evicted = victim.table.evictCandidate(now, victim) })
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

// A victimSource is a table with the weight of its evictable elements.
type victimSource struct {
	table  *Table
	bytes  int64
	policy eviction.Policy
}

// resample replaces the victims of a class. The orders of two policies cannot be compared, so it takes
// those tables that have the policy of the largest.
func (b *Budget) resample(now int64, c evictionClass) {
	for rest := b.sourcesOf(c); len(rest) > 0 && len(b.pools[c].victims) == 0; {
		policy := rest[len(rest)-1].policy
		b.resampleFrom(now, c, slices.DeleteFunc(slices.Clone(rest), func(s victimSource) bool { return s.policy != policy }))
		rest = slices.DeleteFunc(rest, func(s victimSource) bool { return s.policy == policy })
	}
}

func (b *Budget) resampleFrom(now int64, c evictionClass, sources []victimSource) {
	spared := countSpared(sources, b.limitOf(c))
	b.chooseVictims(now, c, sources[spared:])
	if len(b.pools[c].victims) == 0 && spared > 0 {
		b.chooseVictims(now, c, sources)
	}
	b.samplesTaken++
	if b.samplesTaken%reweighEvery == 0 {
		b.reweigh()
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

// countSpared returns how many of the first sources fit into sparedPart. The largest is never among them.
func countSpared(sources []victimSource, limit int64) (n int) {
	room := limit / sparedPart
	for ; n < len(sources)-1 && sources[n].bytes <= room; n++ {
		room -= sources[n].bytes
	}
	return n
}

// chooseVictims samples each source in proportion to its weight. By their number, many small elements
// would fill the sample, and be evicted in place of a few large ones that are colder.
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
	if len(p.victims) == 0 || !sources[0].policy.IsDefault() {
		return
	}
	// A hot element goes only if the sample has nothing colder, and the sources are large.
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

// candidates appends about n evictable elements. It appends one at least, if there is any.
func (t *Table) candidates(to []evictionCandidate, now int64, n int) []evictionCandidate {
	from, steps := len(to), 0
	perShard := max(samplePerShard, n/len(t.shards))
	first := rand.IntN(len(t.shards))
	for i := range t.shards {
		found := len(to) - from
		if found >= n || (found > 0 && steps > maxSampleSteps) {
			break
		}
		s := &t.shards[(first+i)%len(t.shards)]
		s.mu.RLock()
		steps += t.walkEvictable(s, min(perShard, n-found), func(e *Entry, slot uint32) {
			x := evictionCandidate{table: t, shard: s, slot: slot, time: e.time, heat: t.heat(e)}
			if !e.Expired(t.Horizon(now)) {
				x.order = t.victimOrder(e, now)
			}
			to = append(to, x)
		})
		s.mu.RUnlock()
	}
	return to
}

// walkEvictable calls visit with up to n evictable entries of a locked shard, and returns how many
// slots it has inspected. Neighbouring slots have entries of the same age, so it takes long steps.
func (t *Table) walkEvictable(s *shard, n int, visit func(e *Entry, slot uint32)) (steps int) {
	there, _ := t.evictableIn(s)
	n = min(n, there)
	if n == 0 {
		return 0
	}
	const prime = 2654435761 // larger than any number of slots, so the walk visits each once
	used := uint64(s.used)
	slot, stride := rand.Uint64N(used), prime%used
	s.prefetchSample(slot, stride, n)
	for ; n > 0 && steps < int(used); steps++ {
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

// prefetchSample overlaps the cache misses of the first steps of such a walk: the entries, then their lives.
func (s *shard) prefetchSample(slot, stride uint64, n int) {
	var entries [2 * samplePerShard]*Entry
	n = min(n, len(entries))
	for i := range n {
		slot := uint32((slot + uint64(i)*stride) % uint64(s.used))
		entries[i] = s.at(slot)
		prefetch(uintptr(unsafe.Pointer(entries[i])))
	}
	for _, e := range entries[:n] {
		prefetch(uintptr(unsafe.Pointer(e.head)))
	}
}

// evictCandidate evicts an element, unless it has been used since the sample.
// One that has expired is gone, but not evicted.
func (t *Table) evictCandidate(now int64, x evictionCandidate) (gone, evicted bool) {
	s := x.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	defer t.reportWeight(s)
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
	if t.Role() == Replica {
		return false, false
	}
	if t.hooks.Chosen != nil && e.shared && e.Hidden() == nil {
		t.hooks.Chosen(e.Key(), e.Stamp(), x.heat)
	}
	t.evictForBudget(s, x.slot)
	return true, true
}
