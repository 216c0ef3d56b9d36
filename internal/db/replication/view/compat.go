// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// admitsLights reports whether light hosts may get leases. They may not while the list has a host
// that runs release 7ef80dee, which would drop View.Lights from the views that it stores and
// forwards. The entry of that host changes when it is upgraded.
func (m *Machine) admitsLights() bool {
	return !slices.ContainsFunc(m.View.Hosts, func(h Host) bool { return !h.KnowsLights })
}

// RefusedHost records that a host is running, but that its build is too old to take part. That host
// may be serving alone, so its silence must not lead to a takeover.
func (m *Machine) RefusedHost(now Time, id HostID) {
	m.advance(now)
	if m.View.Host(id).ID != 0 {
		m.refusedAt = now
	}
}

// compatRecord holds a field that release 173fc03f stores along with a Record. Nothing reads the
// field, but the checksum of the file includes it.
type compatRecord struct {
	Lagging [3]Process `json:"lagging,omitzero"`
}

// mayLackSharedVotes detects an ambiguous record from releases up to 86bf055d. They stored it just
// before the only voter gave votes to other hosts, without saying which hosts. Those hosts may have
// elected a primary and continued without this one.
func (r *Record) mayLackSharedVotes() bool { return r.Voted && len(r.View.Voters()) == 1 }
