// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"cmp"
	"math"
	"slices"

	"lateral/internal/base/cache"
)

// Stable returns the stable time S: every write up to S has reached all members. It returns 0 if no
// such time is known. S decreases only through Withdraw. The call costs one atomic load.
func (f *Frontier) Stable() uint64 { return f.stable.Load() }

// Direct returns the time up to which all members have every write, counting only reports that each
// member sent to this node itself. Such a report arrives after the member's earlier changes.
//
// Stable can be later, because it also adopts times that other nodes have computed (RecordReport).
// For a removal between the two times, a member may still send a change that it made before it
// received the removal.
func (f *Frontier) Direct() uint64 { return f.direct.Load() }

// F returns this node's frontier, the time up to which it has every member's writes, and the
// version of the member set used to compute it.
func (f *Frontier) F() (frontier, version uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.minHeard(), f.version
}

// Set returns this node's member set including itself, its frontier F, the time up to which every
// write has reached all of those members, and the version of the set. The caller must not modify
// set.
func (f *Frontier) Set() (set []Member, frontier, everywhere, version uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	set = f.snapshot().set
	return set, f.minHeard(), f.everywhere(), f.version
}

// A memberSnapshot caches the lists of members that every heartbeat needs. It is rebuilt only when
// the member set changes, which is rare.
type memberSnapshot struct {
	version uint64
	all     []*memberState
	leaving []*memberState // members whose process has exited
	listed  int            // number of listed former members
	set     []Member       // what Set returns
}

// snapshot returns the memberSnapshot for the current version, rebuilding it if necessary. f.mu
// must be held.
func (f *Frontier) snapshot() *memberSnapshot {
	if f.cachedSnapshot != nil && f.cachedSnapshot.version == f.version {
		return f.cachedSnapshot
	}
	r := &memberSnapshot{version: f.version, all: make([]*memberState, 0, len(f.members)), set: make([]Member, 0, len(f.members)+1)}
	r.set = append(r.set, Member{ID: f.self, Receives: true})
	for _, m := range f.members {
		r.all = append(r.all, m)
		r.set = append(r.set, m.Member)
		if m.Standing != Counting {
			r.leaving = append(r.leaving, m)
		}
	}
	for id, d := range f.gone {
		if d.listed {
			r.listed++
			r.set = append(r.set, Member{ID: id, Standing: Gone})
		}
	}
	slices.SortFunc(r.set, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	f.cachedSnapshot = r
	return r
}

// SlowestMember returns the member that is furthest behind, and so limits the time up to which all
// members have every write. It also returns that limit.
func (f *Frontier) SlowestMember() (id cache.NodeID, at uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at = math.MaxUint64
	for _, m := range f.members {
		if t := m.heard; t < at {
			id, at = m.ID, t
		}
		if m.waitedFor() && m.reportedFrontier < at {
			id, at = m.ID, m.reportedFrontier
		}
	}
	return id, at
}

// Progress returns the time up to which this node has all of a member's writes, and the time up to
// which that member has reported having all members' writes. Each is 0 if unknown.
func (f *Frontier) Progress(id cache.NodeID) (heard, told uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[id]; m != nil {
		return m.heard, m.reportedFrontier
	}
	return 0, 0
}

// waitedFor reports whether tombstones must be kept until the member has received them. That is
// unnecessary if the member receives no changes, or has exited and so holds no elements.
func (m *memberState) waitedFor() bool { return m.Receives && m.Standing == Counting }

// minHeard returns the time up to which this node has the writes of all members, or 0 if there are
// no members.
func (f *Frontier) minHeard() uint64 {
	least := uint64(math.MaxUint64)
	for _, m := range f.snapshot().all {
		least = min(least, m.heard)
	}
	if len(f.members) == 0 {
		return 0
	}
	return least
}

// recompute drops the exited members whose last changes have been fetched from the other members,
// and updates the stable time.
func (f *Frontier) recompute() {
	for _, m := range f.snapshot().leaving {
		if m.Standing == Departed && f.handedOver(m) {
			f.release(m)
		}
	}
	if f.snapshot().listed > 0 {
		f.unlist()
	}
	s := f.everywhere()
	f.direct.Store(max(s, f.direct.Load()))
	f.advanceStable(s)
}

// everywhere returns the time up to which all current members have every write. Unlike Stable, it
// decreases when a new member joins.
func (f *Frontier) everywhere() uint64 {
	s := f.minHeard()
	for _, m := range f.snapshot().all {
		if m.waitedFor() {
			s = min(s, m.reportedFrontier)
		}
	}
	return s
}

// advanceStable raises the stable time (up to which all members have every write) to s. It does
// nothing while Await or Withdraw is in effect, or while the member set is full.
func (f *Frontier) advanceStable(s uint64) {
	if f.awaitingMembers || f.withdrawn || len(f.members) >= MaxMembers-1 {
		return
	}
	f.stable.Store(max(s, f.stable.Load()))
}

// handedOver reports whether this node has fetched, from all other members, the changes that the
// exited member d delivered only to them. That takes one sync round with each member. handedOver
// schedules the round as soon as that member reports that no more of d's changes can reach it.
func (f *Frontier) handedOver(d *memberState) bool {
	all := true
	for id, m := range f.members {
		if m.Standing != Counting { // This member has exited too, so there is nothing to sync with.
			continue
		}
		at, due := d.rounds[id]
		if !due && m.set[d.ID] >= Departed {
			f.tick++
			d.rounds[id], at = f.tick, f.tick
		}
		if !due || at != 0 {
			all = false
		}
	}
	return all
}

func (f *Frontier) died(m *memberState) {
	if m.Standing == Counting {
		m.Standing = Dead
		f.version++
		f.depart(m)
	}
}

// depart advances a Dead member to Departed once its link is closed, since no more of its changes
// can arrive.
func (f *Frontier) depart(m *memberState) {
	if m.Standing == Dead && !m.linked {
		m.Standing, m.rounds = Departed, map[cache.NodeID]uint64{}
		f.version++
	}
}

// release turns a member into a former member.
func (f *Frontier) release(m *memberState) {
	delete(f.members, m.ID)
	f.remember(m.ID)
	f.version++
}

// remember records a former member so that its ID cannot rejoin. If too many are recorded, it first
// discards some that are no longer listed.
func (f *Frontier) remember(id cache.NodeID) {
	for old, d := range f.gone {
		if len(f.gone) < MaxMembers/2 {
			break
		}
		if !d.listed {
			delete(f.gone, old)
		}
	}
	f.gone[id] = &formerMember{listed: true}
}

// applyMemberSet stores the member set that m has sent, and updates this node's members from it.
func (f *Frontier) applyMemberSet(m *memberState, set []Member) {
	m.set, m.coveredVersion = make(map[cache.NodeID]Standing, len(set)), 0
	for _, s := range set {
		m.set[s.ID] = s.Standing
		d := f.gone[s.ID]
		switch {
		case s.ID == f.self:
		case f.lapsed[s.ID] && s.Standing == Counting:
		case d != nil:
			// The sender has not finished with this former member, so include it in Set again.
			if s.Standing != Gone && !d.listed {
				d.listed = true
				f.version++
			}
		case s.Standing == Gone && f.members[s.ID] == nil: // It was never a member here.
		default:
			f.learn(s)
		}
	}
}

// learn adds a member that was reported by another node or by an operator.
func (f *Frontier) learn(s Member) {
	known := f.members[s.ID] != nil
	delete(f.lapsed, s.ID)
	m := f.addMember(s.ID)
	if m == nil {
		return
	}
	if !known {
		m.Receives = s.Receives
	}
	if s.Standing != Counting {
		f.died(m)
	}
}

// unlist removes former members from the result of Set once every current member has finished with
// them.
func (f *Frontier) unlist() {
	for id, d := range f.gone {
		if !d.listed {
			continue
		}
		needed := false
		for _, m := range f.members {
			s, there := m.set[id]
			needed = needed || m.set == nil || there && s != Gone
		}
		if !needed {
			d.listed = false
			f.version++
		}
	}
}

// covers reports whether a member's set includes all members of this node.
func (f *Frontier) covers(m *memberState) bool {
	if m.coveredVersion == f.version {
		return true
	}
	for id := range f.members {
		if _, ok := m.set[id]; !ok {
			return false
		}
	}
	_, ok := m.set[f.self]
	if ok {
		m.coveredVersion = f.version
	}
	return ok
}
