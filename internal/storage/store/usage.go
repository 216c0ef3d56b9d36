// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/eviction"
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// While the eviction rule tracks uses, Entry.accessed holds the time of the last use and a
// logarithmic frequency counter like Redis's. Each replica counts its own reads and all writes. It
// reports a read to the other replicas if the read raised the counter or is the first in its
// reporting period. The receiver keeps the larger counter, so the next report makes up for a lost
// one.
const (
	frequencyShift = 2 // the counter is stored above readBits
	maxFrequency   = 255
	frequencyBits  = maxFrequency << frequencyShift
	// newFrequency is the count of a new key. Counters are stored XORed with it, so that an entry
	// whose bits are zero has this count.
	newFrequency = 5
)

// frequency returns the counter stored in accessed, minus one for each decay period since the last
// use.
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

// count returns the counter after one more use. As in Redis, the higher the counter is, the less
// likely a use is to increment it.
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
		// start one below a new key's count, since the write that recreates the key adds one
		e.accessed = withUsage(0, at, newFrequency-1)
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
	// Report the read if the peers need it to reset the idle timeout.
	if e.attr.MaxIdle > 0 && e.touchPeriod(old) != e.touchPeriod(next) {
		t.hooks.Touched(e.CopyOfKey(), now)
	}
	// Report the use for eviction if it raised the counter, or is the first of its period.
	written := e.Stamp().UnixMilli()
	period := t.reportPeriod(now - written)
	if raised || old&wasSent == 0 || (last-written)>>period != (now-written)>>period {
		t.reportUse(s, e.LentKey(), frequency, true)
	}
}

// reportPeriod returns the base-2 logarithm of the interval, in ms, at which reads of a value of
// the given age are reported. The interval grows with the age, so that it stays short compared with
// how long the cache keeps the key.
func (t *Table) reportPeriod(age int64) int {
	const shortest, whileEvicting, longest = 3, 9, 13
	period := max(bits.Len64(uint64(max(age, 0))/16), shortest)
	bounded := t.rule.Load().Limit > 0 || t.maxBytes > 0 || t.maxObjects >= 0
	if bounded || t.budget.sendsReads.Load() {
		return min(period, whileEvicting)
	}
	return min(period, longest)
}

// noteRead records a read of a database's key for OBJECT IDLETIME, when no eviction policy needs it.
// It updates the entry at most twice per second.
func (t *Table) noteRead(s *shard, e *Entry, now int64) {
	old := atomic.LoadUint64(&e.accessed)
	if now < int64(old>>tickBits)+500 {
		return
	}
	accessed := uint64(now)<<tickBits | old&readBits
	swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
	if swapped && e.readPeriod(old) != e.readPeriod(accessed) {
		t.reportIdleTime(s, e)
	}
}

// reportIdleTime tells the other replicas, without hurry, that an element is in use. It is called for
// the first read of each readPeriod, which bounds the error of their OBJECT IDLETIME.
func (t *Table) reportIdleTime(s *shard, e *Entry) {
	if e.shared && t.hooks.Touched != nil {
		t.reportUse(s, e.LentKey(), newFrequency, false)
	}
}

// useReports buffers a shard's unsent reports of reads. Each report is a key encoded by
// valuecodec.AppendText, followed by one byte with the frequency counter.
type useReports struct {
	mu      sync.Mutex
	encoded []byte
}

const (
	// maxUseReports is the buffer size, in bytes, at which a shard drops further reports.
	maxUseReports = 32 << 10
	// urgentUseReports is the buffer size at which reports are sent at once, so that none is dropped.
	urgentUseReports = maxUseReports / 16
)

// reportUse buffers the report of a read. An urgent report is needed for eviction.
func (t *Table) reportUse(s *shard, key string, frequency uint8, urgent bool) {
	q := &s.reports
	q.mu.Lock()
	defer q.mu.Unlock()
	before := len(q.encoded)
	if before >= maxUseReports {
		return
	}
	q.encoded = append(valuecodec.AppendText(q.encoded, key), frequency)
	isFirst, isFilling := before == 0, before < urgentUseReports && len(q.encoded) >= urgentUseReports
	if isFirst {
		t.hasReports.Store(true)
	}
	switch {
	case isFilling, isFirst && urgent:
		sleep.Wake(t.budget.reported)
	case isFirst:
		sleep.Wake(t.budget.reportedLazily)
	}
}

// Reported returns two channels that receive a value when a table may have reports for TakeUses. The
// reports that lazy announces may wait for a fraction of a second.
func (b *Budget) Reported() (urgent, lazy <-chan struct{}) { return b.reported, b.reportedLazily }

// TakeUses appends the buffered reports of reads to dst, for sending to the other replicas, and
// clears the buffers.
func (t *Table) TakeUses(dst []byte) []byte {
	has := t.hasReports.Swap(false)
	if !has {
		return dst
	}
	for i := range t.shards {
		q := &t.shards[i].reports
		q.mu.Lock()
		dst = append(dst, q.encoded...)
		q.encoded = q.encoded[:0]
		if cap(q.encoded) > maxUseReports/8 {
			q.encoded = nil
		}
		q.mu.Unlock()
	}
	return dst
}

// MergeUse records a read that another replica has reported.
func (t *Table) MergeUse(now int64, key string, frequency uint8) {
	r := t.rule.Load()
	t.withLive(key, func(e *Entry) {
		old := atomic.LoadUint64(&e.accessed)
		// A lower counter comes from a replica that has missed other uses, such as a light host that
		// has just fetched the key. Its read must still count here.
		if frequency < r.frequency(old, now) {
			frequency, _ = r.count(old, now)
		}
		next := withUsage(old, max(now, int64(old>>tickBits)), frequency)
		atomic.StoreUint64(&e.accessed, next|readBits)
	})
}

// Usage returns when an element was last used, and its frequency counter. The call does not count
// as a use. The table does not know the reads from before its process started, so, as in Redis, a restart
// counts as a use of every element.
func (t *Table) Usage(now int64, key string) (last int64, frequency uint8) {
	frequency = newFrequency
	t.withLive(key, func(e *Entry) {
		last, frequency = max(e.lastUse(), t.usesKnownSince.Load()), t.rule.Load().frequency(atomic.LoadUint64(&e.accessed), now)
	})
	return last, frequency
}

// Glance returns a live element and counts a hit, without recording a use for eviction. A value of
// form cache.FormBytes is left out of the result, unless withValue is set. ok is false if the element
// has expired fields, or has an idle timeout that the read would have to reset.
func (t *Table) Glance(now int64, key string, withValue bool) (head cache.Element, ok bool) {
	t.withLive(key, func(e *Entry) {
		ok = e.liveAt(now) && !e.FieldsDue(now) && e.attr.MaxIdle <= 0
		switch {
		case !ok:
		case e.form == cache.FormBytes && !withValue:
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
