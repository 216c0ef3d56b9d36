// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"

	"lateral/internal/base/cache"
)

// touchesPerIdle is how many times per idle timeout the peers are told about reads of an element in
// constant use. Peers therefore overestimate an element's idle time by at most an eighth of the
// timeout.
const touchesPerIdle = 8

// touchPeriod divides time into periods of an eighth of the entry's idle timeout, and returns the
// number of the period that contains access. Periods count from the entry's write. They are thus
// the same on every node but differ between elements, so that reports for different elements are
// spread out.
func (e *Entry) touchPeriod(access uint64) int64 {
	period := max(e.attr.MaxIdle.Milliseconds()/touchesPerIdle, 1)
	return (int64(access>>tickBits) - e.Stamp().UnixMilli()) / period
}

// RecordAccess records that another node has read its replica of an element at time at. It reports
// whether that is later than the last known access.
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
	for { // retry, because readers may update accessed concurrently
		old := atomic.LoadUint64(&e.accessed)
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, max(accessed|old&frequencyBits, old)|readBits)
		if swapped {
			return accessed > old
		}
	}
}

// Flags in the low bits of Entry.accessed under the ByStamp policy. Writes preserve them.
const (
	wasRead = 1 << iota
	// wasSent is set if the recorded read was reported to the peers when it happened, or came from
	// a peer.
	wasSent
	readBits = wasRead | wasSent
)

// readPeriod is the interval, in ms, at which reads of an element are recorded and reported to
// peers.
const readPeriod = 10_000

// readPeriod divides the time since the entry's write into 10-second periods, and returns the
// number of the period that contains access, a value of Entry.accessed.
func (e *Entry) readPeriod(access uint64) int64 {
	return (int64(access>>tickBits) - e.Stamp().UnixMilli()) / readPeriod
}

// recordRead records a read of a replicated element while the Budget needs read times to choose
// victims. It reports the read to the peers if a report is due.
func (t *Table) recordRead(s *shard, e *Entry, now int64) {
	old := atomic.LoadUint64(&e.accessed)
	bits := uint64(wasRead)
	if t.budget.sendsReads.Load() {
		bits = readBits
	}
	// To limit writes to the entry, record only the first read of each period, unless an idle
	// timeout needs every read.
	accessed := max(uint64(now)<<tickBits, old&^readBits) | bits
	due := old&bits != bits || e.readPeriod(old) != e.readPeriod(accessed)
	idles := e.attr.MaxIdle > 0
	if accessed == old || (!due && !idles) {
		if t.rule.Load().Database {
			t.noteRead(s, e, now)
		}
		return
	}
	swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
	if !swapped || !e.shared || t.hooks.Touched == nil {
		return
	}
	// Peers need to hear of the read either for their choice of victims or to reset the idle
	// timeout.
	forEviction := due && bits == readBits
	if forEviction || (idles && e.touchPeriod(old) != e.touchPeriod(accessed)) {
		t.hooks.Touched(e.CopyOfKey(), now)
	} else if e.readPeriod(old) != e.readPeriod(accessed) && t.rule.Load().Database {
		t.reportIdleTime(s, e)
	}
}

// sendRecentReads reports to the peers all reads that have not been reported yet and are recent
// enough to affect the choice of victims.
func (t *Table) sendRecentReads(now int64) {
	if t.hooks.Touched == nil || t.policy != ByStamp || !t.hadVolatile.Load() {
		return
	}
	t.Walk(func(e *Entry) {
		unsent := atomic.LoadUint64(&e.accessed)&readBits == wasRead
		if unsent && e.shared && e.LastAccess()+readBonus > now {
			t.hooks.Touched(e.CopyOfKey(), e.LastAccess())
		}
	}, func() error { return nil })
}
