// SPDX-License-Identifier: Apache-2.0

package link

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
)

// maxPeerRegions bounds the region names stored for one Java node.
const maxPeerRegions = 4096

// errOpening is what Probe returns without a try, see opening.go.
var errOpening = errors.New("a Java node has just connected from its host; it is dialled a second later, because a JCS 1.3 node that is dialled while it opens its port accepts no connections from then on")

// A peer is a Java node that this node dials.
type peer struct {
	l            *Links
	addr         string
	poke         chan struct{}
	requestSlots chan struct{}      // limits concurrent requests to maxConcurrentRequests
	stop         context.CancelFunc // nil until started

	hurry   atomic.Bool              // see dialSoon
	acked   atomic.Uint64            // last change of this node that the peer's kernel has acknowledged
	own     *feed                    // this node's own changes; used only by the session, as are
	relayed map[*changelog.Log]*feed // those of other generations; the map is guarded by l.mu

	mu                sync.Mutex // guards what follows
	gen               *jcs.Generation
	regions           map[string]bool // the regions that it has announced
	configured        bool            // its address is in the ccf, so it is sent all regions
	requester         int64           // 0 until a datagram arrived
	announcedAt       time.Time
	remoteIP          netip.Addr // where it was last reached
	tried             time.Time  // when it was last dialled
	conn              net.Conn   // nil without a connection
	since             time.Time
	downReason        string         // reason for that
	pendingProbe      *probeConn     // by Probe; used by spoken
	unansweredProbeAt time.Time      // when it last left a probe unanswered
	useOtherStreamGen bool           // of JCS 1.3 and 2, it is the one that the configuration's classes do not belong to
	idleConns         []*requestConn // see ask.go
	identified        bool           // a connection has shown that it is not a Lateral node
	poolClosed        bool
	readable          map[string]bool // by key, during the present connection; see Reads
}

// Announced records that a Java node listens at addr and shares these regions. It returns true
// if the node is new.
func (l *Links) Announced(addr string, p *jcs.Packet) (fresh bool) {
	defer l.changed()
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.peers[addr]
	if x == nil {
		if len(l.peers) >= maxPeers {
			return false
		}
		x = l.newPeer(addr, p.Gen)
		fresh = true
		defer l.addLocked(x)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	regions := map[string]bool{}
	for _, r := range p.Regions {
		if len(regions) < maxPeerRegions {
			regions[r] = true
		}
	}
	if x.requester != 0 && x.requester != p.Requester {
		fresh = true // another process has the address by now
	}
	x.regions = regions
	x.gen, x.requester, x.announcedAt = p.Gen, p.Requester, time.Now()
	if fresh || x.conn == nil && startsLate(p.Gen) {
		x.dialSoon() // a node that announces itself is listening
	}
	return fresh
}

// configure starts dialling a Java node at a configured address, for all regions. asked may be nil.
func (l *Links) configure(addr string, asked *probeConn) {
	defer l.changed()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.group == nil {
		asked.close()
		asked = nil // no node is dialled any more
	}
	p := l.peers[addr]
	if p == nil {
		if len(l.peers) >= maxPeers {
			asked.close()
			return
		}
		p = l.newPeer(addr, l.c.Gen)
		p.own.acked = 0 // the address was configured from the start, only not known to be a Java node's
		p.acked.Store(0)
		defer l.addLocked(p)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.configured = true
	p.pendingProbe.close()
	p.pendingProbe = asked
	if asked != nil && !asked.closed {
		p.unansweredProbeAt = asked.at
	}
}

func (l *Links) newPeer(addr string, g *jcs.Generation) *peer {
	p := &peer{l: l, addr: addr, gen: g, tried: time.Now(), poke: make(chan struct{}, 1), requestSlots: make(chan struct{}, maxConcurrentRequests),
		own: &feed{log: l.c.Log, acked: l.c.Log.Next() - 1}, relayed: map[*changelog.Log]*feed{}}
	p.acked.Store(p.own.acked)
	return p
}

// addLocked starts dialling a peer whose fields are all set.
func (l *Links) addLocked(p *peer) {
	l.peers[p.addr] = p
	l.hasPeers.Store(len(l.peers) > 0)
	if l.group != nil {
		l.startLocked(p)
	}
}

func (l *Links) startLocked(p *peer) {
	if l.c.ListenOnly {
		return // it is stored only for its name; the node dials this one
	}
	ctx, stop := context.WithCancel(l.work)
	p.stop = stop
	l.group.Go(func() error {
		defer p.closeIdleConns()
		p.run(ctx)
		return nil
	})
}

// Withdrawn records that the Java node at addr has left.
func (l *Links) Withdrawn(addr string) { l.drop(addr, "it shut down") }

// Expire drops Java nodes that have no connection and sent no datagram for the given time.
func (l *Links) Expire(silence time.Duration) {
	for _, p := range l.list() {
		p.mu.Lock()
		gone := !p.configured && p.conn == nil && time.Since(p.announcedAt) > silence
		p.mu.Unlock()
		if gone {
			l.drop(p.addr, "no datagram for "+silence.String())
		}
	}
}

func (l *Links) drop(addr, reason string) {
	if l.removeDiscovered(addr) {
		l.c.Logger.Info("jcs: a Java node is dropped", "addr", addr, "reason", reason)
		l.freed()
	}
}

// removeDiscovered removes a peer that is not configured, and reports whether there was one.
func (l *Links) removeDiscovered(addr string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[addr]
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.configured {
		return false
	}
	delete(l.peers, addr)
	l.hasPeers.Store(len(l.peers) > 0)
	if p.stop != nil {
		p.stop()
	}
	return true
}

func (l *Links) list() []*peer {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.peers), func(a, b *peer) int { return cmp.Compare(a.addr, b.addr) })
}

// Any reports whether any Java node is known, connected or not: each follows the log, and
// continues where it was after a break.
func (l *Links) Any() bool { return l.hasPeers.Load() }

// Java reports whether the address is known to be a Java node's.
func (l *Links) Java(addr string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peers[addr] != nil
}

func (l *Links) probeMessage() *jcs.Message {
	return &jcs.Message{Gen: l.c.Gen, Op: jcs.Dispose, Requester: l.c.Requester, Hash: jcs.NoHash, Element: jcs.Element{Region: probeRegion}}
}

func (p *peer) connected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn != nil
}

func (p *peer) generation() *jcs.Generation {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.gen
}

// shares reports whether the peer is to be sent changes of a region.
func (p *peer) shares(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.configured || p.regions[region]
}

// Sharer returns the address of a Java node that has announced a region, or "". With configured, a node counts even
// without that if the ccf lists it.
func (l *Links) Sharer(region string, configured bool) string {
	for _, p := range l.list() {
		p.mu.Lock()
		shares := p.regions[region] || (configured && p.configured)
		p.mu.Unlock()
		if shares {
			return p.addr
		}
	}
	return ""
}

func (l *Links) changed() {
	if l.c.Changed != nil {
		l.c.Changed()
	}
}
