// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync"
	"time"

	"lateral/cache"
)

// refusals are the last changes that a region did not take, for people who ask
// why; by hash of the key, so that noting one costs no memory.
type refusals struct {
	mu   sync.Mutex
	next int
	ring [256]refusal
}

type refusal struct {
	hash uint64
	at   int64
	s    cache.Stamp
	why  string
}

// lastYear (ms) ends what has a date of four digits.
const lastYear = 253_402_300_799_999

func (f *refusals) note(now int64, hash uint64, s cache.Stamp, why string) {
	if s.UnixMilli() > lastYear {
		s = cache.Stamp{}
	}
	f.mu.Lock()
	f.ring[f.next%len(f.ring)] = refusal{hash, now, s, why}
	f.next++
	f.mu.Unlock()
}

// last returns the newest that is remembered of a key, nil if none is.
func (f *refusals) last(hash uint64) *cache.Refused {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range len(f.ring) {
		if x := f.ring[(f.next+2*len(f.ring)-1-i)%len(f.ring)]; x.hash == hash && x.why != "" {
			return &cache.Refused{Stamp: x.s, At: time.UnixMilli(x.at).UTC(), Why: x.why}
		}
	}
	return nil
}

// Why a peer's change is not taken.
const (
	whySkewed         = "its clock is further ahead than MaxAhead: following it would make its writes win for as long"
	whyOlder          = "a newer version is stored here"
	whyRangeTombstone = "a newer removal of many means it"
	whyResurrects     = "it was removed here, and its tombstone was dropped over the limit while a member was unreachable"
)

// recordRefusal notes why a peer's change was not taken, if it was worth a word.
func (r *Region) recordRefusal(now int64, c *cache.Command, has cache.Stamp, followed bool) {
	why := whyRangeTombstone
	switch {
	case !followed:
		why = whySkewed
	case c.Stamp == has:
		return // it came twice
	case c.Stamp.Compare(has) < 0:
		why = whyOlder
	case has.IsZero() && c.Stamp.Time <= r.evictedRemoval.Load():
		why = whyResurrects
	}
	r.refusals.note(now, hashOf(c.Key, r.seed), c.Stamp, why)
}
