// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// The defaults of Config. MemberTimeout is that of JCS (UDPDiscoveryService: 180 s).
const (
	DefaultAnnounceInterval = 10 * time.Second
	DefaultMemberTimeout    = 180 * time.Second
)

// A Discoverer knows the members of one discovery group and cluster. Its methods may be called
// by several goroutines at once, before, during and after Run; they never block on the
// network.
type Discoverer struct {
	cfg     Config
	changed chan struct{} // capacity 1: Members has changed
	wake    chan struct{} // capacity 1: a packet may be due earlier
	again   chan struct{} // capacity 1: DNS is to be queried again

	logLimit *rate.Limiter // of log lines that unauthenticated senders can cause
	unlogged atomic.Int64
	// answerLimit bounds the answers to rejected members. Two nodes that reject each other both
	// solicit, and would answer each other without end.
	answerLimit *rate.Limiter

	mu          sync.Mutex // guards what follows; nothing blocks under it
	table       *memberTable
	pace        announceTimer
	solicitNext bool   // the next packet solicits, even if members are known
	seq         uint32 // of the last packet sent
	announced   bool   // an announcement was sent, so a goodbye is due
	rand        *rand.Rand

	foreigners map[netip.Addr]string // the cluster last logged for each sender
	listening  []*listenSession
	unanswered []string         // DNS names whose lookups have all failed, or not ended yet
	unresolved map[string]error // DNS names whose last lookup brought no address
}

// New returns a Discoverer that does nothing until Run; Members already lists the static
// addresses.
func New(c Config) *Discoverer {
	if c.AnnounceInterval <= 0 {
		c.AnnounceInterval = DefaultAnnounceInterval
	}
	if c.MemberTimeout <= 0 {
		c.MemberTimeout = DefaultMemberTimeout
	}
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	if c.Rand == nil {
		c.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	t := newTable(c.Self, c.AnnounceInterval, c.MemberTimeout)
	t.addStaticSeeds(c.Static)
	return &Discoverer{
		logLimit:    rate.NewLimiter(rate.Every(warnInterval), 1),
		answerLimit: rate.NewLimiter(rate.Every(time.Second), 4),
		cfg:         c,
		changed:     make(chan struct{}, 1),
		wake:        make(chan struct{}, 1),
		again:       make(chan struct{}, 1),
		table:       t,

		unresolved: map[string]error{}, unanswered: slices.Clone(c.DNS),
		pace: announceTimer{interval: c.AnnounceInterval},
		rand: c.Rand,
	}
}

// Members returns all known members except this endpoint, sorted by host, service, endpoint
// and id. The result belongs to the caller.
func (d *Discoverer) Members() []Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.list(time.Now())
}

// Changed is signalled after every change of the members or their addresses. It has capacity
// for one signal, for one reader.
func (d *Discoverer) Changed() <-chan struct{} { return d.changed }

// Learn adds what a hello (Source Link) or another member (Source Peer) reported about a
// member: ID, names and Addrs. Heard, if not zero, is when the report was valid; for Peer that
// is when the other member received it, by the local clock (send ages, not times). A report by
// a peer never brings back a member that left; a hello does. Loopback addresses are accepted:
// the caller removes them if they came over a link that is not loopback.
func (d *Discoverer) Learn(m Member) {
	d.updateTable(func(now time.Time) bool { return d.table.learn(now, m) })
}

// Bind records that dialling addr, as returned by Members or Again, led to this endpoint id.
// If that is this endpoint itself, the address is not offered again for MemberTimeout, unless
// another member announces it; a configured one is then offered by Again only.
func (d *Discoverer) Bind(addr string, id cache.NodeID) {
	d.updateTable(func(now time.Time) bool { return d.table.bind(now, addr, id) })
}

// Suggest has addresses count as those of Config.Static do, until the next call.
func (d *Discoverer) Suggest(addrs []string) {
	d.updateTable(func(time.Time) bool { return d.table.suggest(addrs) })
}

// Again returns the next configured or resolved address to dial again although it has already
// led to a member or to this endpoint, or "" if there is none. Behind a floating address, a
// load balancer or a DNS name, another member may answer each time.
func (d *Discoverer) Again() (addr string) {
	d.updateTable(func(now time.Time) bool { addr = d.table.nextRedial(now); return false })
	return addr
}

// Configured returns the addresses from the configuration and from DNS, and the DNS names
// whose last lookup returned none.
func (d *Discoverer) Configured() (addrs []string, unresolved map[string]error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.table.seeds {
		addrs = append(addrs, s.addr)
	}
	return addrs, maps.Clone(d.unresolved)
}

// Behind reports whether a name of Config.DNS leads to this endpoint, and whether it leads to some node and all others
// among them are linked. IPv4 or IPv6 suffices for that, since a network may carry only one of them.
func (d *Discoverer) Behind(name string) (own, complete bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	unlinked := map[bool]int{} // by whether the address is of IPv6
	for _, addr := range d.table.answers[name] {
		isOwn := d.table.isOwnSeed(addr)
		own = own || isOwn
		missing := 0
		if !isOwn && !d.table.linkedAt(addr) {
			missing = 1
		}
		unlinked[strings.HasPrefix(addr, "[")] += missing
	}
	return own, slices.Contains(slices.Collect(maps.Values(unlinked)), 0)
}

// LinkedAt reports whether there is a link with the member at an address.
func (d *Discoverer) LinkedAt(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.linkedAt(addr)
}

// Resolved returns the IP addresses of the names of Config.DNS. It returns none unless one of them leads to this
// endpoint, since the names may otherwise stand for only a few of the members.
func (d *Discoverer) Resolved() (ips []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	own := false
	for _, s := range d.table.seeds {
		if s.source == DNS {
			ip, _, _ := net.SplitHostPort(s.addr)
			ips, own = append(ips, ip), own || s.own
		}
	}
	if !own {
		return nil
	}
	return ips
}

// Unanswered returns a DNS name about which no server has answered yet, or "".
func (d *Discoverer) Unanswered() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.unanswered...)
}

// Linked records that a link with the member has come up or ended. A member with a link is
// never dropped. The member need not be known yet.
func (d *Discoverer) Linked(id cache.NodeID, up bool) {
	d.updateTable(func(now time.Time) bool { return d.table.linked(now, id, up) })
}

// Left records that the member said goodbye on a link. It is dropped at once; if the
// configuration has its address, that remains.
func (d *Discoverer) Left(id cache.NodeID) {
	d.updateTable(func(now time.Time) bool { return d.table.left(now, id) })
}

// Ended is Left for a process that has ended without a goodbye. Unlike after a goodbye, a later
// announcement brings the member back.
func (d *Discoverer) Ended(id cache.NodeID) {
	d.updateTable(func(now time.Time) bool { return d.table.ended(now, id) })
}

// Retract records that no other member reports one any more. If that was the only source
// (Peer), it is dropped until it is reported again.
func (d *Discoverer) Retract(id cache.NodeID) {
	d.updateTable(func(time.Time) bool { return d.table.retract(id) })
}

// Rename gives this endpoint a new id: the old one is withdrawn, and all members are
// solicited, as at the start.
func (d *Discoverer) Rename(id cache.NodeID) {
	for i := range withdraws {
		if d.cfg.Conn == nil || !d.cfg.Self.Receive {
			break
		}
		if i > 0 {
			<-time.After(withdrawGap)
		}
		d.mu.Lock()
		d.seq++
		p := d.packet(Withdraw, d.seq)
		d.mu.Unlock()
		if b, err := d.encode(p, nil); err == nil { // not to Java nodes: they know this node by its address
			d.cfg.Conn.Send(b)
		}
	}
	d.mu.Lock()
	d.table.depart(time.Now(), d.cfg.Self.ID, math.MaxUint32)
	d.cfg.Self.ID, d.table.self.ID = id, id
	d.solicitNext = true
	d.pace.restart(time.Now())
	d.mu.Unlock()
	sleep.Wake(d.wake)
}

// Port returns the announced TCP port.
func (d *Discoverer) Port() int { return d.cfg.Self.Port }

// Knows reports whether an endpoint with that id has announced itself, even if it has left
// since.
func (d *Discoverer) Knows(id cache.NodeID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, gone := d.table.gone[id]
	return gone || d.table.members[id] != nil || id == d.table.self.ID
}

// Member returns what is known of one member; ok is false if it is unknown or has left.
func (d *Discoverer) Member(id cache.NodeID) (m Member, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.table.members[id]; e != nil {
		return d.table.member(time.Now(), e), true
	}
	return Member{}, false
}

// Solicit asks all members, within 50 ms, to announce themselves.
func (d *Discoverer) Solicit() {
	d.mu.Lock()
	d.solicitNext = true
	d.mu.Unlock()
	d.Announce()
}

// Announce sends an announcement within 50 ms, as an answer would be.
func (d *Discoverer) Announce() {
	d.mu.Lock()
	d.pace.scheduleAnswer(time.Now(), d.rand.Float64())
	d.mu.Unlock()
	sleep.Wake(d.wake)
}

// Refresh queries DNS again soon, for example after a failed dial; at most once a second.
func (d *Discoverer) Refresh() { sleep.Wake(d.again) }

// Reconsider signals Changed as if Members differed, for a reader that now interprets the same
// members differently.
func (d *Discoverer) Reconsider() { sleep.Wake(d.changed) }

// Heard returns the packet counters.
func (d *Discoverer) Heard() Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.counts
}

// Foreigners returns the other clusters in this group, by the address of their last sender; at
// most maxForeigners.
func (d *Discoverer) Foreigners() map[netip.Addr]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.foreigners)
}

// updateTable applies a change to the table, logs its notes and signals Changed if necessary.
func (d *Discoverer) updateTable(change func(now time.Time) bool) {
	d.mu.Lock()
	changed := change(time.Now())
	notes := d.table.notes
	d.table.notes = nil
	d.mu.Unlock()
	for _, n := range notes {
		d.cfg.Log.Log(context.Background(), n.level, n.text, n.args...)
	}
	if changed {
		sleep.Wake(d.changed)
	}
}

// HeardAt returns when a member was last known to listen at an address, by a packet, a hello
// or another member; zero if no member is known there.
func (d *Discoverer) HeardAt(addr string) (at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.table.members {
		for _, p := range e.addrs {
			if p.addr == addr {
				at = later(at, p.heard)
			}
		}
	}
	return at
}
