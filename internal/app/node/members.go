// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

// Silent returns the members of this node's meshes that count though no link leads to them.
// See package lateral.
func (n *Node) Silent() []cache.SilentMember {
	out := []cache.SilentMember{}
	for _, e := range n.endpoints {
		out = append(out, e.mesh.Silent()...)
		for _, member := range e.storedMembers() {
			name := member.Name + "." + e.name
			listed := slices.ContainsFunc(out, func(s cache.SilentMember) bool { return s.Name == name })
			if member.Missing && member.Until != 0 && !listed {
				out = append(out, cache.SilentMember{Endpoint: e.name, Name: name})
			}
		}
		for _, h := range e.missingHosts() {
			out = e.withHost(out, h)
		}
	}
	return out
}

// Forget tells all members that silent ones are gone for good. See package lateral.
func (n *Node) Forget(member string) ([]cache.SilentMember, error) {
	gone := n.forgetMember(member)
	for _, e := range n.endpoints {
		for _, h := range e.missingHosts() {
			byMemberID := slices.ContainsFunc(gone, func(s cache.SilentMember) bool { return s.ID == member && s.Name == h.Name+"."+e.name })
			if !byMemberID && !e.isCalled(h, member) {
				continue
			}
			if err := e.remove(n.life, h); err != nil {
				return gone, err
			}
			gone = e.withHost(gone, h)
		}
	}
	if len(gone) == 0 {
		return nil, fmt.Errorf("%w %.200q", cache.ErrNoMember, member)
	}
	return gone, nil
}

// forgetMember is the part of Forget for the regions that are not ordered.
func (n *Node) forgetMember(member string) (gone []cache.SilentMember) {
	for _, e := range n.endpoints {
		for _, s := range e.mesh.Forget(member) {
			n.log.Warn("peer removed by operator",
				"member", s.Name, "id", s.ID, "endpoint", e.name, "dropped", s.Dropped)
			gone = append(gone, s)
		}
	}
	gone = n.forgetExact(member, gone)
	for _, e := range n.endpoints {
		for _, name := range e.repairer.ForgetStored(member) {
			name += "." + e.name
			if !slices.ContainsFunc(gone, func(s cache.SilentMember) bool { return s.Name == name }) {
				gone = append(gone, cache.SilentMember{Endpoint: e.name, Name: name})
			}
		}
	}
	return gone
}

// linking is called after the handshake and before the link is used. From now on the disk
// files cannot be trusted after a crash, because the peer may remove elements while this node
// is down. The peer may also have purged tombstones that are newer than this node's last life:
// then what was restored cannot be told from what was removed. A peer that was linked before
// has kept the tombstones that this node lacks.
func (e *endpoint) linking(forgot map[string]mesh.Forgotten, meeting mesh.Meeting) {
	e.linkings.Add(1)
	e.rejections.linked()
	for _, m := range e.bound() {
		if m.released() {
			for _, d := range m.disks {
				d.Alone(false)
			}
			continue
		}
		f := forgot[m.Name()]
		if meeting == mesh.First {
			m.dropForgotten(f.Removed)
		}
		m.Table().Forgot().Raise(f.Removed)
		for _, d := range m.disks {
			d.Alone(false)
			if d.c.Restore != "ALWAYS" && m.digest != nil && meeting == mesh.First {
				m.doubt(d, f.Removed)
			}
		}
		if meeting == mesh.AfterGap { // a first link is with a peer that has only what it was given, or restored
			m.doubtMore(f.Unseen)
		}
	}
}

// dropForgotten drops what may have been removed while this node was not counted, if a
// peer does not remember all removals of that time any more. What was written by others,
// or has arrived at some peer, comes back by the comparison that follows unless it was
// removed.
func (m *memoryEngine) dropForgotten(forgot uint64) {
	was := m.absence.Load()
	if was == nil {
		return
	}
	remembered := forgot+cache.StampAt(clocks.Milliseconds(), 0).Time <= was.Heard
	if remembered && time.Since(was.ended) < doubtful {
		return
	}
	if !m.absence.CompareAndSwap(was, nil) || time.Since(was.ended) >= doubtful {
		return
	}
	own := m.n.clock.Node
	for _, e := range m.endpoints {
		e.repairer.WithdrawCoverage(m.Name())
	}
	n := m.DropIf(func(s cache.Stamp) bool { return s.Node != own || s.Time <= was.Acked })
	m.wipeDisks()
	m.n.log.Info("keys are fetched again: they may have been removed while peers took this host for dead", "region", m.Name(), "dropped", n)
}

// An absence is a time in which members did not count this node, as they took it for dead.
type absence struct {
	mesh.Absence
	ended time.Time
}

// doubtful is for how long after an absence regions are held against what peers have
// forgotten: by then this node counts with all, and has been compared with some.
const doubtful = 30 * time.Second

// rejoined is called when this node is about to join as a new member, since others
// took it for dead.
func (e *endpoint) rejoined(id cache.NodeID, was mesh.Absence) {
	for _, m := range e.bound() {
		if m.digest != nil && !was.All {
			m.absence.Store(&absence{was, time.Now()})
		}
	}
	directory{e.disc, e}.Rename(id)
}

// released reports whether the region follows the log of a view, and so must not change its copy by itself.
func (m *memoryEngine) released() bool { return m.order != nil && m.endpoints[0].mesh.Released(m) }
