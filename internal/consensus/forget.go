// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"

	"lateral/internal/mutant"
)

// An operator can confirm at any member that an unreachable one has ended for good. Beacons carry
// that to the leader, which then removes it even if fewer than minVoters remain.

// forget marks the unreachable members that have a name, and returns their ids.
func (m *member) forget(name string) (ids []uint64) {
	for _, id := range slices.Concat(m.conf.GetVoters(), m.conf.GetLearners()) {
		if m.nameOf(id) == name && m.forgettable(id) {
			ids = append(ids, id)
		}
	}
	m.forgotten = append(slices.Clip(m.forgotten), ids...)
	return ids
}

func (m *member) forgettable(id uint64) bool {
	return id != m.id && m.inGroup(id) && !m.reachable(m.peer(id))
}

// mergeForgotten adopts what peers were told, and drops members that are removed or back.
func (m *member) mergeForgotten() {
	all := slices.Clone(m.forgotten)
	for _, p := range m.peers {
		if p.group == m.group && p.id != m.id && m.reachable(p) {
			all = append(all, p.Forgotten...)
		}
	}
	slices.Sort(all)
	m.forgotten = slices.DeleteFunc(slices.Compact(all), func(id uint64) bool { return !m.forgettable(id) })
}

// survivesForgottenPartner reports whether this member is one of two voters and the other is
// forgotten. Every committed entry is then in its log, and the other can commit none, so a
// recovery loses nothing.
func (m *member) survivesForgottenPartner() bool {
	voters := m.conf.GetVoters()
	if !m.votes(m.id) || !slices.ContainsFunc(m.forgotten, m.votes) {
		return false
	}
	if len(voters) != 2 && !mutant.Off(mutant.ForgetRecoversPairsOnly) {
		return false
	}
	if slices.ContainsFunc(m.unapplied(), isConfChange) {
		return false
	}
	_, err := m.recoverable()
	return err == nil && m.rival() == nil
}
