// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// A member without a link lapses after MaxAbsence: tombstones and the log are no longer kept for it. If its
// process does come back, as after a partition or a suspension, neither side can tell which has the better
// data. So they merge as restored regions do, by their coverages, which need no tombstones (package repair).

// MaxAbsence is how long removals are remembered for a member without a link.
const MaxAbsence = 90 * 24 * time.Hour

// maxSilent bounds hello.Silent, and the number of lapsed members that may come back under their ids.
const maxSilent = 512

// silences has the members without a link. Its lock is taken before Mesh.mu.
type silences struct {
	mu     sync.Mutex   // guards what follows
	since  map[id]int64 // ms by Config.Now, the clock by which tombstones age
	lapsed map[id]bool
}

// IsLongAbsence reports whether two times (ms) are more than MaxAbsence apart.
func IsLongAbsence(since, now int64) bool { return since != 0 && now-since > MaxAbsence.Milliseconds() }

func (m *Mesh) watchSilences(ctx context.Context) error {
	sleep.Every(ctx, m.c.LinkTimeout, func() { m.reconcileSilences() })
	return nil
}

// reconcileSilences lets members lapse, and returns hello.Silent.
func (m *Mesh) reconcileSilences() map[id]int64 {
	s, now := &m.silences, m.c.Now().UnixMilli()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.lapsed, func(member id, _ bool) bool { return m.frontier.Ended(cache.NodeID(member)) })
	since := map[id]int64{}
	for member := range s.lapsed {
		since[member] = s.since[member]
	}
	set, _, _, _ := m.frontier.Set()
	for _, member := range set {
		if member.ID == m.ID() || m.memberList.HasLink(member.ID) {
			continue
		}
		began := s.since[id(member.ID)]
		if began == 0 {
			began = m.silentSince(member.ID, now)
		}
		since[id(member.ID)] = began
		if IsLongAbsence(began, now) {
			m.lapseLocked(member.ID)
		}
	}
	s.since = since
	return m.boundSilencesLocked()
}

// silentSince takes the time of a member that this process has never met from its peers. Else nodes that
// restart in turn would wait for it for ever.
func (m *Mesh) silentSince(member cache.NodeID, now int64) int64 {
	since := now
	if m.memberList.metName(member) != "" {
		return since
	}
	for _, p := range m.memberList.All() {
		p.mu.Lock()
		since = min(since, cmp.Or(p.lastHello.Silent[id(member)], now))
		p.mu.Unlock()
	}
	return since
}

// lapseLocked is called with silences.mu.
func (m *Mesh) lapseLocked(member cache.NodeID) {
	m.repairs.ExpectOldData()
	if m.leases.Strict() {
		return // it may still be removing elements of strict regions; see Forget
	}
	m.frontier.Lapse(member)
	m.silences.lapsed[id(member)] = true
	m.memberList.ensure(member).lapsed.Store(true)
	m.c.Logger.Warn("removals are no longer kept for a peer that has been unreachable for 90 days", "member", m.memberList.NameOf(member))
}

// boundSilencesLocked returns the latest maxSilent silences. The lapsed members before them count as ended.
func (m *Mesh) boundSilencesLocked() map[id]int64 {
	s := &m.silences
	latest := maps.Clone(s.since)
	byTime := slices.SortedFunc(maps.Keys(latest), func(a, b id) int { return cmp.Compare(latest[a], latest[b]) })
	for _, member := range byTime[:max(0, len(byTime)-maxSilent)] {
		delete(latest, member)
		if s.lapsed[member] {
			m.frontier.Vouched(cache.NodeID(member))
		}
	}
	return latest
}

// endSilence is called before a link is used. If either side has missed the other for longer than MaxAbsence,
// their earlier comparisons become void. It returns what the peer has forgotten.
func (m *Mesh) endSilence(p *Member, h *hello) map[string]Forgotten {
	s, now, forgot := &m.silences, m.c.Now().UnixMilli(), h.forgot()
	s.mu.Lock()
	defer s.mu.Unlock()
	since := min(cmp.Or(s.since[h.ID], now), cmp.Or(h.Silent[id(m.ID())], now))
	delete(s.since, h.ID)
	delete(s.lapsed, h.ID)
	lapsed := p.lapsed.Swap(false)
	if !lapsed && !IsLongAbsence(since, now) {
		return forgot
	}
	m.repairs.ExpectOldData()
	m.frontier.Gap(p.id)
	m.repairs.StartOver(p)
	for region, f := range forgot {
		if f.Removed > cache.StampAt(since, 0).Time { // no comparison covers what is only on a disk tier
			forgot[region] = Forgotten{Removed: f.Removed, Unseen: math.MaxUint64}
		}
	}
	m.c.Logger.Warn("a peer is back after more than 90 days; the data of both sides is merged", "member", h.name())
	return forgot
}
