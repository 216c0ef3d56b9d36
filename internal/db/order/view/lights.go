// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// A light host is no host of the list, and its leases are those of package partial. But an election may end before they
// do, so the view names the processes that may have one, and the next primary waits for these.
//
// A build that does not know of light hosts would drop the names. So no light host gets a lease beside one, and such a
// host enters the list only when none is left.

// admitsLights reports whether all hosts of the list, and all that want to enter it, know of light hosts.
func (m *Machine) admitsLights() bool {
	listed := slices.ContainsFunc(m.View.Hosts, func(h Host) bool { return !h.KnowsLights })
	linked := slices.ContainsFunc(m.peers, func(p peer) bool { return m.hears(&p) && !p.KnowsLights && !m.View.HasRemoved(p.ID) })
	return !listed && !linked
}

// awaitsLights reports whether a peer stays out of the list until the leases of the light hosts have run out.
func (m *Machine) awaitsLights(p *peer) bool { return !p.KnowsLights && len(m.View.Lights) > 0 }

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
