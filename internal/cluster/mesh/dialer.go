// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"slices"
	"sync"

	"lateral/cache"
)

// A Dialer decides when to dial each peer (pursue.go, pace.go), and remembers how each dial has ended.
type Dialer struct {
	c            *Config
	memberList   *MemberList
	m            *Mesh
	hints        chan string   // see Hint
	redialFast   bool          // clients may wait for any peer, so all count as missed; set before Run
	dialSlots    chan struct{} // see turn
	restartLoops chan struct{} // pursuits are to start over

	mu        sync.Mutex // guards what follows; taken before Roster.mu
	dialLoops map[string]context.CancelFunc
	failures  map[string]string     // pursuit → reason why the last dial failed
	warned    map[string][]string   // pursuit → the failures that were logged since its last link
	results   map[string]dialResult // address → result of the last dial
}

// linkUp drops the reason why a member had no link.
func (d *Dialer) linkUp(id cache.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.failures, id.String())
	delete(d.warned, id.String())
}

// linkDown records why the link of a pursued member has ended.
func (d *Dialer) linkDown(id cache.NodeID, why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dialLoops[id.String()] != nil && why != nil {
		d.failures[id.String()] = why.Error()
	}
}

// stopDialLoops is called at a rejoin.
func (d *Dialer) stopDialLoops() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, cancel := range d.dialLoops {
		cancel()
	}
	clear(d.dialLoops)
	clear(d.failures)
	clear(d.warned)
}

func (d *Dialer) clearResults() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.results)
}

// Failures returns for each peer without a link why there is none.
func (d *Dialer) Failures() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := map[string]string{}
	for k, why := range d.failures {
		if why != "" {
			out[k] = why
		}
	}
	return out
}

// RefusesDials reports whether a member's process has ended, or does not listen yet.
func (d *Dialer) RefusesDials(p Peer) bool {
	return len(p.Addrs) > 0 && d.dialledSinceLink(p) && d.isGoneFromAddrs(&memberTrace{identity: identity{ID: id(p.ID)}, addrs: p.Addrs}, "")
}

// dialledSinceLink reports whether the answers from a member's addresses are newer than its last
// link. If the member has dialled that link, they may be from before its start.
func (d *Dialer) dialledSinceLink(member Peer) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.memberList.Find(member.ID)
	if p == nil {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	older := func(addr string) bool { return d.results[addr].at.Before(p.lostAt) }
	return p.active == nil && !slices.ContainsFunc(member.Addrs, older)
}

// Unlinked names a live member that discovery knows and that has no link, or returns "". With
// listed that includes configured addresses that are silent, rather than refuse connections.
func (d *Dialer) Unlinked(listed bool) string {
	linked := d.memberList.Linked()
	for _, p := range d.c.Directory.Peers() {
		switch {
		case p.ID == d.memberList.self(), slices.ContainsFunc(linked, func(o *Member) bool { return o.id == p.ID }):
		case d.isGoneFromAddrs(&memberTrace{identity: identity{ID: id(p.ID)}, addrs: p.Addrs}, ""):
		case p.ID != 0 && !p.Stale && p.Receive:
			return p.Host + "/" + p.Service
		case listed && (p.ID == 0 || p.Listed):
			return p.Addrs[0]
		}
	}
	return ""
}
