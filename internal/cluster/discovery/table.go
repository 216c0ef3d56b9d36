// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// MaxMembers limits the number of members that are known by ID. The mesh is designed for a few
// hundred, so more are probably forged.
const MaxMembers = 4096

// staleAfter is the time without a sign of life, in announce intervals, after which a member
// counts as stale: three packets in a row were lost.
const staleAfter = 3.5

// A memberTable holds what is known about each member, from which source, and since when. It does
// no I/O, and its methods take the current time as an argument.
type memberTable struct {
	self     Self
	interval time.Duration
	timeout  time.Duration
	loopback bool // this host has only loopback interfaces, so loopback addresses are preferred

	members map[cache.NodeID]*memberEntry
	links   map[cache.NodeID]bool // the members that have a live link
	// members that have left, and that late packets and reports must not bring back
	gone  map[cache.NodeID]departure
	own   map[string]time.Time // addresses that led to this endpoint, and when
	seeds []*seed              // in the order of the configuration
	// the addresses of each DNS name; an address may appear under several names
	answers map[string][]string

	counts Counts
	notes  []logLine // log lines to write after the lock is released
}

// A memberEntry holds what is known about one member.
type memberEntry struct {
	m       Member // without Addrs, Static and Stale
	addrs   []memberAddr
	seen    time.Time // last sign of life: packet, hello, report, end of a link
	packet  time.Time // last packet; zero if none was received by multicast
	seq     uint32    // highest packet sequence number received
	leaving bool      // it withdrew, but its link is still up
	// logged is set once "peer found" has been logged. That is delayed for a member that a dial has
	// added before its name is known.
	logged bool
}

// A departure records that a member has left.
type departure struct {
	at  time.Time
	seq uint32 // only a packet with a higher sequence number brings the member back
}

// A logLine is a log message that is queued while the lock is held.
type logLine struct {
	level slog.Level
	text  string
	args  []any
}

func newTable(self Self, interval, timeout time.Duration) *memberTable {
	return &memberTable{
		self: self, interval: interval, timeout: timeout,
		members: map[cache.NodeID]*memberEntry{},
		links:   map[cache.NodeID]bool{},
		gone:    map[cache.NodeID]departure{},
		own:     map[string]time.Time{},
		answers: map[string][]string{},
	}
}

func (t *memberTable) queueLog(level slog.Level, text string, args ...any) {
	t.notes = append(t.notes, logLine{level, "discover: " + text, args})
}

// findOrAdd returns the entry for id, and creates it if necessary, in which case fresh is true. It
// returns nil if the table is full.
func (t *memberTable) findOrAdd(now time.Time, id cache.NodeID, source string) (e *memberEntry, fresh bool) {
	if e := t.members[id]; e != nil {
		if sourceRank(source) > sourceRank(e.m.Source) {
			e.m.Source = source
		}
		return e, false
	}
	if len(t.members) >= MaxMembers {
		t.counts.Refused++
		return nil, false
	}
	e = &memberEntry{m: Member{ID: id, Source: source}, seen: now}
	t.members[id] = e
	return e, true
}

// logFound logs the discovery of a member, once. on is the interface on which its packet arrived.
func (t *memberTable) logFound(e *memberEntry, addrs []string, on string) {
	if e.logged {
		return
	}
	e.logged = true
	t.queueLog(slog.LevelInfo, "peer found", "member", displayName(&e.m), "id", e.m.ID, "addr", strings.Join(addrs, " "), "by", e.m.Source, "interface", on)
}

// sourceRank returns the precedence of a source; higher wins. The way in which a member was first
// found ranks above a later hello on a link, because it is more informative.
func sourceRank(source string) int {
	return slices.Index([]string{Peer, Link, DNS, Static, Multicast}, source)
}

// recordAddr records that the member e was reached or reported at addr. The address is not removed
// from other members, because it may lead to several members in turn (a floating address, a load
// balancer, containers behind NAT). A configured address is attributed to the member that it last
// led to.
func (t *memberTable) recordAddr(now time.Time, e *memberEntry, addr string) (changed bool) {
	e.addrs, changed = putAddr(e.addrs, addr, now)
	own, moved := t.leadsHere(now, addr)
	if own {
		return false
	}
	changed = changed || moved
	for _, s := range t.seeds {
		if s.addr == addr && s.id != e.m.ID {
			s.id, s.own, changed = e.m.ID, false, true
		}
	}
	return changed
}

// leadsHere reports whether addr is known to lead to this endpoint. It is called when another
// member is reported at addr, which suggests that the address was reassigned. So knowledge that is
// at least one announce interval old is dropped, and the second result is then true.
func (t *memberTable) leadsHere(now time.Time, addr string) (own, moved bool) {
	at, own := t.own[addr]
	if own && now.Sub(at) >= t.interval {
		delete(t.own, addr)
		return false, true
	}
	return own, false
}

func (e *memberEntry) has(addr string) bool {
	return slices.ContainsFunc(e.addrs, func(p memberAddr) bool { return p.addr == addr })
}

// remove drops a member. Its addresses from the configuration remain.
func (t *memberTable) remove(now time.Time, id cache.NodeID) {
	var seq uint32
	if e := t.members[id]; e != nil {
		seq = e.seq
	}
	delete(t.members, id)
	t.unbind(id)
	t.depart(now, id, seq)
}

// depart records that an id has left.
func (t *memberTable) depart(now time.Time, id cache.NodeID, seq uint32) {
	if d, known := t.gone[id]; known || len(t.gone) < MaxMembers {
		t.gone[id] = departure{at: now, seq: max(seq, d.seq)}
	}
}

// linked records that a link came up or ended.
func (t *memberTable) linked(now time.Time, id cache.NodeID, up bool) (changed bool) {
	if up {
		t.links[id] = true
	} else {
		delete(t.links, id)
	}
	e := t.members[id]
	if e == nil {
		return false
	}
	e.seen = now
	if !up && e.leaving {
		t.queueLog(slog.LevelInfo, "peer left", "member", displayName(&e.m), "id", id)
		t.remove(now, id)
		return true
	}
	return false
}

// left handles a goodbye on a link. No later packet brings the member back, whatever its sequence
// number: datagrams are not ordered with the link, and a node keeps announcing itself until its
// links have closed.
func (t *memberTable) left(now time.Time, id cache.NodeID) (changed bool) {
	if e := t.members[id]; e != nil {
		t.queueLog(slog.LevelInfo, "peer left", "member", displayName(&e.m), "id", id)
	}
	t.depart(now, id, math.MaxUint32)
	return t.ended(now, id)
}

// ended drops a member whose process is believed to have exited. That belief may be wrong, so a
// newer packet brings the member back.
func (t *memberTable) ended(now time.Time, id cache.NodeID) (changed bool) {
	_, changed = t.members[id]
	t.remove(now, id)
	return changed
}

// retract drops a member that was known only from reports by others.
func (t *memberTable) retract(id cache.NodeID) (changed bool) {
	e := t.members[id]
	if e == nil || t.links[id] || e.m.Source != Peer {
		return false
	}
	t.queueLog(slog.LevelInfo, "peer dropped: no peer reports it any more", "member", displayName(&e.m), "id", id)
	delete(t.members, id)
	t.unbind(id)
	return true
}

// expire drops members, addresses and departures that are too old.
func (t *memberTable) expire(now time.Time) (changed bool) {
	for id, e := range t.members {
		if !t.links[id] && now.Sub(e.seen) >= t.timeout {
			t.queueLog(slog.LevelInfo, "peer dropped: no packet and no link", "member", displayName(&e.m), "id", id, "since", e.seen)
			delete(t.members, id)
			t.unbind(id)
			changed = true
			continue
		}
		var fewer bool
		if e.addrs, fewer = expireAddrs(e.addrs, t.timeout); fewer {
			changed = true
		}
	}
	for id, d := range t.gone {
		if now.Sub(d.at) >= t.timeout {
			delete(t.gone, id)
		}
	}
	for addr, at := range t.own {
		if now.Sub(at) >= t.timeout {
			delete(t.own, addr)
		}
	}
	return changed
}

// noneHeard reports whether no current member has been heard by multicast.
func (t *memberTable) noneHeard() bool {
	for _, e := range t.members {
		if !e.packet.IsZero() {
			return false
		}
	}
	return true
}

// list returns all members.
func (t *memberTable) list(now time.Time) []Member {
	list := make([]Member, 0, len(t.members)+len(t.seeds))
	for _, e := range t.members {
		list = append(list, t.member(now, e))
	}
	for _, s := range t.seeds {
		if s.id == 0 && !s.own {
			list = append(list, Member{Addrs: []string{s.addr}, Source: s.source, Receive: true, Static: true})
		}
	}
	slices.SortFunc(list, func(a, b Member) int {
		if c := strings.Compare(a.Host, b.Host); c != 0 {
			return c // the host decides most comparisons, so skip the rest
		}
		return cmp.Or(strings.Compare(a.Service, b.Service),
			strings.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.ID, b.ID), slices.Compare(a.Addrs, b.Addrs))
	})
	return list
}

// member converts an entry to a Member, with its addresses in dialing order.
func (t *memberTable) member(now time.Time, e *memberEntry) Member {
	m := e.m
	m.Addrs = slices.DeleteFunc(sortedAddrs(e.addrs, t.loopback), func(a string) bool {
		_, own := t.own[a]
		m.Self = m.Self || own
		return own
	})
	for _, s := range t.seeds {
		if s.id != m.ID {
			continue
		}
		m.Static = true
		if sourceRank(s.source) > sourceRank(m.Source) {
			m.Source = s.source
		}
		if !slices.Contains(m.Addrs, s.addr) {
			m.Addrs = append(m.Addrs, s.addr)
		}
	}
	m.Stale = t.stale(now, e)
	return m
}

// stale reports whether a member has been silent for staleAfter intervals. For a member that was
// heard by multicast, only packets count. For other members any sign of life counts, and a live
// link keeps them fresh.
func (t *memberTable) stale(now time.Time, e *memberEntry) bool {
	limit := time.Duration(staleAfter * float64(t.interval))
	if e.packet.IsZero() {
		return !t.links[e.m.ID] && now.Sub(e.seen) > limit
	}
	return now.Sub(e.packet) > limit
}

// displayName returns a member's name for logs: host/service.endpoint.
func displayName(m *Member) string {
	return fmt.Sprintf("%s/%s.%s", m.Host, m.Service, m.Endpoint)
}
