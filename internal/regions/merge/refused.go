// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// Refusals are the last changes that a region did not take, for people who ask
// why; by hash of the key, so that noting one costs no memory.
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

// maxDateMillis (ms) ends what has a date of four digits.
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

// Last returns the newest that is remembered of a key, nil if none is.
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

// Why a peer's change is not taken.
const (
	reasonSkewed         = "its clock is further ahead than MaxAhead: following it would make its writes win for as long"
	reasonOlder          = "a newer version is stored here"
	reasonRangeTombstone = "a newer removal of many means it"
	reasonResurrects     = "it was removed here, and its tombstone was dropped over the limit while a member was unreachable"
)

// Add counts a peer's change that was not taken, and notes why. has is the version that the key has, and
// followed the result of Observe.
func (f *Refusals) Add(c *cache.Command, w *store.Write, has cache.Stamp, followed bool) {
	f.stale.Add(1)
	why := reasonRangeTombstone
	switch {
	case !followed:
		f.skewed.Add(1)
		why = reasonSkewed
	case c.Stamp == has:
		return // it came twice
	case c.Stamp.Compare(has) < 0:
		why = reasonOlder
	}
	f.note(w.Now, w.Hash, c.Stamp, why)
}

// Counts returns the number of all refusals, and of those for a clock that is too far ahead.
func (f *Refusals) Counts() (stale, skewed uint64) { return f.stale.Load(), f.skewed.Load() }

// refuse is Refusals.Add with the reason that only a layer has.
func (l *Layer) refuse(c *cache.Command, w *store.Write, has cache.Stamp, followed bool) {
	if followed && has.IsZero() && c.Stamp.Time <= l.evictedRemoval.Load() {
		l.refusals.stale.Add(1)
		l.refusals.note(w.Now, w.Hash, c.Stamp, reasonResurrects)
		return
	}
	l.refusals.Add(c, w, has, followed)
}
