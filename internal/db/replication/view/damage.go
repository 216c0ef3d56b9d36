// SPDX-License-Identifier: Apache-2.0

package view

// A host with damaged or missing files still votes, but does not count as having data, even if the
// view lists it as in sync. So it becomes the primary only by an operator's takeover. Another
// in-sync host is elected as usual. If there is no other in-sync host, the cluster waits, unless a
// replica is known to have every write that the damaged files had.

// heirOfDamagedHost returns a peer that can replace this host, if this host was the only in-sync
// host and its files are damaged. That peer has as many writes as this host had at its shutdown, as
// when the hosts were stopped in turn with no write in between. The result is nil if there is no
// such peer.
func (m *Machine) heirOfDamagedHost() *peer {
	v := m.View
	isOnlyCopy := v.Primary == m.Host && v.countHosts(func(h Host) bool { return h.Current }) == 1
	if !m.in.Damaged || !m.in.KnowsFinalWrites || !isOnlyCopy {
		return nil
	}
	for _, h := range v.Hosts {
		p := m.runningPeer(h.ID)
		mayLead := m.sharesView(p) && p.Free && !p.Stopping && !p.Witness && v.MayLead(h.Identity)
		if mayLead && v.Contains(p.Position) && p.Position.Writes == m.in.FinalWrites {
			return p
		}
	}
	return nil
}

// HasLostData reports whether a permanent host is missing, and a new host runs under its name and at its
// address. The host has then restarted without its state directory. This is only reported to the operator,
// and decides nothing, because the directory may come back.
func (m *Machine) HasLostData(h Host) bool {
	return !h.Ephemeral && !m.isPresent(h) && m.hasSuccessorAtAddress(h)
}
