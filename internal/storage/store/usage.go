// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/eviction"
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// While a rule tracks uses, Entry.accessed has the time of the last one, and Redis's logarithmic counter. Each copy
// counts its own reads and all writes, and reports a read if it has raised the counter or is the first of its period.
// The receiver takes the larger counter, so a lost report is made up for by the next.
const (
	frequencyShift = 2 // above readBits
	maxFrequency   = 255
	frequencyBits  = maxFrequency << frequencyShift
	newFrequency   = 5 // the bits are stored XOR this, so that an entry without a count has it
)

// frequency returns the counter, less one for each period of decay since the last use.
func (r *activeRule) frequency(accessed uint64, now int64) uint8 {
	const minute = 60_000
	count := int64(accessed&frequencyBits>>frequencyShift) ^ newFrequency
	if idle := now/minute - int64(accessed>>tickBits)/minute; idle > 0 && r.DecayMinutes > 0 {
		count -= idle / r.DecayMinutes
	}
	return uint8(max(count, 0))
}

func withUsage(accessed uint64, at int64, frequency uint8) uint64 {
	return uint64(at)<<tickBits | uint64(frequency^newFrequency)<<frequencyShift | accessed&readBits
}

// count returns the counter after one more use.
func (r *activeRule) count(accessed uint64, now int64) (frequency uint8, raised bool) {
	if r.Order != eviction.LFU {
		return newFrequency, false
	}
	frequency = r.frequency(accessed, now)
	odds := max(int64(frequency)-newFrequency, 0)*r.LogFactor + 1
	if frequency == maxFrequency || rand.Int64N(odds) != 0 {
		return frequency, false
	}
	return frequency + 1, true
}

func (r *activeRule) trackWrite(e *Entry, at int64) {
	switch {
	case !isLive(e.state):
		e.accessed = withUsage(0, at, newFrequency-1) // the write that revives the key adds one
	case e.LastAccess() == 0:
		e.accessed = withUsage(0, at, newFrequency)
	default:
		frequency, _ := r.count(e.accessed, at)
		e.accessed = withUsage(e.accessed, at, frequency)
	}
}

func (t *Table) trackRead(s *shard, e *Entry, now int64) {
	r, old := t.rule.Load(), atomic.LoadUint64(&e.accessed)
	if now == 0 {
		now = t.budget.now()
	}
	last := int64(old >> tickBits)
	now = max(now, last)
	frequency, raised := r.count(old, now)
	next := withUsage(old, now, frequency) | readBits
	if next == old {
		return
	}
	swapped := atomic.CompareAndSwapUint64(&e.accessed, old, next)
	if !swapped || !e.shared || t.hooks.Touched == nil {
		return
	}
	if e.attr.MaxIdle > 0 && e.touchPeriod(old) != e.touchPeriod(next) {
		t.hooks.Touched(e.CopyOfKey(), now)
	}
	written := e.Stamp().UnixMilli()
	period := t.reportPeriod(now - written)
	if raised || old&wasSent == 0 || (last-written)>>period != (now-written)>>period {
		t.reportUse(s, e.LentKey(), frequency)
	}
}

// reportPeriod returns the logarithm of a period in ms. It grows with the age of a value, so that it is
// short beside the time for which the cache keeps a key.
func (t *Table) reportPeriod(age int64) int {
	const shortest, whileEvicting, longest = 3, 9, 13
	period := max(bits.Len64(uint64(max(age, 0))/16), shortest)
	bounded := t.rule.Load().Limit > 0 || t.maxBytes > 0 || t.maxObjects >= 0
	if bounded || t.budget.sendsReads.Load() {
		return min(period, whileEvicting)
	}
	return min(period, longest)
}

// noteRead records the second of a read that no policy depends on, for OBJECT IDLETIME.
func (e *Entry) noteRead(now int64) {
	if old := atomic.LoadUint64(&e.accessed); now >= int64(old>>tickBits)+500 {
		atomic.CompareAndSwapUint64(&e.accessed, old, uint64(now)<<tickBits|old&readBits)
	}
}

// useReports are those of a shard that have not been sent: a text with the key, and a byte with the counter.
type useReports struct {
	mu      sync.Mutex
	encoded []byte
}

// maxUseReports is the size from which further ones are dropped.
const maxUseReports = 32 << 10

func (t *Table) reportUse(s *shard, key string, frequency uint8) {
	q := &s.reports
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.encoded) == 0 {
		t.hasReports.Store(true)
		select {
		case t.budget.reported <- struct{}{}:
		default:
		}
	}
	if len(q.encoded) < maxUseReports {
		q.encoded = append(valuecodec.AppendText(q.encoded, key), frequency)
	}
}

// Reported receives when a table may have something for TakeUses.
func (b *Budget) Reported() <-chan struct{} { return b.reported }

// TakeUses appends the reads that the other copies lack.
func (t *Table) TakeUses(to []byte) []byte {
	has := t.hasReports.Swap(false)
	if !has {
		return to
	}
	for i := range t.shards {
		q := &t.shards[i].reports
		q.mu.Lock()
		to = append(to, q.encoded...)
		q.encoded = q.encoded[:0]
		if cap(q.encoded) > maxUseReports/8 {
			q.encoded = nil
		}
		q.mu.Unlock()
	}
	return to
}

// MergeUse records a read on another copy.
func (t *Table) MergeUse(now int64, key string, frequency uint8) {
	r := t.rule.Load()
	t.withLive(key, func(e *Entry) {
		old := atomic.LoadUint64(&e.accessed)
		next := withUsage(old, max(now, int64(old>>tickBits)), max(frequency, r.frequency(old, now)))
		atomic.StoreUint64(&e.accessed, next|readBits)
	})
}

// Usage returns when an element was last used, and its counter. It is no use itself.
func (t *Table) Usage(now int64, key string) (last int64, frequency uint8) {
	frequency = newFrequency
	t.withLive(key, func(e *Entry) {
		last, frequency = e.lastUse(), t.rule.Load().frequency(atomic.LoadUint64(&e.accessed), now)
	})
	return last, frequency
}

// Glance is Head for a value of any form. It is no use, unless that prolongs the element.
func (t *Table) Glance(now int64, key string) (head cache.Element, ok bool) {
	t.withLive(key, func(e *Entry) {
		ok = e.liveAt(now) && !e.FieldsDue(now) && e.attr.MaxIdle <= 0
		switch {
		case !ok:
		case e.form == cache.FormBytes:
			head = cache.Element{Key: e.Key(), Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess(), State: cache.Live}
		default:
			e.load(&head)
		}
	})
	if ok {
		t.sampler.Note(key)
		t.shard(t.Hash(key)).hits.Add(1)
	}
	return head, ok
}

func (t *Table) withLive(key string, f func(*Entry)) {
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	defer t.runlock(s)
	if e, _ := s.find(key, uint32(hash)); e != nil && isLive(e.state) {
		f(e)
	}
}
