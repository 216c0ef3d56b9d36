// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/cache"
	"lateral/internal/base/coherence"
)

// While a region is changed to or from Mode=exact, some members have it in each mode, and only one
// of the two may be served (package node). A member of the exact group therefore says when it has
// put its group in force: in its hello, or later in a shares frame, with the mode "exact".

// modesVersion is the first version that says so. Earlier ones serve their exact regions at once.
const modesVersion = 8

// Holders are the other members that have a region. They include those that lost their link
// without a goodbye and may still be running.
type Holders struct {
	Inexact []string // the names of those that have it in another mode than exact
	InForce []string // the names of those that serve it as an exact region

	// Of linked members only:
	Exact    bool // one has it as an exact region
	Copy     bool // one has it as an exact region, and is no witness
	Replica  bool // one has it as a replicated region, and receives
	Carrying bool // one has it as an exact region, but still holds its contents from another mode
}

// Holders returns what the other members do with a region.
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

// holdersOf returns Holders of one peer, and whether it is linked.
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
	case exact && (p.lastHello.Version < modesVersion || slices.Contains(p.lastHello.InForce, region)):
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

// newlyInForce returns the entries of a shares frame for the exact regions that were put in force
// since the peer was last told. They also withdraw the replica of the same name.
func (w *Writer) newlyInForce() (list []regionInfo) {
	l := w.l
	if l.peerHello.Version < modesVersion {
		return nil
	}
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
