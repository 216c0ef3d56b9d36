// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"slices"
	"sync"

	"lateral/internal/base/cache"
)

// A Dialer decides when to dial each peer, and remembers the result of each dial. It runs one dial
// loop per peer (dial_loop.go), and limits the number of concurrent dials (dial_pacing.go).
type Dialer struct {
	c          *Config
	memberList *MemberList
	m          *Mesh
	hints      chan string // addresses to dial once; see Hint
	// redialFast applies the short reconnect backoff to all peers, even those never linked, because
	// clients may be waiting for any of them. It is set before Run.
	redialFast   bool
	dialSlots    chan struct{} // semaphore that limits concurrent dials; see acquirePermit
	restartLoops chan struct{} // wakes manageDialLoops after a rejoin
	former       FormerPeers   // set before Run

	mu sync.Mutex // guards the maps below; taken before MemberList.mu
	// The keys of dialLoops, failures and warned are Peer.Key values.
	dialLoops map[string]context.CancelFunc
	failures  map[string]string     // why the last dial failed or the last link closed
	warned    map[string][]string   // kinds of failure already logged since the last link
	results   map[string]dialResult // address → result of the last dial
}

// linkUp clears the recorded failures of a member that has just been linked.
func (d *Dialer) linkUp(id cache.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.failures, id.String())
	delete(d.warned, id.String())
}

// linkDown records why a member's link closed, if the member has a dial loop.
func (d *Dialer) linkDown(id cache.NodeID, why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dialLoops[id.String()] != nil && why != nil {
		d.failures[id.String()] = why.Error()
	}
}

// stopDialLoops cancels all dial loops and forgets their failures. It is called during a rejoin.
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

// Failures returns the reason why each unlinked peer has no link, keyed by Peer.Key.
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

// RefusesDials reports whether every address of a member refuses connections or leads to another
// endpoint. The member's process has then exited, or is not listening yet.
func (d *Dialer) RefusesDials(p Peer) bool {
	return len(p.Addrs) > 0 && d.dialledSinceLink(p) && d.isGoneFromAddrs(&memberTrace{identity: identity{ID: id(p.ID)}, addrs: p.Addrs}, "")
}

// dialledSinceLink reports whether all of a member's addresses have been dialled since its last
// link closed. Older results prove nothing: a dial may have been refused before the member's
// process started, after which the member dialled this node.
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

// Unlinked returns the name of a live member that discovery reports but that has no link, or "" if
// there is none. If listed is true, it also considers configured addresses that do not respond, but
// not addresses that refuse connections.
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
