// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"sync/atomic"
	"time"

	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/region"
)

// A outageSource tells whether removals may be missing: *mesh.OutageTracker those of peers,
// *remote.Server those of a remote tier.
type outageSource interface {
	Since() (since time.Time, ok bool)
	Losses() uint64
}

// An outage is what a region does while removals cannot arrive, because the
// link to a peer, or the connection with a remote tier, is down (WhenLinkDown,
// StaleMax). Replicated regions have none, nor have local ones without a remote tier, nor those that
// apply nothing of what peers send.
type outage struct {
	policy         string // serve, bypass, drop
	staleMax       time.Duration
	maxStaleMillis int64           // ms that what memory serves may be old, whatever breaks
	sources        []outageSource  // of the region's endpoints and remote tiers
	seen           []atomic.Uint64 // drop: losses that the region was emptied for

	Bypassed atomic.Uint64
}

// OutageOf returns the outage of a region that is about to be made, nil if it
// has none, and sets for how long it is to keep nothing of what peers answer.
func OutageOf(c *ccf.Region, mode coherence.Mode, s *region.Settings, endpoints []*Peers, servers map[string]*RemoteServer) *outage {
	if mode.Replicated() {
		return nil
	}
	o := &outage{policy: c.WhenLinkDown, staleMax: c.StaleMax}
	silent := time.Duration(0)
	for _, e := range endpoints {
		if e.Net.Config.Receive {
			o.sources = append(o.sources, e.Net.Outages)
			silent = max(silent, e.Net.Config.LinkTimeout)
		}
	}
	for _, name := range c.Auxiliaries {
		if t := servers[name]; t != nil {
			o.sources = append(o.sources, t)
			silent = max(silent, t.Config.LinkTimeout)
		}
	}
	if mode == coherence.Local && len(o.sources) == 0 {
		return nil
	}
	if o.policy == "bypass" {
		o.staleMax = 0
	}
	o.seen = make([]atomic.Uint64, len(o.sources))
	s.Quiet = o.staleMax + silent
	o.maxStaleMillis = s.Quiet.Milliseconds()
	return o
}

// DropLost empties the region if a link was lost since it was asked last. So it is empty
// before it is read, and within a second if it is not read.
func (m *Region) DropLost() {
	o := m.Outage
	if o == nil || o.policy != "drop" {
		return
	}
	for i, d := range o.sources {
		if n := d.Losses(); o.seen[i].Load() != n && o.seen[i].Swap(n) != n {
			m.Gap()
		}
	}
}

// Stale returns how stale at most what an invalidated region serves from memory
// may be, whatever link fails, and as things are.
func (m *Region) Stale() (most, now time.Duration) {
	if m.bypass() {
		return 0, 0
	}
	most = m.Region.Settings().Quiet
	for _, d := range m.Outage.sources {
		if since, ok := d.Since(); ok {
			return most, most - m.Outage.staleMax + min(time.Since(since), m.Outage.staleMax)
		}
	}
	var silent []func() (time.Duration, bool)
	for _, e := range m.Endpoints {
		silent = append(silent, e.Net.Mesh.Silence)
	}
	for _, t := range m.Tiers {
		silent = append(silent, t.s.Silence)
	}
	for _, f := range silent {
		d, ok := f()
		if !ok {
			return most, most
		}
		now = max(now, d)
	}
	return most, min(now, most)
}

// Gap drops everything, because removals may have been missed.
func (m *Region) Gap() int { return m.Region.DropAll(m.Process.Now()) }
