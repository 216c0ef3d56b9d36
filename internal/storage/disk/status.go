// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"math"

	"lateral/internal/base/cache"
)

// Status returns what is on disk, and the counters since the start.
func (d *Disk) Status() cache.DiskStatus {
	d.files.RLock()
	defer d.files.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	c := &d.count
	st := cache.DiskStatus{Path: d.c.Dir, Works: d.store != nil, Why: d.downReason, Fault: d.fault.text, Cause: d.fault.cause, MaxElements: d.c.MaxElements, MaxBytes: d.c.MaxBytes,
		Queued: d.queue.size(), Hits: c.hits, Misses: c.misses, Expired: c.expired, Written: c.written, Removed: c.removed, Evicted: c.evicted,
		Lost: c.lost, Wiped: c.wiped, Harmed: c.corrupt, Packed: c.compactions, Failures: c.failures, Unproven: c.unproven}
	if why := d.stalledLocked(); why != "" {
		st.Works, st.Why = false, why
	}
	if d.writing != nil {
		st.Queued += d.writing.size()
	}
	if d.store != nil {
		st.Elements, st.Tombstones, st.Bytes, st.FileBytes = d.seen.live, d.seen.dead, int64(d.seen.bytes), d.store.size()
	}
	return st
}

// A PreviousRun describes the previous run, as reported by Restore. Its fields are in the units of
// Stamp.Time.
type PreviousRun struct {
	// Latest is the time of the newest element or tombstone on disk, or 0 if there is none.
	Latest uint64
	// Until is the time up to which the previous run knew of every removal. It is 0 if that is
	// unknown, for example because that run's clock was ahead of the current clock.
	Until uint64
	// Forgot is the time of the newest removal whose tombstone Restore did not deliver, for example
	// because it is no longer on disk.
	Forgot uint64
}

// Restore passes the trusted contents from the previous run to visit. It passes the range
// tombstones first, and then the n newest elements (all if n < 0), oldest first. If there are fewer
// than n elements, the newest tombstones make up the difference. Restore must be called before Run.
func (d *Disk) Restore(n int, visit func(e cache.Element)) (l PreviousRun) {
	s := d.currentStore()
	if s == nil {
		return l
	}
	l.Forgot = s.forgot
	if s.live+s.dead == 0 {
		// the file has at most range tombstones, and they are not restored either
		l.Forgot = max(l.Forgot, s.latest)
		return l
	}
	l.Latest, l.Until = s.latest, cache.StampAt(d.until, 0).Time
	if d.until > 0 {
		l.Until = max(l.Until, s.latest)
	}
	now := d.c.Now().UnixMilli()
	d.mu.Lock()
	for k, stamp := range d.floors {
		visit(cache.Element{Key: cache.FloorKey(k.op, k.name), Stamp: stamp, State: cache.Floor})
	}
	d.mu.Unlock()
	if n < 0 {
		n = math.MaxInt
	}
	missed, err := s.newest(n, func(e *cache.Element) {
		d.mu.Lock()
		skip := d.isExpired(e, now) || d.coveredLocked(e)
		d.mu.Unlock()
		if !skip {
			visit(*e)
		}
	})
	if err != nil {
		d.dropCorruptStore(s, err)
	}
	l.Forgot = max(l.Forgot, missed)
	return l
}
