// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/cache"
)

// tryFound starts the first group when enough processes are linked, none of them is in a group, and
// all have announced the same set of ids. That set is the initial Raft configuration, and its hash
// names the group. An id enters one group only, so of two attempts by the same processes at most
// one gets a majority; the other is abandoned, as it has no data.
//
// Empty processes cannot see a group behind a partition. Therefore each waits for the members that
// its predecessor knew (see remember), or else for Founders processes. A second group needs processes
// that have no such record and know of no other, which no rule can tell from a new cluster. See also rival.
func (m *member) tryFound() {
	ids, view := m.founders(), uint64(0)
	if ids != nil {
		view = xxh3.Hash(appendNumbers(nil, ids...)) | 1
	}
	if view != m.foundingHash {
		m.foundingHash, m.foundingHashSince = view, m.ticks
	}
	if view == 0 {
		return
	}
	agreed := !slices.ContainsFunc(ids, func(id uint64) bool { return m.peer(id).View != view })
	if agreed {
		m.start(view, ids)
		m.founder = true
	}
}

// candidates returns the linked processes that can found a group, this one too, ordered by id.
func (m *member) candidates() []*peer {
	return slices.DeleteFunc(slices.Clone(m.peers), func(p *peer) bool {
		linked := p.id == m.id || slices.Contains(m.linked, p.addr())
		return !linked || !m.reachable(p) || p.group != 0 || p.Leaving || p.Failed
	})
}

// founders returns the sorted ids with which a group may be founded now, or nil.
func (m *member) founders() (ids []uint64) {
	all := m.candidates()
	if len(all) <= len(m.linked) {
		return nil
	}
	if why, _ := m.foundingObstacle(all); why != "" || m.failure != nil || m.leaving {
		return nil
	}
	for _, p := range all {
		ids = append(ids, p.id)
	}
	return ids
}

// foundingObstacle says why some candidates may not found a group, "" if they may.
func (m *member) foundingObstacle(all []*peer) (why, advice string) {
	need := m.Founders
	for _, p := range all {
		need = max(need, p.Founders)
	}
	needsCompany := m.Founders == 0 && !m.Standalone
	if needsCompany && m.Remember == nil { // without a record, two of three members could restart and found a group
		need = max(need, minVoters)
	}
	absent := slices.DeleteFunc(slices.Clone(m.Former), func(name string) bool {
		return slices.ContainsFunc(all, func(p *peer) bool { return p.name() == name })
	})
	// Two services on one host discover each other even if multicast between hosts is blocked.
	twoHosts := slices.ContainsFunc(all, func(p *peer) bool { return p.Host != m.Host })
	tooFew := len(all) < need
	switch {
	case tooFew:
		return fmt.Sprintf("%d of the %d processes that found the group are linked; start the others, or set Founders to the number that you run", len(all), need), cache.AdviceOther
	case m.Founders == 0 && len(absent) > 0:
		return fmt.Sprintf("waiting for %s, where the group from before the restart may still work; if they have ended for good, recover the region", strings.Join(absent, ", ")), cache.AdviceRecover
	case m.unlinked != "":
		return fmt.Sprintf("waiting for a link to %s, where a group may exist; if it is no member, remove it from the list of peers or set Founders, and if it has ended, recover the region", m.unlinked), cache.AdviceRecover
	case needsCompany && len(all) < minVoters && !twoHosts:
		return "no other host with the region is linked; start one, or set Founders to the number of processes if this host is the only one", cache.AdviceOther
	case !slices.ContainsFunc(all, func(p *peer) bool { return !p.Witness }):
		return "all linked processes are witnesses; set Witness=true on one only", cache.AdviceOther
	}
	return "", ""
}

// rememberMembers keeps Former up to date: the names of the group's other members, and of those that are
// about to join. A name is dropped only while the group has a leader. So while a group exists, the
// list of each former member names a current member, or a former one that left later. Founding needs
// all processes that any founder lists, and hence a current member, which prevents it.
func (m *member) rememberMembers() {
	if m.raft == nil {
		return
	}
	var names []string
	complete := m.connected()
	for _, id := range slices.Concat(m.conf.GetVoters(), m.conf.GetLearners()) {
		if name, ok := m.knownName(id); ok {
			names = append(names, name)
		} else {
			complete = false
		}
	}
	for _, p := range m.peers {
		if m.reachable(p) && !p.Leaving {
			names = append(names, p.name())
		}
	}
	if !complete {
		names = append(names, m.Former...)
	}
	slices.Sort(names)
	own := m.Host + "/" + m.Service
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == own })
	if m.Existed && slices.Equal(names, m.Former) {
		return
	}
	m.Former, m.Existed = names, true
	if m.Remember != nil {
		m.Remember(names)
	}
}
