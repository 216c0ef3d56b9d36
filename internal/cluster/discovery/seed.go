// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// maxAnswers limits the addresses kept per DNS name, so that a huge answer cannot exhaust memory.
const maxAnswers = 1024

// A seed is an address from the configuration or from DNS.
type seed struct {
	addr      string
	source    string       // Static, DNS
	name      string       // for DNS, the name that was looked up
	id        cache.NodeID // the member that last answered at this address; 0 if unknown
	own       bool         // the address led to this endpoint
	suggested bool         // added by Suggest, whose next call may remove it
	looked    time.Time    // when nextRedial last returned this address
}

// addStaticSeeds adds the configured addresses, without duplicates.
func (t *memberTable) addStaticSeeds(addrs []string) {
	for _, a := range addrs {
		if !t.hasSeed(a) {
			t.seeds = append(t.seeds, &seed{addr: a, source: Static})
		}
	}
}

// suggest replaces the suggested addresses.
func (t *memberTable) suggest(addrs []string) (changed bool) {
	n := len(t.seeds)
	t.seeds = slices.DeleteFunc(t.seeds, func(s *seed) bool { return s.suggested && !slices.Contains(addrs, s.addr) })
	changed = len(t.seeds) != n
	for _, a := range addrs {
		if !t.hasSeed(a) {
			t.seeds = append(t.seeds, &seed{addr: a, source: Static, suggested: true})
			changed = true
		}
	}
	return changed
}

// setDNSAnswer replaces the seeds for a DNS name with addrs.
func (t *memberTable) setDNSAnswer(name string, addrs []string) (changed bool) {
	n := len(t.seeds)
	t.seeds = slices.DeleteFunc(t.seeds, func(s *seed) bool { return s.source == DNS && s.name == name && !slices.Contains(addrs, s.addr) })
	changed = len(t.seeds) != n
	t.answers[name] = addrs[:min(len(addrs), maxAnswers)]
	for _, a := range t.answers[name] {
		if t.hasSeed(a) {
			continue
		}
		s := &seed{addr: a, source: DNS, name: name}
		for id, e := range t.members {
			if e.has(a) {
				s.id = id
			}
		}
		_, s.own = t.own[a]
		t.seeds = append(t.seeds, s)
		changed = true
	}
	return changed
}

func (t *memberTable) isOwnSeed(addr string) bool {
	return slices.ContainsFunc(t.seeds, func(s *seed) bool { return s.addr == addr && s.own })
}

func (t *memberTable) linkedAt(addr string) bool {
	for id := range t.links {
		if e := t.members[id]; e != nil && e.has(addr) {
			return true
		}
	}
	return false
}

func (t *memberTable) hasSeed(addr string) bool {
	return slices.ContainsFunc(t.seeds, func(s *seed) bool { return s.addr == addr })
}

// bind records that dialing addr reached the endpoint id.
func (t *memberTable) bind(now time.Time, addr string, id cache.NodeID) (changed bool) {
	if id == 0 {
		return false
	}
	if id == t.self.ID {
		return t.bindSelf(now, addr)
	}
	delete(t.gone, id)
	delete(t.own, addr)
	source := Link
	for _, s := range t.seeds {
		if s.addr == addr {
			source = s.source
		}
	}
	e, fresh := t.findOrAdd(now, id, source)
	if e == nil {
		return false
	}
	e.seen = now
	if fresh {
		e.m.Receive = true // it accepted a connection, so it listens
	}
	return t.recordAddr(now, e, addr) || fresh
}

// bindSelf records that addr leads to this endpoint. A member that was reported at addr stays a
// member. It may be an earlier process of this service, which the mesh detects, or it may share the
// address with this node, as happens behind NAT.
func (t *memberTable) bindSelf(now time.Time, addr string) (changed bool) {
	for _, s := range t.seeds {
		if s.addr == addr && (!s.own || s.id != 0) {
			s.own, s.id, changed = true, 0, true
		}
	}
	_, known := t.own[addr]
	if known || len(t.own) < MaxMembers {
		t.own[addr] = now
	}
	for _, e := range t.members {
		changed = changed || !known && e.has(addr)
	}
	return changed
}

// nextRedial returns the seeds that have already led to a member or to this endpoint, one per call
// in round-robin order. A different member may answer there by now.
func (t *memberTable) nextRedial(now time.Time) (addr string) {
	var first *seed
	for _, s := range t.seeds {
		if (s.own || s.id != 0) && (first == nil || s.looked.Before(first.looked)) {
			first = s
		}
	}
	if first == nil {
		return ""
	}
	first.looked = now
	return first.addr
}

func (t *memberTable) unbind(id cache.NodeID) {
	for _, s := range t.seeds {
		if s.id == id {
			s.id = 0
		}
	}
}
