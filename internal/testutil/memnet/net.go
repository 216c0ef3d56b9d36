// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// These limits are of the same order of magnitude as Linux's.
const (
	Buffer       = 256 << 10 // bytes written and not yet read, per direction
	Backlog      = 128       // connections that wait for Accept, per listener
	ratedSegment = 32 << 10  // the largest segment on a route with a rate limit, in bytes
	Packets      = 256       // datagrams that wait for Read, per multicast socket
	MaxSend      = 65507     // bytes of one datagram over IPv4
)

// A Net is a set of hosts and the routes between them. Its methods are safe for concurrent use.
type Net struct {
	// Public makes nodes treat the hosts as real machines, which do not link without a secret. Set it
	// before the first node starts.
	Public bool

	mu          sync.Mutex // guards all state in this package, unless noted otherwise
	seed        uint64
	machines    map[netip.Addr]*machine
	names       map[string][]netip.Addr
	routes      map[[2]netip.Addr]*route
	redirects   map[netip.Addr]func(from netip.Addr) netip.Addr // see Lead
	natGateways map[netip.Addr]netip.Addr                       // see Masquerade
	throttles   map[netip.Addr]*throttle
	conns       []*conn // the dialling end of each connection, until both ends are closed
	groups      []*Group
	changed     chan struct{} // closed and replaced whenever a waiting dial should retry
}

// A route is one direction between two hosts, together with its faults.
type route struct {
	blocked    bool
	rejects    bool // while the route is blocked, the sender gets RST
	delay      time.Duration
	rate       int       // bytes per second, shared by all connections; 0 means no limit
	busyUntil  time.Time // when the bytes sent so far will have passed the rate limit
	maxSegment int       // larger segments do not arrive; 0 means no limit
	loss       float64   // the probability that a datagram is lost
	packetLoss float64   // the probability that a connection's packet must be retransmitted
	rnd        *rand.Rand
	traffic    Traffic

	sender, receiver *throttle
}

// Traffic counts what was sent from one host to another.
type Traffic struct {
	Bytes     uint64 // bytes sent on connections, whether or not they have arrived
	Datagrams uint64 // counted once for each receiving socket
	Lost      uint64 // datagrams that will not arrive
}

// New returns a network with no host on it, seeded with 1.
func New() *Net {
	return &Net{
		seed:        1,
		machines:    make(map[netip.Addr]*machine),
		names:       make(map[string][]netip.Addr),
		routes:      make(map[[2]netip.Addr]*route),
		redirects:   make(map[netip.Addr]func(netip.Addr) netip.Addr),
		natGateways: make(map[netip.Addr]netip.Addr),
		throttles:   make(map[netip.Addr]*throttle),
		changed:     make(chan struct{}),
	}
}

// Seed sets the seed that decides which packets are lost. Call it before the first packet is sent.
func (n *Net) Seed(seed uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seed = seed
	for k, w := range n.routes {
		w.rnd = n.randFor(k)
	}
}

// Block silently drops all packets from one host to the other.
func (n *Net) Block(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.routeLocked(from, to)
	w.blocked, w.rejects = true, false
}

// Reject blocks packets from one host to the other, like a firewall that answers with RST. Dials
// are refused, and the sender's end of a connection is reset when it sends. Idle connections are
// not affected.
func (n *Net) Reject(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.routeLocked(from, to)
	w.blocked, w.rejects = true, true
	n.resumeTrafficLocked()
}

// Partition blocks both directions between a and b.
func (n *Net) Partition(a, b netip.Addr) {
	n.Block(a, b)
	n.Block(b, a)
}

// Unblock unblocks the route from one host to the other. The reverse route is not changed.
func (n *Net) Unblock(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).blocked = false
	n.resumeTrafficLocked()
}

// Heal unblocks both directions between a and b, and delivers the bytes that were held up.
func (n *Net) Heal(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(a, b).blocked = false
	n.routeLocked(b, a).blocked = false
	n.resumeTrafficLocked()
}

// HealAll unblocks all routes.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range n.routes {
		w.blocked = false
	}
	n.resumeTrafficLocked()
}

// SetDelay sets the latency from one host to the other, for packets sent after the call. The bytes
// of a connection are never reordered.
func (n *Net) SetDelay(from, to netip.Addr, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).delay = d
}

// SetRate limits the total bytes per second that connections carry from one host to the other. Zero
// means no limit. Bytes that wait for bandwidth count against their connection's buffer.
func (n *Net) SetRate(from, to netip.Addr, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).rate = bytesPerSecond
}

// DropLarge makes the route from one host to the other an MTU black hole: a write of more than size
// bytes does not arrive, and neither do later writes on that connection. A size of 0 removes the
// fault.
func (n *Net) DropLarge(from, to netip.Addr, size int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).maxSegment = size
	n.resumeTrafficLocked()
}

// SetLoss sets the probability, from 0 to 1, that a datagram from one host to the other is lost. It
// does not affect connections.
func (n *Net) SetLoss(from, to netip.Addr, p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).loss = p
}

// SetPacketLoss sets the probability that any packet from one host to the other is lost, for both
// datagrams and connections. A connection retransmits a lost packet after a timeout that doubles
// with each attempt, and all later bytes wait for that packet.
func (n *Net) SetPacketLoss(from, to netip.Addr, p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.routeLocked(from, to)
	w.loss, w.packetLoss = p, p
}

// Cut breaks every connection between a and b at once: both ends see a reset,
// and bytes that were written and not yet read are lost.
func (n *Net) Cut(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range slices.Clone(n.conns) {
		l, r := c.local.Addr(), c.peer.local.Addr() // the real hosts, even if a redirected address was dialled
		if l == a && r == b || l == b && r == a {
			c.in.discardLocked()
			c.out.discardLocked()
			c.abortLocked()
			c.peer.abortLocked()
		}
	}
}

// Traffic returns what was sent from one host to the other so far.
func (n *Net) Traffic(from, to netip.Addr) Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.routeLocked(from, to).traffic
}

// A Link describes an established connection.
type Link struct {
	Dialler, Listener netip.AddrPort // each end's local address
	Answered          bool           // both ends have read at least one byte
}

// Established returns the connections of which neither end is closed or reset, sorted by address.
// Like ss on a real host, it includes connections that are waiting for Accept.
func (n *Net) Established() []Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	var ls []Link
	for _, c := range n.conns {
		if !c.gone() && !c.peer.gone() {
			ls = append(ls, Link{c.local, c.peer.local, c.hasRead && c.peer.hasRead})
		}
	}
	slices.SortFunc(ls, func(a, b Link) int {
		return cmp.Or(a.Dialler.Compare(b.Dialler), a.Listener.Compare(b.Listener))
	})
	return ls
}

// resumeTrafficLocked retries all segments, acknowledgements and dials after a route's faults have
// changed.
func (n *Net) resumeTrafficLocked() {
	for _, c := range slices.Clone(n.conns) {
		for _, s := range []*stream{c.out, c.in} {
			s.releaseLocked()
			s.pumpLocked()
			s.probeLocked()
		}
	}
	n.wakeDialsLocked()
}

func (n *Net) wakeDialsLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// forgetLocked removes a connection from the network and frees its ephemeral port, once both ends
// are closed.
func (n *Net) forgetLocked(c *conn) {
	if !c.closed || !c.peer.closed {
		return
	}
	n.conns = slices.DeleteFunc(n.conns, func(d *conn) bool {
		if d != c && d != c.peer {
			return false
		}
		d.owner.m.freePortLocked(int(d.local.Port()))
		return true
	})
}

func (n *Net) routeLocked(from, to netip.Addr) *route {
	k := [2]netip.Addr{from, to}
	w := n.routes[k]
	if w == nil {
		w = &route{rnd: n.randFor(k), sender: new(throttle), receiver: new(throttle)}
		if from != to {
			w.sender, w.receiver = n.throttleLocked(from), n.throttleLocked(to)
		}
		n.routes[k] = w
	}
	return w
}

// randFor returns a separate random sequence for each route, so that the losses on one route do not
// depend on the scheduling of goroutines that use other routes.
func (n *Net) randFor(k [2]netip.Addr) *rand.Rand {
	h := fnv.New64a()
	b, _ := k[0].MarshalBinary() // never fails
	h.Write(binary.AppendUvarint(b, n.seed))
	b, _ = k[1].MarshalBinary()
	h.Write(b)
	return rand.New(rand.NewPCG(n.seed, h.Sum64()))
}
