// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
)

// tryFound founds (bootstraps) the first group once enough processes are linked, none of them is in
// a group, and all have announced the same set of IDs. That set is the initial Raft configuration,
// and its hash is the group's ID.
//
// While links are still forming, the same processes may start two groups with different sets of
// IDs. Each Raft ID joins only one group, so at most one of these groups gets a majority. The group
// without a majority has committed no data, and is abandoned.
//
// Founding must also not duplicate a group that exists behind a network partition. Each process
// therefore records the names of its group's members (see rememberMembers), and after a restart
// waits for those members before it founds a group. If Config.Founders is set, it waits for that
// many processes instead. Processes that have no recorded names and know of no other process cannot
// be told from a new cluster, and may found a second group. rivalPeer detects when two groups meet.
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

// candidates returns the linked processes that could found a group, including this process, ordered
// by ID.
func (m *member) candidates() []*peer {
	return slices.DeleteFunc(slices.Clone(m.peers), func(p *peer) bool {
		linked := p.id == m.id || slices.Contains(m.linked, p.addr())
		return !linked || !m.reachable(p) || p.group != 0 || p.Leaving || p.Failed
	})
}

// founders returns the sorted IDs of the processes that may found a group now, or nil if founding
// has to wait.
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

// foundingObstacle explains why the candidates in all may not found a group yet. why is "" if they
// may.
func (m *member) foundingObstacle(all []*peer) (why, advice string) {
	need := m.Founders
	for _, p := range all {
		need = max(need, p.Founders)
	}
	needsCompany := m.Founders == 0 && !m.Standalone
	// If the former members cannot be recorded on disk, require three founders. Otherwise two
	// members of a group of three could restart behind a partition and found a second group.
	if needsCompany && m.Remember == nil {
		need = max(need, minVoters)
	}
	absent := slices.DeleteFunc(slices.Clone(m.Former), func(name string) bool {
		return slices.ContainsFunc(all, func(p *peer) bool { return p.name() == name })
	})
	// Two processes suffice only if they are on different hosts. Two services on one host discover
	// each other even if multicast between hosts is blocked, so they could miss an existing group.
	twoHosts := slices.ContainsFunc(all, func(p *peer) bool { return p.Host != m.Host })
	tooFew := len(all) < need
	switch {
	case tooFew:
		return fmt.Sprintf("%d of the %d processes needed to form the group are linked; start the others, or set Founders to the number that you run", len(all), need), cache.AdviceOther
	case m.Founders == 0 && len(absent) > 0:
		return fmt.Sprintf("waiting for %s, where the group from before the restart may still work; if they are permanently gone, recover the region", strings.Join(absent, ", ")), cache.AdviceRecover
	case m.unlinked != "":
		return fmt.Sprintf("waiting for a link to %s, where a group may exist; if it is not a member, remove it from the list of peers or set Founders, and if it is permanently gone, recover the region", m.unlinked), cache.AdviceRecover
	case needsCompany && len(all) < minVoters && !twoHosts:
		return "no other host with the region is linked; start one, or set Founders to the number of processes if this host is the only one", cache.AdviceOther
	case !slices.ContainsFunc(all, func(p *peer) bool { return !p.Witness }):
		return "all linked processes are witnesses; set Witness=true on one only", cache.AdviceOther
	}
	return "", ""
}

// rememberMembers keeps m.Former up to date with the names of the group's other members and of the
// processes that are about to join, and passes changes to Config.Remember.
//
// A name is dropped only while the group has a leader. So as long as a group exists, the list of
// each former member contains a current member, or a former member that left later. Founding a new
// group needs every process that any founder lists. It therefore needs a current member, which
// refuses because it is already in a group.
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
	// Keep the old names while there is no working leader, or while some member's name is unknown.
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
