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
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// maxPeerRegions bounds the region names stored for one Java node.
const maxPeerRegions = 4096

// errOpening is returned by Probe, without dialing, while a JCS 1.3 node on the host may be opening
// its port. See dial_startup.go.
var errOpening = errors.New("a Java node has just connected from its host; it is dialled a second later, because a JCS 1.3 node that is dialled while it opens its port accepts no connections from then on")

// A peer is a Java node that this node dials.
type peer struct {
	l            *Links
	addr         string
	poke         chan struct{}
	requestSlots chan struct{}      // semaphore that limits requests to maxConcurrentRequests
	stop         context.CancelFunc // nil until started

	hurry atomic.Bool // set by dialSoon to interrupt waitToRedial
	// sequence number of the last change in this node's log that the peer's kernel has acknowledged
	acked atomic.Uint64
	// the peer's position in this node's change log; used only by the sending goroutine
	own *feed
	// relayed holds the peer's position in each log of changes relayed from other JCS versions. The
	// map is guarded by l.mu, and its values are used only by the sending goroutine.
	relayed map[*changelog.Log]*feed

	mu          sync.Mutex // guards what follows
	gen         *jcs.Generation
	regions     map[string]bool // the regions that it has announced
	configured  bool            // its address is in the ccf, so it is sent all regions
	requester   int64           // the peer's ID; 0 until it has announced itself
	announcedAt time.Time
	remoteIP    netip.Addr // where it was last reached
	tried       time.Time  // when it was last dialled
	conn        net.Conn   // nil without a connection
	since       time.Time
	downReason  string    // why there is no connection
	downErr     error     // how the last connection or dial ended
	lostAt      time.Time // when the last connection ended
	mayRun      bool      // it has been connected, and has refused no dial since
	// the connection of an unanswered probe, which detectGeneration continues to use
	pendingProbe      *probeConn
	unansweredProbeAt time.Time      // when it last left a probe unanswered
	useOtherStreamGen bool           // the peer seems to be JCS 2 although 1.3 is configured, or vice versa
	idleConns         []*requestConn // request connections ready for reuse; see request.go
	identified        bool           // a connection has shown that it is not a Lateral node
	poolClosed        bool
	readable          map[string]bool // cached results of Reads by key; reset on each connection
	// the serialized form of ElementAttributes that the peer was last found to read
	form       attributeForm
	formTested bool     // p.form was tested during the current connection
	suspectPut *sentPut // the put after which the last connection was closed; see rejected_puts.go
	// the latest put that made the peer close the connection although its process kept running
	rejectedPut *sentPut
}

// Announced records that a Java node listens at addr and has the regions in p. It returns true if
// the node is new, or is a new process at a known address.
func (l *Links) Announced(addr string, p *jcs.Packet) (fresh bool) {
	return l.announced(addr, p, false)
}

// announced implements Announced. If fromStart is true, a new node is sent the log from its beginning.
func (l *Links) announced(addr string, p *jcs.Packet, fromStart bool) (fresh bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.peers[addr]
	if x == nil {
		if len(l.peers) >= maxPeers {
			return false
		}
		x = l.newPeer(addr, p.Gen)
		fresh = true
		if fromStart {
			x.rewind()
		}
		// Start dialing only after the fields below are set.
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
		fresh = true // a different process has taken over the address
		x.suspectPut, x.rejectedPut = nil, nil
	}
	x.regions = regions
	x.gen, x.requester, x.announcedAt = p.Gen, p.Requester, time.Now()
	if fresh || x.conn == nil && startsLate(p.Gen) {
		x.dialSoon() // a node that announces itself is listening
	}
	return fresh
}

// configure starts dialing a Java node at a configured address, and shares all regions with it. It
// takes ownership of the probe's connection, which may be nil.
func (l *Links) configure(addr string, asked *probeConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.group == nil {
		asked.close()
		asked = nil // Run is not running, so nothing would use the connection
	}
	p := l.peers[addr]
	if p == nil {
		if len(l.peers) >= maxPeers {
			asked.close()
			return
		}
		p = l.newPeer(addr, l.c.Gen)
		// The address has been configured since startup, so send the log from its beginning.
		p.rewind()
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

// rewind makes a peer that is not being dialled yet start at the beginning of the log.
func (p *peer) rewind() {
	p.own.acked = 0
	p.acked.Store(0)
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
		// a listen-only endpoint never dials, and keeps the peer only for status reports
		return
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

// KeepPartitioned makes Expire keep a former peer whose host does not answer. That node may be running behind
// a partition, and then needs the changes that it has missed. The caller must offer a way to call Forget.
// KeepPartitioned must be called before Run.
func (l *Links) KeepPartitioned() { l.keepsPartitioned = true }

// Expire drops Java nodes that have had no connection and sent no datagram for the given time.
func (l *Links) Expire(silence time.Duration) {
	for _, p := range l.list() {
		p.mu.Lock()
		partitioned := l.keepsPartitioned && p.mayRun && netconn.Unanswered(p.downErr) && !jcs.IsObserver(p.requester)
		gone := !p.configured && p.conn == nil && p.silenceLocked() > silence && !partitioned
		p.mu.Unlock()
		if gone {
			l.drop(p.addr, "no datagram for "+silence.String())
		}
	}
}

// silenceLocked returns the time since the peer's last datagram or connection.
func (p *peer) silenceLocked() time.Duration {
	return min(time.Since(p.announcedAt), time.Since(p.lostAt))
}

// Forget drops the Java node at addr at an operator's request.
func (l *Links) Forget(addr string) { l.drop(addr, "lateral forget") }

func (l *Links) drop(addr, reason string) {
	if l.removeDiscovered(addr) {
		l.c.Logger.Info("jcs: a Java node is dropped", "addr", addr, "reason", reason)
		l.freed()
	}
}

// removeDiscovered removes the peer at addr unless it is configured, and reports whether it removed
// one.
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

// HasPeers reports whether any Java node is known, connected or not. A disconnected node still needs the
// change log, because it resumes at its old position.
func (l *Links) HasPeers() bool { return l.hasPeers.Load() }

// IsJavaAddr reports whether the address is known to be a Java node's.
func (l *Links) IsJavaAddr(addr string) bool {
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

// Sharer returns the address of a Java node that has announced a region, or "" if there is none.
func (l *Links) Sharer(region string) string {
	for _, p := range l.list() {
		p.mu.Lock()
		shares := p.regions[region]
		p.mu.Unlock()
		if shares {
			return p.addr
		}
	}
	return ""
}
