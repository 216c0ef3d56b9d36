// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// admitsLights reports whether light hosts may get leases. A list may still have a host of 7ef80dee, which would drop
// their names from the views that it stores and passes on. Its entry changes when that host is upgraded.
func (m *Machine) admitsLights() bool {
	return !slices.ContainsFunc(m.View.Hosts, func(h Host) bool { return !h.KnowsLights })
}

// RefusedHost is given a host that runs, but whose build is too old to take part. That host may go on alone, so its
// silence is no reason for a takeover.
func (m *Machine) RefusedHost(now Time, id HostID) {
	m.advance(now)
	if m.View.Host(id).ID != 0 {
		m.refusedAt = now
	}
}

// compatRecord has what 173fc03f stores beside a Record. No rule reads it, but the checksum of the file includes it.
type compatRecord struct {
	Lagging [3]Process `json:"lagging,omitzero"`
}

// mayLackSharedVotes recognizes a note that releases up to 86bf055d stored before the only voter gave votes to other
// hosts. The note does not say which hosts got them, and these may have continued without this host.
func (r *Record) mayLackSharedVotes() bool { return r.Voted && len(r.View.Voters()) == 1 }
