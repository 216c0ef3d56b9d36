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

// Limits, in the order of those of Linux.
const (
	Buffer       = 256 << 10 // bytes written and not yet read, per direction
	Backlog      = 128       // connections that wait for Accept, per listener
	ratedSegment = 32 << 10  // bytes that arrive together on a way with a rate
	Packets      = 256       // datagrams that wait for Read, per multicast socket
	MaxSend      = 65507     // bytes of one datagram over IPv4
)

// A Net is a set of hosts and the ways between them. Its methods may be called
// by many goroutines at once.
type Net struct {
	mu          sync.Mutex // guards everything in this package but what says otherwise
	seed        uint64
	machines    map[netip.Addr]*machine
	names       map[string][]netip.Addr
	routes      map[[2]netip.Addr]*route
	redirects   map[netip.Addr]func(from netip.Addr) netip.Addr // see Lead
	natGateways map[netip.Addr]netip.Addr                       // see Masquerade
	throttles   map[netip.Addr]*throttle
	conns       []*conn // one per connection that is still held: its dialling end
	groups      []*Group
	changed     chan struct{} // closed, and replaced, whenever a dial may go on
}

// A route is one direction between two hosts.
type route struct {
	blocked    bool
	rejects    bool // while blocked: the sender gets RST
	delay      time.Duration
	rate       int       // bytes per second of all connections together; 0: no limit
	busyUntil  time.Time // when the bytes sent so far have passed at that rate
	maxSegment int       // segments above this size stay on the way; 0: no limit
	loss       float64   // probability, datagrams only
	packetLoss float64   // probability that a packet of a connection has to be sent again
	rnd        *rand.Rand
	traffic    Traffic

	sender, receiver *throttle
}

// Traffic counts what was sent from one host to another.
type Traffic struct {
	Bytes     uint64 // of connections, whether or not they arrived yet
	Datagrams uint64 // one per member of the group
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

// Seed decides which packets are lost. It is to be called before the first
// is sent.
func (n *Net) Seed(seed uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seed = seed
	for k, w := range n.routes {
		w.rnd = n.randFor(k)
	}
}

// Block drops silently whatever goes from one host to the other.
func (n *Net) Block(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.routeLocked(from, to)
	w.blocked, w.rejects = true, false
}

// Reject is Block by a firewall that answers with RST: a dial is refused, and a connection is reset at the
// sender's end when that sends. An idle connection notices nothing.
func (n *Net) Reject(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.routeLocked(from, to)
	w.blocked, w.rejects = true, true
	n.resumeTrafficLocked()
}

// Partition blocks both ways between a and b.
func (n *Net) Partition(a, b netip.Addr) {
	n.Block(a, b)
	n.Block(b, a)
}

// Unblock opens the way from one host to the other, and leaves the way back as it is.
func (n *Net) Unblock(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).blocked = false
	n.resumeTrafficLocked()
}

// Heal opens both ways between a and b: what was held up arrives.
func (n *Net) Heal(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(a, b).blocked = false
	n.routeLocked(b, a).blocked = false
	n.resumeTrafficLocked()
}

// HealAll opens every way.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range n.routes {
		w.blocked = false
	}
	n.resumeTrafficLocked()
}

// SetDelay sets how long whatever is sent from now on takes from one host to
// the other. Bytes of one connection never overtake each other.
func (n *Net) SetDelay(from, to netip.Addr, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).delay = d
}

// SetRate limits the bytes per second that connections carry from one host to the other; 0 is no
// limit. What is waiting takes room in their buffers.
func (n *Net) SetRate(from, to netip.Addr, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).rate = bytesPerSecond
}

// DropLarge makes the way from one host to the other an MTU black hole: a write of more than size
// bytes does not arrive, nor does anything after it on that connection. 0 ends that.
func (n *Net) DropLarge(from, to netip.Addr, size int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).maxSegment = size
	n.resumeTrafficLocked()
}

// SetLoss sets the probability, 0 to 1, that a datagram from one host to the
// other is lost. Connections lose nothing: TCP repeats.
func (n *Net) SetLoss(from, to netip.Addr, p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.routeLocked(from, to).loss = p
}

// SetPacketLoss is SetLoss for all packets. A connection repeats a lost one after a timeout that doubles
// with each attempt, and all later bytes wait for it.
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
		l, r := c.local.Addr(), c.peer.local.Addr() // whatever address was dialled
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

// A Link is an established connection, from its dialler.
type Link struct {
	Dialler, Listener netip.AddrPort // each as its own host has it
	Answered          bool           // each end has read something of the other's
}

// Established returns the connections of which neither end is closed or
// reset, in order of their addresses: what ss shows on a real host. One that
// waits for Accept counts, as it does there.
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

// resumeTrafficLocked moves on whatever waited for an open way.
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

// forgetLocked drops a connection that neither end holds any more.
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

// randFor gives each way its own sequence, so that the losses of one do not
// depend on how goroutines that use another are scheduled.
func (n *Net) randFor(k [2]netip.Addr) *rand.Rand {
	h := fnv.New64a()
	b, _ := k[0].MarshalBinary() // never fails
	h.Write(binary.AppendUvarint(b, n.seed))
	b, _ = k[1].MarshalBinary()
	h.Write(b)
	return rand.New(rand.NewPCG(n.seed, h.Sum64()))
}
