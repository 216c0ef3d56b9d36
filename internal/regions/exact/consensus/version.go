// SPDX-License-Identifier: Apache-2.0

package consensus

// Each announcement carries the sender's protocol version, and the oldest version that can apply
// the entries that the sender writes as leader. A message kind is sent only to peers whose version
// supports it, and an announcement field is trusted only if the sender's version sets it. A member
// that is too old for a group is not admitted, and reports that in its status. Effects are
// versioned separately; see Machine.Apply.
const (
	version = 1
	// needsVersion must be raised when a leader writes entries or effects that older members cannot
	// apply.
	needsVersion = 0

	versionParts     = 1 // first version with snapshots in parts (kindPart, kindReceipt)
	versionRelay     = 1 // first version that relays messages (kindRelay, memberLists.Hears)
	versionCommitted = 1 // first version that understands kindCommitted
	// versionStanding is the first version whose announcements set Current, Ready, Written,
	// Electing, Spare, Released, Received and Forgotten.
	versionStanding = 1
	versionExtended = 1 // first version that can apply the optional data of an Extensible
	// versionRaftIDs is the first version that can resume a Raft ID from disk. Its announcements
	// set RaftID, Revision, Claiming, Accepts, Refuses, Ended, Durable, Disk and DiskFails.
	versionRaftIDs = 1
)

// An Extensible is a Machine with optional "extended" data that members older than versionExtended
// cannot apply. The Machine creates no extended data while an older process is present. In turn, no
// older process is admitted while the state or the log contains extended data.
type Extensible interface {
	// Extended reports whether the state contains extended data, and whether the last call of Apply
	// touched any.
	Extended() (state, effects bool)
	// SetOutdated is called before each batch with the name of a process that is older than
	// versionExtended, or "" if there is none.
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

// noteExtended records the index of the batch that was just applied, if older releases could not
// apply that batch (see Extensible).
func (m *member) noteExtended() {
	if machine, ok := m.Machine.(Extensible); ok {
		if _, effects := machine.Extended(); effects {
			m.extendedAt = m.applied
		}
	}
}

// reportOutdated tells the Machine, before a batch is executed, whether a process of an older
// release is present (see Extensible).
func (m *member) reportOutdated() {
	if machine, ok := m.Machine.(Extensible); ok {
		machine.SetOutdated(m.outdated())
	}
}

// minPeerVersion returns the oldest protocol version that this member admits to the group as
// leader.
func (m *member) minPeerVersion() int {
	if m.logIsExtended() || m.extended() {
		return max(m.needs, versionExtended)
	}
	return m.needs
}

func (m *member) logIsExtended() bool { return m.extendedAt != 0 && m.extendedAt >= m.firstIndex() }

// outdated returns the name of a member or reachable process that is older than versionExtended, or
// "" if there is none.
func (m *member) outdated() string {
	for _, p := range m.peers {
		if p.Version < versionExtended && (m.inGroup(p.id) || m.reachable(p)) {
			return p.name()
		}
	}
	return ""
}

// dropExtendedLog lets a process of an older release join once the state no longer has data that
// this release cannot apply (see Extensible). Old log entries may still contain such data, so it
// compacts the log, and the process is sent a snapshot instead.
func (m *member) dropExtendedLog() {
	if !m.logIsExtended() || m.extended() || m.outdated() == "" {
		return
	}
	must(m.log.Compact(m.applied))
	m.log.segments, m.log.openBytes = nil, 0
}

// bothSupport reports whether both this member and p have at least the protocol version since. It
// returns false if p is nil.
func (m *member) bothSupport(p *peer, since int) bool {
	return p != nil && min(m.version, p.Version) >= since
}

// newerLeader returns a leader whose entries need a newer protocol version than this member has, or
// nil.
func (m *member) newerLeader() *peer {
	return m.findPeer(func(p *peer) bool { return p.Leader == p.id && p.Needs > m.version })
}
