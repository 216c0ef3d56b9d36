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

	"lateral/cache"
)

// MaxMembers bounds the members known by id. The mesh is meant for some hundreds; more are
// probably forged.
const MaxMembers = 4096

// staleAfter is the time without a sign of life, in announce intervals, after which a member
// counts as stale: three packets in a row were lost.
const staleAfter = 3.5

// A memberTable holds what is known of each member, from which source and since when. It does no
// I/O, and the time is an argument.
type memberTable struct {
	self     Self
	interval time.Duration
	timeout  time.Duration
	loopback bool // this host has only loopback interfaces, so loopback addresses are preferred

	members map[cache.NodeID]*memberEntry
	links   map[cache.NodeID]bool      // those with a live link
	gone    map[cache.NodeID]departure // members that old packets and reports must not bring back
	own     map[string]time.Time       // addresses that led to this endpoint, and when
	seeds   []*seed                    // in the order of the configuration
	answers map[string][]string        // the addresses of each DNS name; several names may share a seed

	counts Counts
	notes  []logLine // to be logged after the lock is released
}

// An memberEntry is what is known of one member.
type memberEntry struct {
	m       Member // without Addrs, Static and Stale
	addrs   []memberAddr
	seen    time.Time // last sign of life: packet, hello, report, end of a link
	packet  time.Time // last packet; zero if none was received by multicast
	seq     uint32    // highest received
	leaving bool      // it withdrew, but its link is still up
	logged  bool      // as found; a dial enters a member before its name is known
}

// A departure records that a member has left.
type departure struct {
	at  time.Time
	seq uint32 // a packet with a higher number shows that it is still there
}

// A logLine is a line for the log.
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

// findOrAdd finds or creates the entry of an id; nil if the table is full.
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

// logFound logs a member once, with the interface on which its packet arrived.
func (t *memberTable) logFound(e *memberEntry, addrs []string, on string) {
	if e.logged {
		return
	}
	e.logged = true
	t.queueLog(slog.LevelInfo, "peer found", "member", displayName(&e.m), "id", e.m.ID, "addr", strings.Join(addrs, " "), "by", e.m.Source, "interface", on)
}

// sourceRank orders the sources: how a member was found is more informative than a later hello on a
// link.
func sourceRank(source string) int {
	return slices.Index([]string{Peer, Link, DNS, Static, Multicast}, source)
}

// recordAddr records that a member was reached, or is reported, at an address. Other members keep
// the same address: it may lead to several in turn (a floating address, a load balancer,
// containers behind NAT), or be reassigned. A configured address belongs to the member that it
// led to last.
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

// leadsHere reports whether an address has led to this endpoint. That is dropped when a member
// is reported there some time later, because the address may have moved.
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

// left handles a goodbye on a link. No packet brings that id back, whatever its number: datagrams
// are not ordered with the link, and a node announces itself until its links have ended.
func (t *memberTable) left(now time.Time, id cache.NodeID) (changed bool) {
	if e := t.members[id]; e != nil {
		t.queueLog(slog.LevelInfo, "peer left", "member", displayName(&e.m), "id", id)
	}
	t.depart(now, id, math.MaxUint32)
	return t.ended(now, id)
}

// ended records that a member's process has ended. That may be wrong, so a later packet counts.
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

// noneHeard reports whether no member is known from packets.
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
			return c // of most pairs
		}
		return cmp.Or(strings.Compare(a.Service, b.Service),
			strings.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.ID, b.ID), slices.Compare(a.Addrs, b.Addrs))
	})
	return list
}

// member returns an entry in its public form.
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

// stale judges members that were found by multicast by their packets, and others by any sign
// of life unless they have a link.
func (t *memberTable) stale(now time.Time, e *memberEntry) bool {
	limit := time.Duration(staleAfter * float64(t.interval))
	if e.packet.IsZero() {
		return !t.links[e.m.ID] && now.Sub(e.seen) > limit
	}
	return now.Sub(e.packet) > limit
}

// displayName returns a member's name as shown to people.
func displayName(m *Member) string {
	return fmt.Sprintf("%s/%s.%s", m.Host, m.Service, m.Endpoint)
}
