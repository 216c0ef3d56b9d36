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

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// A member that has had no link for MaxAbsence lapses: tombstones and the log are no longer kept
// for it. If its process does come back, for example after a partition or a suspension, neither
// side can tell which has the better data. So the two merge by comparing version vectors
// (converge.Coverage), which needs no tombstones. Regions restored from files are merged in the
// same way (package repair).

// MaxAbsence is how long removals are remembered for a member without a link.
const MaxAbsence = 90 * 24 * time.Hour

// maxSilent bounds the unlinked members that a hello lists, and the number of long-absent members
// that may come back under their old IDs.
const maxSilent = 512

// silences tracks how long each member has been without a link. Its lock is taken before Mesh.mu.
type silences struct {
	mu sync.Mutex // guards what follows
	// since is when the link was lost, in ms of Config.Now, the clock by which tombstones age.
	since  map[id]int64
	lapsed map[id]bool
}

// IsLongAbsence reports whether two times (ms) are more than MaxAbsence apart.
func IsLongAbsence(since, now int64) bool { return since != 0 && now-since > MaxAbsence.Milliseconds() }

func (m *Mesh) watchSilences(ctx context.Context) error {
	sleep.Every(ctx, m.c.LinkTimeout, func() { m.reconcileSilences() })
	return nil
}

// reconcileSilences updates the record of unlinked members, and stops keeping tombstones for those
// that have been absent for longer than MaxAbsence. It returns the value for hello.Silent.
func (m *Mesh) reconcileSilences() map[id]int64 {
	s, now := &m.silences, m.c.Now().UnixMilli()
	s.mu.Lock()
	defer s.mu.Unlock()
	// Keep the entries of members that have exceeded MaxAbsence, because they may come back, unless
	// their process is known to have exited.
	maps.DeleteFunc(s.lapsed, func(member id, _ bool) bool { return m.frontier.Ended(cache.NodeID(member)) })
	since := map[id]int64{}
	for member := range s.lapsed {
		since[member] = s.since[member]
	}
	// Rebuild the other entries from the member set, which drops members that are linked again.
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

// silentSince returns when a member's absence began. For a member that this process has never met,
// it uses the earliest time reported by a peer. Otherwise, nodes that restart in turn would keep
// resetting the time, and would wait for the member forever.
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

// lapseLocked stops keeping tombstones for a long-absent member. It does not do so if any region is
// strict, meaning that it must never serve a removed value. The caller holds silences.mu.
func (m *Mesh) lapseLocked(member cache.NodeID) {
	m.repairs.ExpectOldData()
	if m.leases.Strict() {
		// The member may be alive and removing elements, which a strict region must not miss. Only
		// an operator can drop it, with Forget.
		return
	}
	m.frontier.DropUnreachable(member)
	m.silences.lapsed[id(member)] = true
	m.memberList.ensure(member).lapsed.Store(true)
	m.c.Logger.Warn("removals are no longer kept for a peer that has been unreachable for 90 days", "member", m.memberList.NameOf(member))
}

// boundSilencesLocked returns the maxSilent most recent absences. Any other member that has
// exceeded MaxAbsence is declared to have exited.
func (m *Mesh) boundSilencesLocked() map[id]int64 {
	s := &m.silences
	latest := maps.Clone(s.since)
	byTime := slices.SortedFunc(maps.Keys(latest), func(a, b id) int { return cmp.Compare(latest[a], latest[b]) })
	for _, member := range byTime[:max(0, len(byTime)-maxSilent)] {
		delete(latest, member)
		if s.lapsed[member] {
			m.frontier.ConfirmExited(cache.NodeID(member))
		}
	}
	return latest
}

// endSilence ends a member's absence before its new link is used. If either side has missed the
// other for longer than MaxAbsence, it discards the results of their earlier sync rounds. It
// returns, by region, how recent the removals are that the peer no longer has a record of.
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
		// The peer purged tombstones during the absence, so this node never received those
		// removals. A sync does not cover elements that are only on a disk tier, so mark all of
		// those as possibly stale.
		if f.Removed > cache.StampAt(since, 0).Time {
			forgot[region] = Forgotten{Removed: f.Removed, Unseen: math.MaxUint64}
		}
	}
	m.c.Logger.Warn("a peer is back after more than 90 days; the data of both sides is merged", "member", h.name())
	return forgot
}
