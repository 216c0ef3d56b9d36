// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A Host is a network namespace with an eth0 on the bridge of its lab.
type Host struct {
	Name  string
	Addr  netip.Addr       // 10.77.0.N
	Addr6 netip.Addr       // fd77::N
	MAC   net.HardwareAddr // of eth0
	Dir   string           // the host's files, and the working directory of its processes

	lab              *Lab
	ns               *namespaceThread
	n                int
	hasFirewallRules bool
	netem            bool
	wire             *wire      // the faulty cable that Wire installed, or nil
	procsMu          sync.Mutex // guards procs, because tests start processes concurrently
	procs            []*Proc
	captures         []*Capture
}

// build configures the host's namespaces and connects the host to the bridge.
func (h *Host) build() error {
	ns, err := os.Open(h.ns.path("net"))
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := h.ns.doErr(h.configureNamespace); err != nil {
		return err
	}
	if err := h.lab.bridge.doErr(func() error { return h.createVeth(int(ns.Fd())) }); err != nil {
		return fmt.Errorf("veth: %w", err)
	}
	err = h.ns.doErr(func() error {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return err
		}
		return errors.Join(netlink.LinkSetUp(lo), h.up())
	})
	return errors.Join(err, h.awaitLinkUp())
}

// configureNamespace sets the hostname, /etc/hosts, /sys and IPv6 options. It must run on the
// host's thread.
func (h *Host) configureNamespace() error {
	if err := unix.Sethostname([]byte(h.Name)); err != nil {
		return fmt.Errorf("hostname: %w", err)
	}
	if err := unix.Mount(h.lab.dir+"/hosts", "/etc/hosts", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind /etc/hosts: %w", err)
	}
	// Remount /sys, because /sys/class/net shows the network namespace in which it was mounted.
	// Ignore errors: some containers forbid the mount, and few programs look there.
	_ = unix.Mount("none", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	// Turn off IPv6 duplicate address detection, which delays new addresses by more than a second.
	for _, k := range []string{"all", "default"} {
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+k+"/accept_dad", []byte("0"), 0); err != nil {
			return err
		}
	}
	return nil
}

// createVeth creates the veth pair that connects the bridge to eth0 in the network namespace ns. It
// must run on the bridge's thread.
func (h *Host) createVeth(ns int) error {
	br, err := netlink.LinkByName("br0")
	if err != nil {
		return err
	}
	v := &netlink.Veth{
		LinkAttrs:        netlink.LinkAttrs{Name: h.port(), MasterIndex: br.Attrs().Index},
		PeerName:         "eth0",
		PeerHardwareAddr: h.MAC,
		PeerNamespace:    netlink.NsFd(ns),
	}
	if err := netlink.LinkAdd(v); err != nil {
		return err
	}
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+h.port()+"/disable_ipv6", []byte("1"), 0)
	return netlink.LinkSetUp(v)
}

func (h *Host) port() string { return fmt.Sprintf("port%d", h.n) }

// up brings eth0 up and adds its addresses and the multicast route, as ifup would. It must run on
// the host's thread.
func (h *Host) up() error {
	eth0, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	if err := netlink.LinkSetUp(eth0); err != nil {
		return err
	}
	for _, p := range []netip.Prefix{netip.PrefixFrom(h.Addr, 24), netip.PrefixFrom(h.Addr6, 64)} {
		a := &netlink.Addr{IPNet: ipNet(p)}
		if err := netlink.AddrReplace(eth0, a); err != nil {
			return fmt.Errorf("address %s: %w", p, err)
		}
	}
	if h.lab.opts.NoRoute {
		return nil
	}
	return netlink.RouteReplace(route(eth0, h.lab.opts.Route))
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func route(dev netlink.Link, p netip.Prefix) *netlink.Route {
	return &netlink.Route{LinkIndex: dev.Attrs().Index, Dst: ipNet(p), Scope: netlink.SCOPE_LINK}
}

// AddRoute adds a route through eth0.
func (h *Host) AddRoute(p netip.Prefix) { h.lab.t.Helper(); h.route("add", p, netlink.RouteReplace) }

// DropRoute removes a route through eth0.
func (h *Host) DropRoute(p netip.Prefix) { h.lab.t.Helper(); h.route("drop", p, netlink.RouteDel) }

func (h *Host) route(what string, p netip.Prefix, f func(*netlink.Route) error) {
	h.lab.t.Helper()
	err := h.ns.doErr(func() error {
		eth0, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return f(route(eth0, p))
	})
	if err != nil {
		h.lab.t.Fatalf("%s: %s route %s dev eth0: %v", h.Name, what, p, err)
	}
}

// Do runs f on the thread that is in the host's namespaces. Sockets that f opens belong to the host
// permanently, wherever they are used later; sockets opened by other goroutines do not. f must not
// call methods of the same host, and must not exit its goroutine, for example with t.Fatal.
func (h *Host) Do(f func()) { h.ns.do(f) }

// Command returns a command that runs on the host, in Dir by default. The process begins as nsenter
// and then execs the program, so a very early signal may hit nsenter. Start avoids that.
func (h *Host) Command(name string, args ...string) *exec.Cmd {
	h.lab.t.Helper()
	enter := h.lab.tool("nsenter", "util-linux")
	cmd := exec.Command(enter, append([]string{
		"--net=" + h.ns.path("net"), "--uts=" + h.ns.path("uts"), "--mount=" + h.ns.path("mnt"),
		// without --wd, entering the mount namespace changes to the root directory
		"--wd=.", "--", name}, args...)...)
	cmd.Dir = h.Dir
	return cmd
}

// Run runs a program on the host, waits for it to exit, and returns its output. The test fails if
// the program fails, and is skipped (see Missing) if the program is not installed.
func (h *Host) Run(name string, args ...string) string {
	h.lab.t.Helper()
	out, err := h.run(nil, h.lab.tool(name, name), args...)
	if err != nil {
		h.lab.t.Fatal(err)
	}
	return out
}

func (h *Host) run(stdin *strings.Reader, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = h.Dir
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	if stdin != nil {
		cmd.Stdin = stdin
	}
	err := h.ns.doErr(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return out.String(), fmt.Errorf("%s: %s %s: %w\n%s", h.Name, name, strings.Join(args, " "), err, out.String())
	}
	return out.String(), nil
}
