// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"cmp"
	"math"
	"slices"

	"lateral/cache"
)

// Stable returns S: everything that was written up to then is replicated to all members; 0 if
// no such time is known. Only Withdraw lowers it, and costs one atomic load.
func (f *Frontier) Stable() uint64 { return f.stable.Load() }

// Direct returns the part of S that all members have reported to this node themselves, and so behind their changes.
// A member that S has passed by the word of another (Told) may still send a change that it made before it had a
// removal from that time.
func (f *Frontier) Direct() uint64 { return f.direct.Load() }

// F returns this node's F, and the version of the set (Set) over which it is computed.
func (f *Frontier) F() (frontier, version uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.minHeard(), f.version
}

// Set returns this node's set of members, itself included, its F over them, the time up to
// which everything is replicated to all of them, and the version of the set. The set must not
// be changed.
func (f *Frontier) Set() (set []Member, frontier, everywhere, version uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	set = f.snapshot().set
	return set, f.minHeard(), f.everywhere(), f.version
}

// A memberSnapshot has the members in the forms that each heartbeat of each link needs. It is only
// rebuilt for a new version, which is rare.
type memberSnapshot struct {
	version uint64
	all     []*memberState
	leaving []*memberState // whose process has ended
	listed  int            // number of listed former members
	set     []Member       // what Set returns
}

// snapshot returns the roll of the current version.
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

// Holding returns the member that holds S back, and the time at which it does.
func (f *Frontier) Holding() (id cache.NodeID, at uint64) {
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

// Progress returns up to when this node has everything that a member wrote, and the member's
// last F, 0 if none has counted.
func (f *Frontier) Progress(id cache.NodeID) (heard, told uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[id]; m != nil {
		return m.heard, m.reportedFrontier
	}
	return 0, 0
}

// waitedFor reports whether a member's F counts for S: a process that has ended holds nothing.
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

// recompute updates what follows from a change: the members that have gone, and S.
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

// everywhere returns S for the current members. Unlike S itself it decreases when a new one
// joins.
func (f *Frontier) everywhere() uint64 {
	s := f.minHeard()
	for _, m := range f.snapshot().all {
		if m.waitedFor() {
			s = min(s, m.reportedFrontier)
		}
	}
	return s
}

// advanceStable advances S.
func (f *Frontier) advanceStable(s uint64) {
	if f.awaitingMembers || f.withdrawn || len(f.members) >= MaxMembers-1 {
		return
	}
	f.stable.Store(max(s, f.stable.Load()))
}

// handedOver reports whether this node has all that any other has of a departed member. For
// that it requests a round of syncs with each other member, beginning after nothing more could
// arrive at either end.
func (f *Frontier) handedOver(d *memberState) bool {
	all := true
	for id, m := range f.members {
		if m.Standing != Counting { // its process has ended too, and has its own rounds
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

// depart records that nothing more of a dead member can arrive.
func (f *Frontier) depart(m *memberState) {
	if m.Standing == Dead && !m.linked {
		m.Standing, m.rounds = Departed, map[cache.NodeID]uint64{}
		f.version++
	}
}

func (f *Frontier) release(m *memberState) {
	delete(f.members, m.ID)
	f.remember(m.ID)
	f.version++
}

// remember prevents an id from coming back, as long as there is room.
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

// applyMemberSet updates this node's members from the set that a member has sent.
func (f *Frontier) applyMemberSet(m *memberState, set []Member) {
	m.set, m.coveredVersion = make(map[cache.NodeID]Standing, len(set)), 0
	for _, s := range set {
		m.set[s.ID] = s.Standing
		d := f.gone[s.ID]
		switch {
		case s.ID == f.self:
		case f.lapsed[s.ID] && s.Standing == Counting:
		case d != nil:
			if s.Standing != Gone && !d.listed { // the member knows it from others
				d.listed = true
				f.version++
			}
		case s.Standing == Gone && f.members[s.ID] == nil: // it never counted here
		default:
			f.learn(s)
		}
	}
}

// learn adds a member that another one counts.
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
