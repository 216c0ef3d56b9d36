// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// LinkDown runs the equivalent of "ip link set eth0 down", which also removes eth0's routes and
// IPv6 addresses.
func (h *Host) LinkDown() {
	h.lab.t.Helper()
	h.link("eth0 down", h.ns, "eth0", netlink.LinkSetDown)
}

// LinkUp brings eth0 up and restores its addresses and multicast route, as ifup does.
func (h *Host) LinkUp() {
	h.lab.t.Helper()
	if err := errors.Join(h.ns.doErr(h.up), h.awaitLinkUp()); err != nil {
		h.lab.t.Fatalf("%s: eth0 up: %v", h.Name, err)
	}
}

// CableOut simulates pulling the network cable: eth0 stays up and keeps its routes, but has no
// carrier.
func (h *Host) CableOut() {
	h.lab.t.Helper()
	h.link("cable out", h.lab.bridge, h.port(), netlink.LinkSetDown)
}

// CableIn reconnects the cable after CableOut, and waits until the link works.
func (h *Host) CableIn() {
	h.lab.t.Helper()
	h.link("cable in", h.lab.bridge, h.port(), netlink.LinkSetUp)
	if err := h.awaitLinkUp(); err != nil {
		h.lab.t.Fatalf("%s: cable in: %v", h.Name, err)
	}
}

// SwitchMTU makes the host's switch port silently drop packets larger than bytes, in both
// directions, like a switch whose MTU is smaller than the hosts'. Packets that the kernel leaves
// for the network card to segment still pass (see is_skb_forwardable in Linux).
func (h *Host) SwitchMTU(bytes int) {
	h.lab.t.Helper()
	h.link("MTU of the switch", h.lab.bridge, h.port(), func(l netlink.Link) error { return netlink.LinkSetMTU(l, bytes) })
}

// SwitchMulticast sets whether the host's switch port passes multicast to the host. No rule on the host
// shows that it does not, as with a snooping switch that has forgotten a group.
func (h *Host) SwitchMulticast(passes bool) {
	h.lab.t.Helper()
	bridge, flood := h.lab.tool("bridge", "iproute2"), map[bool]string{true: "on", false: "off"}[passes]
	// The command inherits the network namespace of the thread that starts it.
	h.link("multicast of the switch", h.lab.bridge, h.port(), func(netlink.Link) error {
		return exec.Command(bridge, "link", "set", "dev", h.port(), "mcast_flood", flood).Run()
	})
}

// normalMTU is the standard Ethernet MTU, and the lab's default.
const normalMTU = 1500

// awaitLinkUp waits until the host's link is usable. The kernel finishes bringing a link up
// asynchronously, and until then the bridge drops packets and IPv6 addresses are tentative.
// awaitLinkUp returns at once if eth0 or its bridge port is administratively down.
func (h *Host) awaitLinkUp() error {
	var state string
	var err error
	for start := time.Now(); time.Since(start) < MaxWait; time.Sleep(time.Millisecond + time.Since(start)/10) {
		var here, there bool
		errThere := h.lab.bridge.doErr(func() (err error) {
			there, state, err = linkState(h.port())
			return err
		})
		errHere := h.ns.doErr(func() (err error) {
			var s string
			here, s, err = linkState("eth0")
			state += s
			return err
		})
		err = errors.Join(errHere, errThere)
		if err != nil || state == "" || !here || !there {
			return err
		}
	}
	return fmt.Errorf("after %v %s", MaxWait, state)
}

// linkState reports whether an interface is administratively up. The result missing describes why
// the interface is not usable yet, and is "" if it is usable.
func linkState(name string) (up bool, missing string, err error) {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return false, "", err
	}
	if l.Attrs().OperState != netlink.OperUp {
		missing = fmt.Sprintf("%s is %s; ", name, l.Attrs().OperState)
	}
	as, err := netlink.AddrList(l, netlink.FAMILY_V6)
	for _, a := range as {
		if a.Flags&unix.IFA_F_TENTATIVE != 0 {
			missing += fmt.Sprintf("%s is tentative; ", a.IP)
		}
	}
	return l.Attrs().Flags&net.FlagUp != 0, missing, err
}

func (h *Host) link(what string, in *namespaceThread, name string, f func(netlink.Link) error) {
	h.lab.t.Helper()
	if err := in.doErr(func() error { return setLink(name, f) }); err != nil {
		h.lab.t.Fatalf("%s: %s: %v", h.Name, what, err)
	}
}

func setLink(name string, f func(netlink.Link) error) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return f(l)
}

// A firewallRule says what a firewall does with another host's packets. It holds the rule both in
// nft syntax and as the match and target arguments of iptables.
type firewallRule struct {
	nft       string
	match, to []string
}

var dropAll = firewallRule{nft: "drop", to: []string{"DROP"}}

// reset answers every TCP segment with RST, as if the connection were unknown.
var reset = firewallRule{nft: "meta l4proto tcp reject with tcp reset", match: []string{"-p", "tcp"}, to: []string{"REJECT", "--reject-with", "tcp-reset"}}

func lose(percent int) firewallRule {
	return firewallRule{nft: fmt.Sprintf("numgen random mod 100 < %d drop", percent), to: []string{"DROP"},
		match: []string{"-m", "statistic", "--mode", "random", "--probability", fmt.Sprintf("0.%02d", percent)}}
}

// addFirewallRule applies a rule to the IP packets that h receives from another host. It matches on
// the MAC address, so link-local source addresses are covered too. ICMPv6 is exempt, so that
// neighbour discovery keeps working.
func (h *Host) addFirewallRule(from *Host, v firewallRule) error {
	h.hasFirewallRules = true
	if h.firewall() == "nft" {
		_, err := h.run(strings.NewReader(fmt.Sprintf(`
			add table inet lateral
			add chain inet lateral input { type filter hook input priority -300; }
			add rule inet lateral input ether saddr %s meta l4proto != ipv6-icmp %s
			`, from.MAC, v.nft)), h.lab.tool("nft", "nftables"), "-f", "-")
		return err
	}
	args := slices.Concat([]string{"-w", "-A", "INPUT", "-m", "mac", "--mac-source", from.MAC.String()}, v.match)
	_, err4 := h.run(nil, h.lab.tool("iptables", "iptables"), slices.Concat(args, []string{"-j"}, v.to)...)
	if len(v.match) == 0 || v.match[0] != "-p" {
		args = append(args, "!", "-p", "ipv6-icmp")
	}
	_, err6 := h.run(nil, h.lab.tool("ip6tables", "iptables"), slices.Concat(args, []string{"-j"}, v.to)...)
	return errors.Join(err4, err6)
}

func (h *Host) firewall() string {
	if h.lab.opts.Firewall != "" {
		return h.lab.opts.Firewall
	}
	if _, err := exec.LookPath("nft"); err == nil {
		return "nft"
	}
	return "iptables"
}

// Netem makes eth0 delay, drop or reorder outgoing packets. The arguments are passed to "tc qdisc …
// netem", for example "delay", "50ms". The test is skipped if the kernel has no netem support.
func (h *Host) Netem(args ...string) {
	h.lab.t.Helper()
	tc := h.lab.tool("tc", "iproute2")
	h.netem = true
	out, err := h.run(nil, tc, append([]string{"qdisc", "replace", "dev", "eth0", "root", "netem"}, args...)...)
	if strings.Contains(out, "qdisc kind is unknown") {
		h.netem = false
		h.lab.t.Skip("needs netem in the kernel (sch_netem): " + strings.TrimSpace(out))
	}
	if err != nil {
		h.lab.t.Fatal(err)
	}
}

// removeWire removes the faulty cable that Host.Wire installed, if any.
func (h *Host) removeWire() error {
	x := h.wire
	if h.wire = nil; x == nil {
		return nil
	}
	return x.close()
}

// heal removes the host's firewall rules, netem settings and faulty cable, and restores its link
// and MTU.
func (h *Host) heal() error {
	var errs []error
	if h.hasFirewallRules {
		if h.firewall() == "nft" {
			_, err := h.run(nil, "nft", "delete", "table", "inet", "lateral")
			errs = append(errs, err)
		} else {
			_, err4 := h.run(nil, "iptables", "-w", "-F", "INPUT")
			_, err6 := h.run(nil, "ip6tables", "-w", "-F", "INPUT")
			errs = append(errs, err4, err6)
		}
		h.hasFirewallRules = false
	}
	if h.netem {
		_, err := h.run(nil, "tc", "qdisc", "del", "dev", "eth0", "root")
		errs = append(errs, err)
		h.netem = false
	}
	errs = append(errs, h.lab.bridge.doErr(h.removeWire),
		h.lab.bridge.doErr(func() error { return setLink(h.port(), netlink.LinkSetUp) }),
		h.lab.bridge.doErr(func() error {
			return setLink(h.port(), func(l netlink.Link) error { return netlink.LinkSetMTU(l, normalMTU) })
		}),
		h.ns.doErr(h.up),
		h.awaitLinkUp())
	return errors.Join(errs...)
}
