// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"lateral/internal/testutil/lab"
)

// openPorts lists the host's ports that its container or VPN can reach. A port that refuses connections counts as
// open, because no firewall protects it.
func (p *patient) openPorts() (open []string) {
	for from, addr := range map[string][4]byte{"vpn": {10, 8, 0, 6}, "box": {172, 18, 0, 1}} {
		for _, port := range []int{22, 57462} {
			if p.answers(from, &unix.SockaddrInet4{Addr: addr, Port: port}) {
				open = append(open, fmt.Sprintf("TCP %d from %s", port, from))
			}
		}
	}
	return open
}

// answers reports whether the host responds to a SYN sent from the named network namespace.
// Instead of using a timeout, it sends an ARP request after the SYN. Firewalls let ARP pass, and its reply arrives after any reply to the SYN.
func (p *patient) answers(from string, to *unix.SockaddrInet4) bool {
	var fd int
	var nl *netlink.Handle
	must(p.t, p.inNamespace(from, func() (err error) {
		if nl, err = netlink.NewHandle(unix.NETLINK_ROUTE); err == nil {
			fd, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		}
		return err
	}))
	defer nl.Close()
	defer unix.Close(fd)
	defer p.pin()()

	p.resolve(nl, to.Addr[:]) // new links and bridge ports drop packets at first
	if err := unix.Connect(fd, to); err != unix.EINPROGRESS && err != unix.ECONNREFUSED {
		must(p.t, err)
	}
	p.resolve(nl, to.Addr[:])
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	must(p.t, err)
	return info.State != netlink.TCP_SYN_SENT
}

// resolve waits for the answer to a new ARP request.
func (p *patient) resolve(nl *netlink.Handle, ip net.IP) {
	routes, err := nl.RouteGet(ip)
	must(p.t, err)
	entry := &netlink.Neigh{LinkIndex: routes[0].LinkIndex, IP: ip, Flags: netlink.NTF_USE}
	if err := nl.NeighDel(entry); !errors.Is(err, unix.ENOENT) {
		must(p.t, err)
	}
	lab.Eventually(p.t, lab.MaxWait, func() error {
		must(p.t, nl.NeighSet(entry))
		all, err := nl.NeighList(entry.LinkIndex, unix.AF_INET)
		if err == nil && !slices.ContainsFunc(all, func(n netlink.Neigh) bool { return n.IP.Equal(ip) && n.State == netlink.NUD_REACHABLE }) {
			err = fmt.Errorf("%s does not answer ARP", ip)
		}
		return err
	})
}

// pin keeps the goroutine on one CPU, because the kernel keeps packets in order per CPU.
func (p *patient) pin() (release func()) {
	runtime.LockOSThread()
	var all, one unix.CPUSet
	must(p.t, unix.SchedGetaffinity(0, &all))
	cpu := 0
	for !all.IsSet(cpu) {
		cpu++
	}
	one.Set(cpu)
	must(p.t, unix.SchedSetaffinity(0, &one))
	return func() {
		must(p.t, unix.SchedSetaffinity(0, &all))
		runtime.UnlockOSThread()
	}
}

// inNamespace runs f in a namespace that "ip netns add" has made on the host.
func (p *patient) inNamespace(name string, f func() error) (err error) {
	p.h.Do(func() {
		var own, other *os.File
		if own, err = os.Open("/proc/thread-self/ns/net"); err != nil {
			return
		}
		defer own.Close()
		if other, err = os.Open("/run/netns/" + name); err != nil {
			return
		}
		defer other.Close()
		if err = unix.Setns(int(other.Fd()), unix.CLONE_NEWNET); err == nil {
			err = errors.Join(f(), unix.Setns(int(own.Fd()), unix.CLONE_NEWNET))
		}
	})
	return err
}
