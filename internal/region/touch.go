// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/mutant"
)

// touchesPerIdle is how often per idle time peers are sent an access to an element in constant use.
// They overestimate its idleness by an eighth at most.
const touchesPerIdle = 8

// touchPeriod numbers the eighths of an entry's idle time, and returns that of an access. They count
// from its write: alike on every node, and differently for each element, so that accesses to all of
// them are not sent at once.
func (e *entry) touchPeriod(access uint64) int64 {
	period := max(e.attr.MaxIdle.Milliseconds()/touchesPerIdle, 1)
	return (int64(access>>tickBits) - e.stamp().UnixMilli()) / period
}

// forwardTouches makes memory send accesses to the peers that replicate the region.
func (r *Region) forwardTouches() {
	if !r.mode.Replicated() {
		return
	}
	var peers []cache.Toucher
	for _, b := range r.settings.Auxiliaries {
		to, can := b.Aux.(cache.Toucher)
		if can && Fanout(cache.Application, b.Kind, cache.Put, r.attr, b.Gates) == TheValue {
			peers = append(peers, to)
		}
	}
	if len(peers) == 0 {
		return
	}
	r.mem.onTouch = func(key string, at int64) {
		r.journalTouch(key, at)
		for _, to := range peers {
			to.Touch(r.settings.Name, key, at)
		}
	}
}

// Touched merges a peer's access, and reports whether it is later than the known one. It can
// prolong an element that is idle here, but affects no removal, local value or absolute lifetime.
func (r *Region) Touched(now int64, key string, at int64) bool {
	later := r.mode.Replicated() && r.touch(now, key, at)
	if later {
		r.journalTouch(key, at)
	}
	return later
}

func (r *Region) touch(now int64, key string, at int64) (later bool) {
	hash := hashOf(key, r.seed)
	s := r.mem.shard(hash)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live || !e.shared {
		return false
	}
	accessed := uint64(max(min(at, now), 0)) << tickBits
	for { // readers may write it at the same time
		old := atomic.LoadUint64(&e.accessed)
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, max(accessed, old)|readBits)
		if swapped {
			return accessed > old
		}
	}
}

// Bits of entry.accessed with the policy byStamp. They outlast writes.
const (
	wasRead  = 1 << iota
	wasSent  // the recorded read was sent to the peers as it happened, or came from one
	readBits = wasRead | wasSent
)

// readPeriod (ms) is how often the reads of an element are recorded, and sent to peers.
const readPeriod = 10_000

// readPeriod numbers the periods as touchPeriod does.
func (e *entry) readPeriod(access uint64) int64 {
	return (int64(access>>tickBits) - e.stamp().UnixMilli()) / readPeriod
}

// recordRead is table.touch for a replicated element while a Budget records reads.
func (t *table) recordRead(e *entry, now int64) {
	old := atomic.LoadUint64(&e.accessed)
	bits := uint64(wasRead)
	if t.budget.sendsReads.Load() {
		bits = readBits
	}
	accessed := max(uint64(now)<<tickBits, old&^readBits) | bits
	due := old&bits != bits || e.readPeriod(old) != e.readPeriod(accessed)
	idles := e.attr.MaxIdle > 0
	if accessed == old || (!due && !idles) {
		return
	}
	swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
	if !swapped || !e.shared || t.onTouch == nil || mutant.Off(mutant.ReadsReachEvictingPeer) {
		return
	}
	forEviction := due && bits == readBits
	if forEviction || (idles && e.touchPeriod(old) != e.touchPeriod(accessed)) {
		t.onTouch(e.key(), now)
	}
}

// sendRecentReads sends the peers the reads that still count for the choice of victims, and that they lack.
func (t *table) sendRecentReads(now int64) {
	if t.onTouch == nil || t.policy != byStamp || !t.hadVolatile.Load() {
		return
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		for slot := range s.used {
			e := s.at(slot)
			unsent := atomic.LoadUint64(&e.accessed)&readBits == wasRead
			if unsent && e.shared && e.lastAccess()+readBonus > now {
				t.onTouch(e.key(), e.lastAccess())
			}
		}
		s.mu.RUnlock()
	}
}
