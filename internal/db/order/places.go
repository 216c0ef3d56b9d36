// SPDX-License-Identifier: Apache-2.0

package order

import (
	"net"
	"slices"

	"lateral/internal/db/order/view"
)

// A place is where a host was when the view last listed its process. A clone has another.
type place struct {
	Name string `json:"name"`
	IP   string `json:"ip,omitempty"` // "" before its first link
}

// places is what a host knows of its own address, and of those of the others.
type places struct {
	own      place
	moved    bool          // this process runs at another place
	resolved []view.HostID // the listed hosts whose address Host.Resolved has had
}

func newPlaces(stored place, h *Host) places {
	readdressed := stored.IP != "" && !h.HasIP(stored.IP)
	return places{own: stored, moved: stored != place{} && (stored.Name != h.Name || readdressed)}
}

// reviewPlace also covers a network that has come up after this process.
func (o *Order) reviewPlace() {
	p := &o.views.places
	here := place{Name: o.host.Name}
	for _, m := range o.members {
		if m.link != nil && (here.IP != p.own.IP || here.IP == "") {
			here.IP = m.localIP
		}
	}
	machine := o.views.machine
	entry := machine.View.Host(machine.Host)
	// The view may know of a move that this host's disk has not taken.
	succeeds := p.moved && entry.Name == here.Name && hasIP(entry.Addrs, here.IP) && !hasIP(entry.Addrs, p.own.IP)
	listed := entry.Process == o.config.Node || succeeds
	if listed && (here.IP != "" || p.moved || p.own.Name == "") {
		p.own = here
	}
	p.moved = p.moved && here != p.own
}

// reviewAddresses returns view.Input.Moved and Vacated. Where a DNS name stands for all hosts, as for pods, the
// platform says which addresses exist. A host whose old address is gone from that name has no original that still runs.
func (o *Order) reviewAddresses() (moved bool, vacated []view.HostID) {
	p, v := &o.views.places, o.views.machine.View
	if o.host.Resolved == nil || v == nil {
		return p.moved, nil
	}
	ips := o.host.Resolved()
	if len(ips) == 0 {
		return p.moved, nil
	}
	p.resolved = slices.DeleteFunc(p.resolved, func(id view.HostID) bool { return v.Host(id).ID == 0 })
	for _, h := range v.Hosts {
		exists := slices.ContainsFunc(ips, func(ip string) bool { return hasIP(h.Addrs, ip) })
		known := slices.Contains(p.resolved, h.ID)
		switch {
		case exists && !known:
			p.resolved = append(p.resolved, h.ID)
		case known && !exists:
			vacated = append(vacated, h.ID)
		}
	}
	inherited := o.find(func(m *member) bool {
		return m.link != nil && m.received.ID != 0 && m.received.ID != o.views.machine.Host && hasIP(m.addrs, p.own.IP)
	})
	succeeds := p.own.Name == o.host.Name && (!slices.Contains(ips, p.own.IP) || inherited != nil)
	return p.moved && !succeeds, vacated
}

func hasIP(addrs []string, ip string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return host == ip
	})
}
