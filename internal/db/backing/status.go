// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote"
)

type tierCounters struct {
	hits, misses, expired, written, removed, failures atomic.Uint64
}

func (c *tierCounters) noteRead(state cache.KnownState) {
	if state == cache.KnownExpired {
		c.expired.Add(1)
	}
	if state == cache.KnownLive {
		c.hits.Add(1)
	} else {
		c.misses.Add(1)
	}
}

func (c *tierCounters) noteWritten(e *cache.Element) {
	if e.State == cache.Live {
		c.written.Add(1)
	} else {
		c.removed.Add(1)
	}
}

// Status describes the tier, without its name and stage.
func (d *Database) Status() cache.RemoteStatus {
	st, c, w := d.tier.Client().Status(), &d.counts, d.tier.currentWriter()
	st.Hits, st.Misses, st.Expired = c.hits.Load(), c.misses.Load(), c.expired.Load()
	st.Written, st.Removed, st.Failures = c.written.Load(), c.removed.Load(), c.failures.Load()
	if w == nil {
		return st
	}
	noteRefusal := func(f masters.Failure) {
		lasts := f.Exceeds(w.Timeout) || masters.IsFull(f.Err)
		if lasts && st.Refuses == "" && st.Works {
			st.Refuses, st.Cause = f.Err.Error(), remote.CauseOf(f.Err.Error())
		}
	}
	now := time.Now()
	w.each(d, func(c *keyChange) {
		if c.isStored() {
			return
		}
		st.Queued, st.Lag = st.Queued+1, max(st.Lag, now.Sub(c.first.round.began))
		noteRefusal(masters.Failure{Since: c.first.round.began, Err: c.err})
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.lanes {
		noteRefusal(l.failure)
		if l.full {
			noteRefusal(masters.Failure{Err: fmt.Errorf("%s: %w", l.addr, masters.ErrFull)})
		}
		if l.replicas.lacksReplica(now) {
			st.LacksReplica = append(st.LacksReplica, l.addr)
		}
		st.Denied = append(st.Denied, l.denied...)
		if l.evicts != nil {
			st.Evicts = max(st.Evicts, l.evicts.Error())
		}
	}
	slices.Sort(st.LacksReplica)
	slices.Sort(st.Denied)
	st.Denied = slices.Compact(st.Denied)
	return st
}

// Compared returns how many keys of memory the primary has compared with Valkey so far.
func (d *Database) Compared() int { return int(d.comparedKeys.Load()) }
