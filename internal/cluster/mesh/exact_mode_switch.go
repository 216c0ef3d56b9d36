// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// While a region is being switched to or from Mode=exact, members have it in different modes, and
// only one of the two modes may be served (package node). So a member announces when its Raft group
// for the region is in force, meaning that it serves the region as exact. It does so in its hello,
// or later in a shares frame with the mode "exact".

// Holders summarizes the modes in which other members have a region. It includes members that lost
// their link without a goodbye and may still be running.
type Holders struct {
	Inexact []string // members that have the region in a mode other than exact
	InForce []string // members that serve the region as an exact region

	// Each flag is true if at least one linked member matches.
	Exact   bool // has the region as an exact region
	Copy    bool // has it as an exact region, and is not a witness
	Replica bool // has it as a replicated region, and receives changes
	// Carrying is true if a member has the region as an exact region, but still holds the contents
	// that it had in the previous mode.
	Carrying bool
}

// Holders returns the modes in which the other members have a region.
func (m *Mesh) Holders(region string) (h Holders) {
	peers := m.memberList.All()
	for _, p := range peers {
		one, present := p.holdersOf(region)
		if !present && (len(one.Inexact)+len(one.InForce) == 0 || !m.mayRun(p)) {
			continue
		}
		h.Inexact, h.InForce = append(h.Inexact, one.Inexact...), append(h.InForce, one.InForce...)
		h.Exact, h.Copy = h.Exact || one.Exact, h.Copy || one.Copy
		h.Replica, h.Carrying = h.Replica || one.Replica, h.Carrying || one.Carrying
	}
	slices.Sort(h.Inexact)
	slices.Sort(h.InForce)
	return h
}

// holdersOf returns this one peer's contribution to Holders for a region, and whether the peer is
// linked.
func (p *Member) holdersOf(region string) (h Holders, linked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left {
		return h, false
	}
	mode, exact := p.shares[region], slices.Contains(p.lastHello.Exact, region)
	switch {
	case !exact && mode != "":
		h.Inexact = []string{p.lastHello.Host + "/" + p.lastHello.Service}
	case exact && slices.Contains(p.lastHello.InForce, region):
		h.InForce = []string{p.lastHello.Host + "/" + p.lastHello.Service}
	}
	if p.active == nil {
		return h, false
	}
	witness := p.lastHello.Settings != nil && p.lastHello.Settings.Regions[region].Witness
	h.Exact, h.Copy, h.Carrying = exact, exact && !witness, exact && mode != ""
	h.Replica = !exact && mode.Replicated() && p.lastHello.Receive
	return h, true
}

// mayRun reports whether a peer without a link is still a member, and its process may be alive.
func (m *Mesh) mayRun(p *Member) bool {
	known, ok := m.c.Directory.Peer(p.id)
	if !ok || m.frontier.Ended(p.id) {
		return false
	}
	return !m.dialer.isGoneFromAddrs(&memberTrace{identity: identity{ID: id(p.id)}, addrs: known.Addrs}, "")
}

func (m *Mesh) inForce() []string {
	if m.c.InForce == nil {
		return nil
	}
	return m.c.InForce()
}

// newlyInForce returns a shares frame entry for each region that this node has begun to serve
// through Raft (Mode=exact) since the peer was last told. Such an entry also tells the peer that
// the region's previous mode no longer applies.
func (w *Writer) newlyInForce() (list []regionInfo) {
	l := w.l
	if w.announcedInForce == nil {
		w.announcedInForce = slices.Clone(l.ownHello.InForce)
	}
	for _, name := range l.m.inForce() {
		if !slices.Contains(w.announcedInForce, name) {
			w.announcedInForce = append(w.announcedInForce, name)
			list = append(list, regionInfo{Name: name, Mode: coherence.Exact})
			delete(w.announced, name)
		}
	}
	return list
}

func (p *Member) learnInForceLocked(region string) {
	if slices.Contains(p.lastHello.Exact, region) && !slices.Contains(p.lastHello.InForce, region) && len(region) <= cache.MaxRegion {
		p.lastHello.InForce = append(slices.Clip(p.lastHello.InForce), region)
		delete(p.shares, region)
	}
}
