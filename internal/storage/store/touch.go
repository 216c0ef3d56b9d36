// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"

	"lateral/cache"
)

// touchesPerIdle is how often per idle time peers are sent an access to an element in constant use.
// They overestimate its idleness by an eighth at most.
const touchesPerIdle = 8

// touchPeriod numbers the eighths of an entry's idle time, and returns that of an access. They count
// from its write: alike on every node, and differently for each element, so that accesses to all of
// them are not sent at once.
func (e *Entry) touchPeriod(access uint64) int64 {
	period := max(e.attr.MaxIdle.Milliseconds()/touchesPerIdle, 1)
	return (int64(access>>tickBits) - e.Stamp().UnixMilli()) / period
}

// RecordAccess records a read of a shared element that happened elsewhere, and reports whether it is later
// than the known one.
func (t *Table) RecordAccess(now int64, key string, at int64) (later bool) {
	hash := t.Hash(key)
	s := t.shard(hash)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live || !e.shared {
		return false
	}
	accessed := uint64(max(min(at, now), 0)) << tickBits
	for { // readers may write it at the same time
		old := atomic.LoadUint64(&e.accessed)
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, max(accessed|old&frequencyBits, old)|readBits)
		if swapped {
			return accessed > old
		}
	}
}

// Bits of Entry.accessed with the policy ByStamp. They outlast writes.
const (
	wasRead  = 1 << iota
	wasSent  // the recorded read was sent to the peers as it happened, or came from one
	readBits = wasRead | wasSent
)

// readPeriod (ms) is how often the reads of an element are recorded, and sent to peers.
const readPeriod = 10_000

// readPeriod numbers the periods as touchPeriod does.
func (e *Entry) readPeriod(access uint64) int64 {
	return (int64(access>>tickBits) - e.Stamp().UnixMilli()) / readPeriod
}

// recordRead is Table.touch for a replicated element while a Budget records reads.
func (t *Table) recordRead(e *Entry, now int64) {
	old := atomic.LoadUint64(&e.accessed)
	bits := uint64(wasRead)
	if t.budget.sendsReads.Load() {
		bits = readBits
	}
	accessed := max(uint64(now)<<tickBits, old&^readBits) | bits
	due := old&bits != bits || e.readPeriod(old) != e.readPeriod(accessed)
	idles := e.attr.MaxIdle > 0
	if accessed == old || (!due && !idles) {
		if t.rule.Load().Database {
			e.noteRead(now)
		}
		return
	}
	swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
	if !swapped || !e.shared || t.hooks.Touched == nil {
		return
	}
	forEviction := due && bits == readBits
	if forEviction || (idles && e.touchPeriod(old) != e.touchPeriod(accessed)) {
		t.hooks.Touched(e.CopyOfKey(), now)
	}
}

// sendRecentReads sends the peers the reads that still count for the choice of victims, and that they lack.
func (t *Table) sendRecentReads(now int64) {
	if t.hooks.Touched == nil || t.policy != ByStamp || !t.hadVolatile.Load() {
		return
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		for slot := range s.used {
			e := s.at(slot)
			unsent := atomic.LoadUint64(&e.accessed)&readBits == wasRead
			if unsent && e.shared && e.LastAccess()+readBonus > now {
				t.hooks.Touched(e.CopyOfKey(), e.LastAccess())
			}
		}
		s.mu.RUnlock()
	}
}
