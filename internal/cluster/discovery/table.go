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

// A table holds what is known of each member, from which source and since when. It does no
// I/O, and the time is an argument.
type table struct {
	self     Self
	interval time.Duration
	timeout  time.Duration
	loopback bool // this host has only loopback interfaces, so loopback addresses are preferred

	members map[cache.NodeID]*entry
	links   map[cache.NodeID]bool      // those with a live link
	gone    map[cache.NodeID]departure // members that old packets and reports must not bring back
	own     map[string]time.Time       // addresses that led to this endpoint, and when
	seeds   []*seed                    // in the order of the configuration
	answers map[string][]string        // the addresses of each DNS name; several names may share a seed

	counts Counts
	notes  []note // to be logged after the lock is released
}

// An entry is what is known of one member.
type entry struct {
	m       Member // without Addrs, Static and Stale
	places  []place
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

// A note is a line for the log.
type note struct {
	level slog.Level
	text  string
	args  []any
}

func newTable(self Self, interval, timeout time.Duration) *table {
	return &table{
		self: self, interval: interval, timeout: timeout,
		members: map[cache.NodeID]*entry{},
		links:   map[cache.NodeID]bool{},
		gone:    map[cache.NodeID]departure{},
		own:     map[string]time.Time{},
		answers: map[string][]string{},
	}
}

func (t *table) note(level slog.Level, text string, args ...any) {
	t.notes = append(t.notes, note{level, "discover: " + text, args})
}

// enter finds or creates the entry of an id; nil if the table is full.
func (t *table) enter(now time.Time, id cache.NodeID, source string) (e *entry, fresh bool) {
	if e := t.members[id]; e != nil {
		if rank(source) > rank(e.m.Source) {
			e.m.Source = source
		}
		return e, false
	}
	if len(t.members) >= MaxMembers {
		t.counts.Refused++
		return nil, false
	}
	e = &entry{m: Member{ID: id, Source: source}, seen: now}
	t.members[id] = e
	return e, true
}

// found logs a member once, with the interface on which its packet arrived.
func (t *table) found(e *entry, addrs []string, on string) {
	if e.logged {
		return
	}
	e.logged = true
	t.note(slog.LevelInfo, "peer found", "member", name(&e.m), "id", e.m.ID, "addr", strings.Join(addrs, " "), "by", e.m.Source, "interface", on)
}

// rank orders the sources: how a member was found is more informative than a later hello on a
// link.
func rank(source string) int {
	return slices.Index([]string{Peer, Link, DNS, Static, Multicast}, source)
}

// claim records that a member was reached, or is reported, at an address. Other members keep
// the same address: it may lead to several in turn (a floating address, a load balancer,
// containers behind NAT), or be reassigned. A configured address belongs to the member that it
// led to last.
func (t *table) claim(now time.Time, e *entry, addr string) (changed bool) {
	e.places, changed = putPlace(e.places, addr, now)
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
func (t *table) leadsHere(now time.Time, addr string) (own, moved bool) {
	at, own := t.own[addr]
	if own && now.Sub(at) >= t.interval {
		delete(t.own, addr)
		return false, true
	}
	return own, false
}

func (e *entry) has(addr string) bool {
	return slices.ContainsFunc(e.places, func(p place) bool { return p.addr == addr })
}

// remove drops a member. Its addresses from the configuration remain.
func (t *table) remove(now time.Time, id cache.NodeID) {
	var seq uint32
	if e := t.members[id]; e != nil {
		seq = e.seq
	}
	delete(t.members, id)
	t.unbind(id)
	t.depart(now, id, seq)
}

// depart records that an id has left.
func (t *table) depart(now time.Time, id cache.NodeID, seq uint32) {
	if d, known := t.gone[id]; known || len(t.gone) < MaxMembers {
		t.gone[id] = departure{at: now, seq: max(seq, d.seq)}
	}
}

// linked records that a link came up or ended.
func (t *table) linked(now time.Time, id cache.NodeID, up bool) (changed bool) {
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
		t.note(slog.LevelInfo, "peer left", "member", name(&e.m), "id", id)
		t.remove(now, id)
		return true
	}
	return false
}

// left handles a goodbye on a link. No packet brings that id back, whatever its number: datagrams
// are not ordered with the link, and a node announces itself until its links have ended.
func (t *table) left(now time.Time, id cache.NodeID) (changed bool) {
	if e := t.members[id]; e != nil {
		t.note(slog.LevelInfo, "peer left", "member", name(&e.m), "id", id)
	}
	t.depart(now, id, math.MaxUint32)
	return t.ended(now, id)
}

// ended records that a member's process has ended. That may be wrong, so a later packet counts.
func (t *table) ended(now time.Time, id cache.NodeID) (changed bool) {
	_, changed = t.members[id]
	t.remove(now, id)
	return changed
}

// retract drops a member that was known only from reports by others.
func (t *table) retract(id cache.NodeID) (changed bool) {
	e := t.members[id]
	if e == nil || t.links[id] || e.m.Source != Peer {
		return false
	}
	t.note(slog.LevelInfo, "peer dropped: no peer reports it any more", "member", name(&e.m), "id", id)
	delete(t.members, id)
	t.unbind(id)
	return true
}

// expire drops members, addresses and departures that are too old.
func (t *table) expire(now time.Time) (changed bool) {
	for id, e := range t.members {
		if !t.links[id] && now.Sub(e.seen) >= t.timeout {
			t.note(slog.LevelInfo, "peer dropped: no packet and no link", "member", name(&e.m), "id", id, "since", e.seen)
			delete(t.members, id)
			t.unbind(id)
			changed = true
			continue
		}
		var fewer bool
		if e.places, fewer = agePlaces(e.places, t.timeout); fewer {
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

// lonely reports whether no member is known from packets.
func (t *table) lonely() bool {
	for _, e := range t.members {
		if !e.packet.IsZero() {
			return false
		}
	}
	return true
}

// list returns all members.
func (t *table) list(now time.Time) []Member {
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
func (t *table) member(now time.Time, e *entry) Member {
	m := e.m
	m.Addrs = slices.DeleteFunc(order(e.places, t.loopback), func(a string) bool {
		_, own := t.own[a]
		m.Self = m.Self || own
		return own
	})
	for _, s := range t.seeds {
		if s.id != m.ID {
			continue
		}
		m.Static = true
		if rank(s.source) > rank(m.Source) {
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
func (t *table) stale(now time.Time, e *entry) bool {
	limit := time.Duration(staleAfter * float64(t.interval))
	if e.packet.IsZero() {
		return !t.links[e.m.ID] && now.Sub(e.seen) > limit
	}
	return now.Sub(e.packet) > limit
}

// name returns a member's name as shown to people.
func name(m *Member) string {
	return fmt.Sprintf("%s/%s.%s", m.Host, m.Service, m.Endpoint)
}
