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

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// Defaults for Config. The member timeout matches JCS (UDPDiscoveryService: 180 s).
const (
	DefaultAnnounceInterval = 10 * time.Second
	DefaultMemberTimeout    = 180 * time.Second
)

// A Discoverer tracks the members of one cluster in one discovery group. Its methods are safe for
// concurrent use before, during and after Run, and never block on the network.
type Discoverer struct {
	cfg     Config
	changed chan struct{} // capacity 1: Members has changed
	wake    chan struct{} // capacity 1: a packet may be due earlier than planned
	again   chan struct{} // capacity 1: DNS is to be queried again

	logLimit *rate.Limiter // limits log lines that unauthenticated senders can cause
	unlogged atomic.Int64
	// answerLimit limits the answers to rejected members. Two nodes that reject each other both
	// keep soliciting, and would otherwise answer each other endlessly.
	answerLimit *rate.Limiter

	mu          sync.Mutex // guards the fields below; never held while blocking
	table       *memberTable
	pace        announceTimer
	solicitNext bool   // the next packet is a solicitation, even if members are known
	seq         uint32 // sequence number of the last packet sent
	announced   bool   // an announcement was sent, so a withdrawal is needed at exit
	rand        *rand.Rand

	foreigners map[netip.Addr]string // the cluster last logged for each sender
	listening  []*listenSession
	// DNS names that have had no answer yet, because lookups failed or are pending
	unanswered []string
	unresolved map[string]error // DNS names whose last lookup returned no address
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

// Changed returns a channel that is signaled after each change to the members or their addresses.
// It buffers one signal, and is meant for a single reader.
func (d *Discoverer) Changed() <-chan struct{} { return d.changed }

// Learn records a member's ID, names and addresses, as reported by its own hello (Source Link) or
// by another member (Source Peer). A hello brings back a member that has left, but a peer's report
// does not.
//
// m.Heard, if not zero, is when the report was valid. For Source Peer, that is when the reporting
// member received the information, converted to the local clock, so peers should exchange ages
// rather than times. Learn accepts loopback addresses: the caller must remove them if they arrived
// over a link that is not loopback.
func (d *Discoverer) Learn(m Member) {
	d.updateTable(func(now time.Time) bool { return d.table.learn(now, m) })
}

// Bind records that dialing addr, as returned by Members or NextRedial, reached the endpoint id.
//
// If id is this endpoint itself, Members omits the address for MemberTimeout, unless another member
// announces it. If that address is a configured one, only NextRedial returns it from then on.
func (d *Discoverer) Bind(addr string, id cache.NodeID) {
	d.updateTable(func(now time.Time) bool { return d.table.bind(now, addr, id) })
}

// Suggest adds addrs as if they were in Config.Static. Each call replaces the addresses of the
// previous call.
func (d *Discoverer) Suggest(addrs []string) {
	d.updateTable(func(time.Time) bool { return d.table.suggest(addrs) })
}

// NextRedial returns the next configured or resolved address to redial, among the addresses that have
// already led to a member or to this endpoint. It returns "" if there is none. Redialing is useful
// because a floating address, a load balancer or a DNS name may lead to a different member each
// time.
func (d *Discoverer) NextRedial() (addr string) {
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

// DNSCoverage examines the addresses to which a name in Config.DNS resolves. The first result
// reports whether one of them leads to this endpoint.
//
// The second reports whether there are addresses, and each leads to this endpoint or to a linked
// member. It is enough if that holds for either IPv4 or IPv6, since a network may carry only one of
// them.
func (d *Discoverer) DNSCoverage(name string) (own, complete bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	unlinked := map[bool]int{} // number of unlinked addresses; true counts IPv6, false IPv4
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

// Resolved returns the IP addresses to which the names in Config.DNS resolve. It returns nil unless
// one of them leads to this endpoint, because otherwise the names may cover only some of the
// members.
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

// Unanswered returns a DNS name for which no server has answered yet, or "" if there is none.
func (d *Discoverer) Unanswered() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.unanswered...)
}

// Linked records that a link to the member id has come up or gone down. A linked member does not
// expire. The member need not be known yet.
func (d *Discoverer) Linked(id cache.NodeID, up bool) {
	d.updateTable(func(now time.Time) bool { return d.table.linked(now, id, up) })
}

// Left records that the member id said goodbye on a link. The member is dropped immediately. Its
// address remains if it came from the configuration.
func (d *Discoverer) Left(id cache.NodeID) {
	d.updateTable(func(now time.Time) bool { return d.table.left(now, id) })
}

// Ended drops the member id, whose process has exited without saying goodbye. A later announcement
// brings the member back.
func (d *Discoverer) Ended(id cache.NodeID) {
	d.updateTable(func(now time.Time) bool { return d.table.ended(now, id) })
}

// Retract records that no peer reports the member id any longer. If peers' reports were the only
// source for it, the member is dropped until it is reported again.
func (d *Discoverer) Retract(id cache.NodeID) {
	d.updateTable(func(time.Time) bool { return d.table.retract(id) })
}

// Rename gives this endpoint a new ID. It withdraws the old ID, and solicits all members as at
// startup.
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
		// Omit the JCS message, because Java nodes identify this node by its address, which does
		// not change.
		if b, err := d.encode(p, nil); err == nil {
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

// Knows reports whether id is this endpoint, a known member, or a member that has recently left.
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

// Announce sends an announcement within 50 ms.
func (d *Discoverer) Announce() {
	d.mu.Lock()
	d.pace.scheduleAnswer(time.Now(), d.rand.Float64())
	d.mu.Unlock()
	sleep.Wake(d.wake)
}

// Refresh requests a new DNS lookup soon, for example after a failed dial. Lookups run at most once
// a second.
func (d *Discoverer) Refresh() { sleep.Wake(d.again) }

// Reconsider signals Changed although the members are unchanged, so that the reader evaluates them
// again.
func (d *Discoverer) Reconsider() { sleep.Wake(d.changed) }

// Heard returns the packet counters.
func (d *Discoverer) Heard() Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.counts
}

// OtherClusters returns the other clusters that use this discovery group. It maps each sender's
// address to its cluster name, for at most maxForeigners senders.
func (d *Discoverer) OtherClusters() map[netip.Addr]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.foreigners)
}

// updateTable calls change with d.mu held, and then writes the log lines that change has queued. It
// signals Changed if change returns true.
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

// AnnouncedAt returns when the latest multicast packet of the member id arrived, or the zero time.
func (d *Discoverer) AnnouncedAt(id cache.NodeID) (at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.table.members[id]; e != nil {
		at = e.packet
	}
	return at
}

// HeardAt returns the last time that a packet, hello or peer report placed a member at addr. It
// returns the zero time if no member is known there.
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
