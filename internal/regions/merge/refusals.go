// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Refusals counts the changes that a region has rejected, and remembers the latest ones for
// diagnostics. It stores only the hash of each key, so recording a refusal does not allocate.
type Refusals struct {
	stale, skewed atomic.Uint64

	mu   sync.Mutex
	next int
	ring [256]refusal
}

type refusal struct {
	hash   uint64
	at     int64
	stamp  cache.Stamp
	reason string
}

// maxDateMillis is the end of the year 9999 (Unix ms), the latest time that formats with a
// four-digit year.
const maxDateMillis = 253_402_300_799_999

func (f *Refusals) note(now int64, hash uint64, s cache.Stamp, why string) {
	if s.UnixMilli() > maxDateMillis {
		s = cache.Stamp{}
	}
	f.mu.Lock()
	f.ring[f.next%len(f.ring)] = refusal{hash, now, s, why}
	f.next++
	f.mu.Unlock()
}

// Last returns the most recent refusal remembered for a key's hash, or nil.
func (f *Refusals) Last(hash uint64) *cache.Refused {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range len(f.ring) {
		if x := f.ring[(f.next+2*len(f.ring)-1-i)%len(f.ring)]; x.hash == hash && x.reason != "" {
			return &cache.Refused{Stamp: x.stamp, At: time.UnixMilli(x.at).UTC(), Why: x.reason}
		}
	}
	return nil
}

// The reasons for rejecting a peer's change.
const (
	reasonSkewed         = "its clock is ahead by more than MaxAhead: accepting the change would let its writes win for that long"
	reasonOlder          = "a newer version is stored here"
	reasonRangeTombstone = "a newer bulk removal covers the key"
	reasonResurrects     = "it was removed here, and its tombstone was dropped over the limit while a member was unreachable"
)

// Add counts a rejected change from a peer and records the reason. stored is the stamp of the key's
// stored version. followed is false if the change's stamp was too far in the future (see Observe).
func (f *Refusals) Add(c *cache.Command, w *store.Write, stored cache.Stamp, followed bool) {
	f.stale.Add(1)
	why := reasonRangeTombstone
	switch {
	case !followed:
		f.skewed.Add(1)
		why = reasonSkewed
	case c.Stamp == stored:
		return // A duplicate is not worth recording.
	case c.Stamp.Compare(stored) < 0:
		why = reasonOlder
	}
	f.note(w.Now, w.Hash, c.Stamp, why)
}

// Counts returns the total number of refusals, and how many of them were caused by a clock that is
// too far ahead.
func (f *Refusals) Counts() (stale, skewed uint64) { return f.stale.Load(), f.skewed.Load() }

// refuse records a rejected change in l.refusals. It also recognizes a key whose tombstone was
// evicted, which Refusals.Add cannot.
func (l *Layer) refuse(c *cache.Command, w *store.Write, stored cache.Stamp, followed bool) {
	if followed && stored.IsZero() && c.Stamp.Time <= l.evictedRemoval.Load() {
		l.refusals.stale.Add(1)
		l.refusals.note(w.Now, w.Hash, c.Stamp, reasonResurrects)
		return
	}
	l.refusals.Add(c, w, stored, followed)
}
