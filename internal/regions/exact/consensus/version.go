// SPDX-License-Identifier: Apache-2.0

package consensus

// Each beacon has the version of its sender, and the oldest version that can follow the entries
// which the sender writes as leader. A kind of message goes only to peers of a version that has it, and
// a field of a beacon counts only if its sender's version sets it. A member that is too old for a
// group is not admitted, and says so. Effects have a version of their own; see Machine.Apply.
const (
	version = 1
	// needsVersion grows when a leader writes entries or effects that older members cannot apply.
	needsVersion = 0

	versionParts     = 1 // kindPart, kindReceipt
	versionRelay     = 1 // kindRelay, beacon.Hears
	versionCommitted = 1 // kindCommitted
	versionStanding  = 1 // Current, Ready, Written, Electing, Spare, Released, Received, Forgotten
	versionExtended  = 1 // the effects of an Extensible that is extended
	versionRaftIDs   = 1 // Seat, Revision, Claiming, Accepts, Refuses, Ended, Durable, Disk, DiskFails
)

// An Extensible is a Machine with optional data that members before versionExtended cannot apply. It creates
// none while there is such a process, and none is admitted while the state or the log has any.
type Extensible interface {
	// Extended reports whether the state has such data, and whether the last call of Apply has touched any.
	Extended() (state, effects bool)
	// SetOutdated precedes each batch, with the name of such a process or "".
	SetOutdated(name string)
}

func (m *member) extended() bool {
	machine, ok := m.Machine.(Extensible)
	if !ok {
		return false
	}
	state, _ := machine.Extended()
	return state
}

// noteExtended follows the application of a batch.
func (m *member) noteExtended() {
	if machine, ok := m.Machine.(Extensible); ok {
		if _, effects := machine.Extended(); effects {
			m.extendedAt = m.applied
		}
	}
}

// reportOutdated precedes the execution of a batch.
func (m *member) reportOutdated() {
	if machine, ok := m.Machine.(Extensible); ok {
		machine.SetOutdated(m.outdated())
	}
}

// minPeerVersion returns the oldest version that this member admits as leader.
func (m *member) minPeerVersion() int {
	if m.logIsExtended() || m.extended() {
		return max(m.needs, versionExtended)
	}
	return m.needs
}

func (m *member) logIsExtended() bool { return m.extendedAt != 0 && m.extendedAt >= m.firstIndex() }

// outdated returns the name of a member or a reachable process before versionExtended, or "".
func (m *member) outdated() string {
	for _, p := range m.peers {
		if p.Version < versionExtended && (m.inGroup(p.id) || m.reachable(p)) {
			return p.name()
		}
	}
	return ""
}

// dropExtendedLog lets an outdated process join by a snapshot once only the log keeps it out.
func (m *member) dropExtendedLog() {
	if !m.logIsExtended() || m.extended() || m.outdated() == "" {
		return
	}
	must(m.log.Compact(m.applied))
	m.log.segments, m.log.openBytes = nil, 0
}

// bothSupport reports whether both this member and a peer, which may be nil, have a version.
func (m *member) bothSupport(p *peer, since int) bool {
	return p != nil && min(m.version, p.Version) >= since
}

// newerLeader returns a leader that writes entries of a later version than this member applies, or nil.
func (m *member) newerLeader() *peer {
	return m.findPeer(func(p *peer) bool { return p.Leader == p.id && p.Needs > m.version })
}
