// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"time"

	"lateral/internal/db/replication/view"
)

// A Contact says where a host serves Redis clients. It travels in the host's heartbeats, so that
// any host can direct a Sentinel or Cluster client to it. Replication itself does not use it. It is
// zero on a host that offers neither protocol.
type Contact struct {
	Host   string `json:"host,omitempty"`    // the IP address or DNS name that clients should connect to
	LinkIP string `json:"link_ip,omitempty"` // the host's own IP address on its links with other hosts

	Port         uint16 `json:"port,omitempty"`
	TLSPort      uint16 `json:"tls_port,omitempty"`
	SentinelPort uint16 `json:"sentinel_port,omitempty"`
	ClusterPort  uint16 `json:"cluster_port,omitempty"`
	Cluster      bool   `json:"cluster,omitempty"` // the data ports answer CLUSTER
	// PlainToo means that SentinelPort and ClusterPort serve plain clients although there is a TLSPort.
	PlainToo bool `json:"plain_too,omitempty"`

	LocalOnly bool `json:"local_only,omitempty"` // clients on other machines cannot connect
	Serves    bool `json:"serves,omitempty"`     // the host answers commands, locally or through the primary
}

// A HostContact is a host's last Contact, with what this host knows about the host's state.
type HostContact struct {
	Contact
	ID       view.HostID
	InSync   bool // the view lists the process as in sync
	Responds bool // the process has a link to this host that is not silent, or is replacing that link
	Light    bool
	Witness  bool
}

// Contacts is what a host knows about where the cluster serves clients.
type Contacts struct {
	Self   HostContact
	Others []HostContact // in no order; only processes that have announced a Contact and have not exited
	// Members are the hosts of the view, including those that are down. The caller must not modify them.
	Members []view.Host
	// HasPrimary is true if this host holds a lease or follows an active primary. Otherwise its view
	// may be outdated.
	HasPrimary bool
	LinkIPs    []string // this host's IP address on each of its links
}

// Announce sets the Contact that this host sends to the others.
func (o *Replicator) Announce(c Contact) {
	o.update(func() { o.state.Contact = c })
}

// Contacts returns the contacts of this host and of its peers.
func (o *Replicator) Contacts() (all Contacts) {
	o.mu.Lock()
	defer o.mu.Unlock()
	leased, inForce := o.Views.expectsLease(), o.View()
	all.HasPrimary = inForce != nil && !o.isRemoved() && (leased || o.hearsFromPrimary())
	all.Self = HostContact{Contact: o.state.Contact, ID: o.self, InSync: leased && inForce.IsInSync(o.config.Node), Responds: true,
		Light: o.IsLight(), Witness: o.host.Witness}
	if inForce != nil {
		all.Members = inForce.Hosts
	}
	for _, m := range o.MemberList.members {
		if m.participates() {
			all.LinkIPs = append(all.LinkIPs, m.localIP)
		}
		if m.state.Contact == (Contact{}) || m.peer.Ended() || o.MemberList.isOutsider(m) || inForce.HasRemoved(m.host) {
			continue
		}
		all.Others = append(all.Others, HostContact{Contact: m.state.Contact, ID: m.host, InSync: inForce.IsInSync(m.process),
			Responds: o.isRelinking(m) || (m.link != nil && m.link.Silence() < o.config.Silence), Light: m.state.Light, Witness: m.witness})
	}
	return all
}

// isRelinking reports whether a member has no link, but was heard from within down-after. If two hosts dial
// each other at once, as they often do after a restart, one of them loses the first link before it gets the
// second. Clients must not be told of that as a failure.
func (o *Replicator) isRelinking(m *member) bool {
	return m.link == nil && !m.peer.Ended() && time.Since(m.heardAt) < o.Views.DownAfter()
}

// hearsFromPrimary reports whether the active primary of the current epoch has a link to this host, or is
// replacing that link.
func (o *Replicator) hearsFromPrimary() bool {
	for _, m := range o.MemberList.members {
		if (m.link != nil || o.isRelinking(m)) && m.state.Acting && m.state.EpochNumber == o.View().Epoch().First {
			return true
		}
	}
	return false
}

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
