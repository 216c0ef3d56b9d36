// SPDX-License-Identifier: Apache-2.0

package topology

import (
	"net"
	"slices"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/db/replication/view"
)

// returnTime is how long a host counts as returning. It is longer than the Sentinel port waits with
// +switch-master, so clients that follow that event have moved by then.
const returnTime = 5 * time.Second

// A roster remembers what heartbeats do not tell: the addresses of members that are down, and when a
// host came back. It has no clock and does no I/O. The zero value is ready to use.
type roster struct {
	// lastOpen is each host's last announcement with an open data port.
	lastOpen map[view.HostID]replication.Contact
	// stableAt is when each host with the service Local stops counting as returning, by Host.ID.
	stableAt map[string]time.Time
}

// complete returns the contacts with an entry for each member that is down, and without the processes
// that are gone.
func (r *roster) complete(known replication.Contacts) replication.Contacts {
	previous := r.lastOpen
	r.lastOpen = make(map[view.HostID]replication.Contact, len(previous))
	remember := func(h *replication.HostContact) {
		// A host withdraws its ports while it stops. Keep its address, but do not offer it.
		if h.Port == 0 && h.TLSPort == 0 {
			last := previous[h.ID]
			h.Port, h.TLSPort, h.ClusterPort = last.Port, last.TLSPort, last.ClusterPort
			h.InSync, h.Serves = false, false
		}
		r.lastOpen[h.ID] = h.Contact
	}
	remember(&known.Self)
	known.Others = slices.DeleteFunc(known.Others, func(h replication.HostContact) bool {
		// A host announces no name until it has noticed its first link.
		return h.Host == "" || h.ID == known.Self.ID || (!h.InSync && !h.Responds)
	})
	for i := range known.Others {
		remember(&known.Others[i])
	}

	for _, member := range known.Members {
		if _, listed := r.lastOpen[member.ID]; listed {
			continue
		}
		contact, found := previous[member.ID]
		if found {
			r.lastOpen[member.ID] = contact
		} else {
			contact, found = presumeContact(member, known.Self.Contact)
		}
		if found {
			known.Others = append(known.Others, replication.HostContact{Contact: contact, ID: member.ID, Witness: member.Witness})
		}
	}
	return known
}

// presumeContact returns the likely address of a member that has been down since this process started:
// the member's IP address in the view, with this host's ports. It returns false if this host itself
// announces another address than that of its links, as it does behind NAT.
func presumeContact(member view.Host, own replication.Contact) (replication.Contact, bool) {
	translated := own.LinkIP != "" && own.Host != own.LinkIP
	if member.Current || member.Witness || len(member.Addrs) == 0 || translated {
		return replication.Contact{}, false
	}
	ip, _, err := net.SplitHostPort(member.Addrs[0])
	own.Host, own.LinkIP = ip, ip
	return own, err == nil && !isLoopback(ip)
}

// markReturning sets Host.Returning for the hosts that have come back while another host was serving.
// Hosts that begin to serve together, after an election or at this host's start, have not been away.
func (r *roster) markReturning(m Map, now time.Time) {
	previous := r.stableAt
	r.stableAt = make(map[string]time.Time, len(previous))
	for i, h := range m {
		if h.Service != Local {
			continue
		}
		stableAt, served := previous[h.ID]
		if !served && len(previous) > 0 {
			stableAt = now.Add(returnTime)
		}
		r.stableAt[h.ID], m[i].Returning = stableAt, now.Before(stableAt)
	}
}
