// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"slices"
	"time"

	"lateral/cache"
)

// maxAnswers bounds the addresses kept per DNS name.
const maxAnswers = 1024

// A seed is an address from the configuration or from DNS.
type seed struct {
	addr      string
	source    string       // Static, DNS
	name      string       // DNS: the name that was looked up
	id        cache.NodeID // the member that answered at it; 0: unknown
	own       bool         // it led to this endpoint
	suggested bool         // by Suggest, which may take it back
	looked    time.Time    // when again last returned it
}

// addStaticSeeds adds the addresses of the configuration.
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

// setDNSAnswer replaces the addresses of a DNS name.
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

// bind records where dialling an address led.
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
		e.m.Receive = true // it was dialled
	}
	return t.recordAddr(now, e, addr) || fresh
}

// bindSelf records that an address leads to this endpoint. A member that was reported there
// remains one: it may be an earlier process of this service, which the mesh finds out, or
// share the address with this node, as behind NAT.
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

// nextRedial returns the least recently returned configured address among those that have led
// somewhere, because another member may answer there now.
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
