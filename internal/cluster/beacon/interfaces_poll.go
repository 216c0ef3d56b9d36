// SPDX-License-Identifier: Apache-2.0

package beacon

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// pollInterval is how often the interfaces are checked for changes. A check costs one netlink
	// dump of the links, and one dump of the addresses for each selected interface.
	pollInterval = time.Second
	// missingRouteLogInterval is how often a missing route is logged.
	missingRouteLogInterval = 5 * time.Minute
)

// A linkState identifies an interface and its state. It changes when the interface is replaced by
// another with the same name or index, or goes down or up. In each case the kernel or the switch
// may have dropped the group membership, so the group must be joined again.
type linkState struct {
	index   int
	mac     string
	up      bool
	carrier bool
}

func linkStateOf(i *net.Interface) linkState {
	if i == nil {
		return linkState{}
	}
	return linkState{i.Index, string(i.HardwareAddr), i.Flags&net.FlagUp != 0, i.Flags&net.FlagRunning != 0}
}

// updatePorts selects the interfaces to use, and brings b.ports in line with their current state.
func (b *Beacon) updatePorts(now time.Time) {
	all, err := net.Interfaces()
	if err != nil {
		b.cfg.Log.Warn("beacon: can't list the interfaces; keeping the previous ones", "error", err)
		return
	}
	list := choose(b.cfg.Group.Addr(), b.cfg.Interfaces, all, b.cfg.RouteTo, b.canSend)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	// Keep the ports of interfaces that are still selected, and shut the others down.
	ports := make([]*port, len(list))
	for i, c := range list {
		if ports[i] = b.portLocked(c.name); ports[i] == nil {
			ports[i] = &port{status: InterfaceStatus{Interface: c.name}}
		}
	}
	for _, p := range b.ports {
		if !slices.Contains(ports, p) {
			b.leaveLocked(p)
			p.closeSender("")
			b.cfg.Log.Info("beacon: no longer used", "interface", p.status.Interface, "group", b.cfg.Group)
		}
	}
	b.ports = ports
	for i, c := range list {
		b.adjustLocked(ports[i], c)
	}
	b.reportLocked(now, list)
}

// canSend reports whether an interface has a source address and is not a port of a bridge. Packets
// on a bridge port would reach only the one container behind it, and it is the bridge that has the
// network's address.
func (b *Beacon) canSend(i *net.Interface) bool {
	addr, _ := pickSource(b.cfg.Group.Addr(), b.cfg.Source, false, addrsOf(i))
	if !addr.IsValid() {
		return false
	}
	_, err := os.Stat("/sys/class/net/" + i.Name + "/brport")
	return err != nil
}

// adjustLocked joins the group and opens a sender for a port, as far as the state of its interface
// allows.
func (b *Beacon) adjustLocked(p *port, c choice) {
	s := &p.status
	// If the interface has changed, start over, because the membership may be gone.
	if l := linkStateOf(c.ifi); l != p.link {
		b.leaveLocked(p)
		p.closeSender("")
		p.link = l
	}
	s.Index, s.MTU, s.MissingRoute, s.NoAddress = p.link.index, 0, c.missingRoute, c.noAddress
	if c.ifi != nil {
		s.MTU = c.ifi.MTU
	}
	switch {
	case c.ifi == nil:
		p.closeSender("there is no such interface")
		return
	case !p.link.up:
		p.closeSender("the interface is down")
		return
	}
	s.Loopback = c.ifi.Flags&net.FlagLoopback != 0
	if !s.Joined {
		if err := b.joinLocked(p, c.ifi); err != nil {
			p.closeSender(fmt.Sprintf("can't join %v: %v", b.cfg.Group.Addr(), err))
			return
		}
		s.Joined = true
	}
	b.updateSenderLocked(p, c)
}

// joinLocked joins the group on an interface. A socket can join on only a limited number of
// interfaces (on Linux net.ipv4.igmp_max_memberships, 20), and a container host may have more. At
// the limit, the interface of the kernel's route to the group displaces another, because it is the
// most likely to lead to other hosts.
func (b *Beacon) joinLocked(p *port, i *net.Interface) error {
	err := b.recv.join(i)
	if !errors.Is(err, syscall.ENOBUFS) {
		return err
	}
	full := fmt.Errorf("the socket cannot join the group on more interfaces (net.ipv4.igmp_max_memberships): list only the interfaces that lead to peers, or run: sysctl -w net.ipv4.igmp_max_memberships=%d", 2*len(b.ports))
	if b.cfg.RouteTo == nil {
		return full
	}
	if name, e := b.cfg.RouteTo(b.cfg.Group.Addr()); e != nil || name != i.Name {
		return full
	}
	for _, o := range slices.Backward(b.ports) {
		if o != p && o.status.Joined {
			b.leaveLocked(o)
			o.closeSender(fmt.Sprintf("can't join %v: %v", b.cfg.Group.Addr(), full))
			return b.recv.join(i)
		}
	}
	return full
}

// updateSenderLocked ensures that the port has a sending socket with the right source address.
func (b *Beacon) updateSenderLocked(p *port, c choice) {
	addr, why := pickSource(b.cfg.Group.Addr(), b.cfg.Source, p.status.Loopback, addrsOf(c.ifi))
	if !addr.IsValid() {
		p.closeSender(why)
		return
	}
	if p.send == nil || p.status.Addr != addr {
		p.closeSender("")
		conn, err := dial(c.ifi, addr, b.cfg.TTL)
		if err != nil {
			p.closeSender(fmt.Sprintf("can't send from %v: %v", addr, err))
			return
		}
		p.send, p.status.Addr = conn, addr
	}
	p.status.Reason = c.reason
	if p.status.Reason == "" && !p.link.carrier {
		p.status.Reason = "no carrier: only services of this host are heard"
	}
}

func (b *Beacon) leaveLocked(p *port) {
	if p.status.Joined {
		// The error can be ignored. The kernel drops the membership of a deleted interface itself,
		// and if leaving fails on an existing interface, the next join fails too.
		b.recv.leave(p.link.index)
		p.status.Joined = false
	}
}

// reportLocked logs changes in the state of the ports, and periodically repeats the error about a
// missing route.
func (b *Beacon) reportLocked(now time.Time, list []choice) {
	for _, p := range b.ports {
		s := p.status
		state := s.Addr.String() + s.Reason
		if state == p.logged {
			continue
		}
		p.logged = state
		if s.Ready() {
			b.cfg.Log.Info("discovery: multicast active", "interface", s.Interface, "group", b.cfg.Group, "source", s.Addr, "note", s.Reason)
		} else {
			b.cfg.Log.Warn("discovery: multicast unavailable", "interface", s.Interface, "group", b.cfg.Group, "error", s.Reason)
		}
	}
	if len(b.cfg.Interfaces) > 0 {
		return
	}
	if i := slices.IndexFunc(list, func(c choice) bool { return c.reason != "" }); i < 0 {
		b.routeLoggedAt = time.Time{}
	} else if b.routeLoggedAt.IsZero() || now.Sub(b.routeLoggedAt) >= missingRouteLogInterval {
		b.routeLoggedAt = now
		b.cfg.Log.Error("beacon: "+list[i].reason, "group", b.cfg.Group, "remedy", list[i].remedy)
	}
}

// addrsOf returns the addresses of an interface; none if it has just been deleted.
func addrsOf(i *net.Interface) (list []netip.Addr) {
	addrs, err := i.Addrs()
	if err != nil {
		return nil
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok {
			if ip, ok := netip.AddrFromSlice(n.IP); ok {
				list = append(list, ip.Unmap())
			}
		}
	}
	return list
}
