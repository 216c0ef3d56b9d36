// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"lateral/internal/db/replication/view"
)

// A PathReport holds what a host has found by trying the client ports of the other hosts. It travels in
// heartbeats, so that all hosts direct clients alike. Replication itself does not read it; see package
// clientpath.
type PathReport struct {
	Name string // of the reporting host
	Text string
}

// ReportPaths sets the text of this host's PathReport.
func (o *Replicator) ReportPaths(text string) {
	o.update(func() { o.state.Paths = text })
}

// PathReports returns the reports of the linked hosts that send one.
func (o *Replicator) PathReports() map[view.HostID]PathReport {
	o.mu.Lock()
	defer o.mu.Unlock()
	reports := map[view.HostID]PathReport{}
	for _, m := range o.MemberList.members {
		if m.link != nil && m.state.Paths != "" {
			reports[m.host] = PathReport{m.peer.Name(), m.state.Paths}
		}
	}
	return reports
}
