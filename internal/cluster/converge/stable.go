// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"cmp"
	"math"
	"slices"

	"lateral/cache"
)

// Stable returns the stable time S: every write up to S has reached all members. It returns 0 if no
// such time is known. S decreases only through Withdraw. The call costs one atomic load.
func (f *Frontier) Stable() uint64 { return f.stable.Load() }

// Direct returns the stable time computed only from reports that each member sent to this node
// directly, and that therefore arrived after the member's changes. S can be ahead of it by adopting
// another node's stable time (Told). In that interval, a member may still send a change that it
// made before it received a removal.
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

// SlowestMember returns the member that limits the stable time, and the time to which it is limited.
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

// Progress returns the time up to which this node has all of a member's writes, and the member's
// last accepted F, or 0 if there is none.
func (f *Frontier) Progress(id cache.NodeID) (heard, told uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[id]; m != nil {
		return m.heard, m.reportedFrontier
	}
	return 0, 0
}

// waitedFor reports whether S must wait for the member's F. It need not if the member receives no
// changes, or has exited and so holds no elements.
func (m *memberState) waitedFor() bool { return m.Receives && m.Standing == Counting }

// minHeard returns F.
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

// recompute releases the departed members that have been handed over, and updates the stable time.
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

// everywhere returns the stable time for the current members. Unlike S, it decreases when a new
// member joins.
func (f *Frontier) everywhere() uint64 {
	s := f.minHeard()
	for _, m := range f.snapshot().all {
		if m.waitedFor() {
			s = min(s, m.reportedFrontier)
		}
	}
	return s
}

// advanceStable raises S to s, unless Await, Withdraw or a full member set prevents that.
func (f *Frontier) advanceStable(s uint64) {
	if f.awaitingMembers || f.withdrawn || len(f.members) >= MaxMembers-1 {
		return
	}
	f.stable.Store(max(s, f.stable.Load()))
}

// handedOver reports whether this node has every change of the departed member d that any other
// member has. To get there, it schedules a sync round with each other member, once none of d's
// changes can arrive at either end any more.
func (f *Frontier) handedOver(d *memberState) bool {
	all := true
	for id, m := range f.members {
		if m.Standing != Counting { // This member has exited too, and is handed over separately.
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
			if s.Standing != Gone && !d.listed { // m still counts this former member, so list it again.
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

// unlist removes former members from Set when no member counts them any more.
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
