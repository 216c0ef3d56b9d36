// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"time"
)

// Light hosts are not in the host list, and their leases are managed by package partial. But an
// election can finish before those leases expire. So the view lists the light host processes that
// may hold a lease, and the next primary waits for them.

// nextLights returns View.Lights for the next view.
func (m *Machine) nextLights() []Process {
	if !m.in.KnowsLeases {
		return m.View.Lights
	}
	lights := slices.Concat(m.in.LeasedLights, m.in.LinkedLights)
	slices.Sort(lights)
	return slices.Compact(lights)
}

// listedLights returns the light hosts that may be given a lease, for Output.Lights. They must be
// listed in the stored view and also in this host's proposal, which may be decided at any time.
func (m *Machine) listedLights() []Process {
	if len(m.View.Lights) == 0 || m.in.Unsaved {
		return nil
	}
	dropped := func(p Process) bool { return m.proposal != nil && !slices.Contains(m.proposal.Lights, p) }
	return slices.DeleteFunc(slices.Clone(m.View.Lights), dropped)
}

// HasEnded reports whether a process is known to have exited. The Machine forgets a process that
// the view does not list after about a minute.
func (m *Machine) HasEnded(process Process) bool {
	p := m.peer(process)
	return p != nil && p.ended
}

// minLeaseAge returns for how long no primary can have granted a lease, at the moment when next
// replaces the current view. It returns 0 unless the current view's primary is an earlier process of
// this host, which had exited before this process learned of the view.
func (m *Machine) minLeaseAge(next *View) time.Duration {
	v := m.View
	if v == nil || next.Number != v.Number+1 {
		return 0
	}
	// A process with a new name or address may be a clone of a primary that still runs.
	if v.Primary != m.Host || v.Epoch().Process == m.self.Process || m.in.Moved {
		return 0
	}
	age := m.now - m.installedAt
	return age - age/64 // this host's clock may run faster than the lease holder's
}

// outlastsLeases reports whether the given view was decided after the current primary's lease had
// expired. The leases of light hosts have then expired too, because none outlasts the primary's.
// That is certain if a majority has waited out its promises to the primary and stopped renewing
// them, or, with two hosts, after a claim of the arbiter's token.
func (m *Machine) outlastsLeases(next *View) bool {
	waited := func(h Host) bool {
		p := m.runningPeer(h.ID)
		return (h.ID == m.Host && m.sealed) || (m.sharesView(p) && p.Sealed && p.Free && !p.Over)
	}
	v := m.View
	switch {
	case m.isStoringDecision():
		return next == m.pending
	case v == nil, next.Number != v.Number+1, m.epochEnded, !m.free, len(v.Voters()) <= 2:
		return false
	}
	return v.hasMajority(waited)
}
