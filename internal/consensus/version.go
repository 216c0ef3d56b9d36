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
)

// speaks reports whether both this member and a peer, which may be nil, have a version.
func (m *member) speaks(p *peer, since int) bool {
	return p != nil && min(m.version, p.Version) >= since
}

// newerLeader returns a leader that writes entries of a later version than this member applies, or nil.
func (m *member) newerLeader() *peer {
	return m.find(func(p *peer) bool { return p.Leader == p.id && p.Needs > m.version })
}
