// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// A light host is no host of the list, and its leases are those of package partial. But an election may end before they
// do, so the view names the processes that may have one, and the next primary waits for these.

// nextLights returns those of the next view.
func (m *Machine) nextLights() []Process {
	if !m.in.KnowsLeases {
		return m.View.Lights
	}
	lights := slices.Clone(m.in.LeasedLights)
	if m.admitsLights() {
		lights = append(lights, m.in.LinkedLights...)
	}
	slices.Sort(lights)
	return slices.Compact(lights)
}

// listedLights returns Output.Lights. A proposal counts too, as it may be decided at any time.
func (m *Machine) listedLights() []Process {
	if len(m.View.Lights) == 0 || m.in.Unsaved || !m.admitsLights() {
		return nil
	}
	dropped := func(p Process) bool { return m.proposal != nil && !slices.Contains(m.proposal.Lights, p) }
	return slices.DeleteFunc(slices.Clone(m.View.Lights), dropped)
}

// HasEnded reports whether a process has provably ended within the last minute.
func (m *Machine) HasEnded(process Process) bool {
	p := m.peer(process)
	return p != nil && p.ended
}

// Precedes reports whether another view comes after this one on the same branch.
func (v *View) Precedes(later *View) bool {
	descends, contested := later.descendsFrom(v)
	return descends && !contested
}

// outlastsLeases reports whether the next view comes after the lease of the present primary, and so after every lease of
// a light host. A majority proves that if it has waited its promises out and makes no more. So does the takeover of a pair.
func (m *Machine) outlastsLeases(next *View) bool {
	waited := func(h Host) bool {
		p := m.runningPeer(h.ID)
		return (h.ID == m.Host && m.sealed) || (m.sharesView(p) && p.Sealed && p.Free && !p.Over)
	}
	v := m.View
	switch {
	case v == nil, next.Number != v.Number+1, m.epochEnded, !m.free:
		return false
	case len(v.Voters()) <= 2:
		return m.takeoverIsDue(v.Host(v.Primary))
	}
	return v.hasMajority(waited)
}
