// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"math"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
)

// versionAgeMillis returns how many ms ago the version time t was, or -1 if t is 0.
func (m *Mesh) versionAgeMillis(t uint64) int64 {
	if t == 0 {
		return -1
	}
	return max(m.c.Now().UnixMilli()-cache.Stamp{Time: t}.UnixMilli(), 0)
}

// replicationLag returns two ages in ms. Millis is how far the member is behind in receiving all
// members' writes. Heard is how far this node is behind in receiving that member's writes.
func (m *Mesh) replicationLag(id cache.NodeID) cache.Behind {
	heard, told := m.frontier.Progress(id)
	return cache.Behind{Millis: m.versionAgeMillis(told), Heard: m.versionAgeMillis(heard)}
}

func (m *Mesh) stableStatus() (st cache.StableStatus) {
	s := m.Stable()
	st.Known, st.Millis = s != 0, max(m.versionAgeMillis(s), 0)
	id, linked := m.slowestMember()
	if p := m.firstUnmetPeer(); p != nil {
		if st.Holder = strings.Join(p.Addrs, ", "); p.Host != "" {
			st.Holder = p.Host + "/" + p.Service + "." + p.Endpoint
		}
	} else if id != 0 {
		st.Holder, st.Linked = m.memberList.NameOf(id), linked
	}
	return st
}

// slowestMember returns the member that is furthest behind, and so delays the purging of
// tombstones. It also reports whether that member is linked. A member without a link is preferred,
// because the linked members may be waiting for it too.
func (m *Mesh) slowestMember() (id cache.NodeID, linked bool) {
	up := map[cache.NodeID]bool{m.ID(): true}
	for _, p := range m.memberList.Linked() {
		up[p.id] = true
	}
	set, _, _, _ := m.frontier.Set()
	least := uint64(math.MaxUint64)
	for _, s := range set {
		if heard, _ := m.frontier.Progress(s.ID); !up[s.ID] && s.Standing != converge.Gone && heard < least {
			id, least = s.ID, heard
		}
	}
	if id != 0 {
		return id, false
	}
	id, _ = m.frontier.SlowestMember()
	return id, true
}

// Silence returns the longest period for which removals by a linked peer may not have reached this
// node. ok is false if the period is unknown for any linked peer.
func (m *Mesh) Silence() (d time.Duration, ok bool) {
	for _, p := range m.memberList.Linked() {
		if !m.isCounted(p) {
			continue
		}
		heard := m.replicationLag(p.id).Heard
		if heard < 0 {
			return 0, false
		}
		d = max(d, time.Duration(heard)*time.Millisecond)
	}
	return d, true
}
