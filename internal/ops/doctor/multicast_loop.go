// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"lateral/internal/base/sleep"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// loopTimeout is how long to wait for a datagram from this host to itself. Unless it is dropped,
// the kernel delivers it during the send.
const loopTimeout = 500 * time.Millisecond

// tentativeAddrWait is how long to wait for a new IPv6 address to become usable. It covers
// duplicate address detection (RFC 4862, section 5.4), plus a margin.
const tentativeAddrWait = 2 * time.Second

// checkMulticastLoops checks that a datagram sent to each group comes back on each interface that
// the group would use. The probes run concurrently.
func (s *hostChecker) checkMulticastLoops(ctx context.Context) []Finding {
	var all []Finding
	var each sync.WaitGroup
	var mu sync.Mutex // guards the slice of findings
	for _, g := range s.groupAddrs() {
		if !g.IsMulticast() {
			continue
		}
		for _, n := range s.usedInterfaces(g) {
			// Reserve a slot for the result, so that the order of the findings does not depend on
			// timing.
			mu.Lock()
			i := len(all)
			all = append(all, Finding{})
			mu.Unlock()
			each.Go(func() {
				f := s.checkMulticastLoop(ctx, g, n)
				mu.Lock()
				defer mu.Unlock()
				all[i] = f
			})
		}
	}
	each.Wait()
	return all
}

// checkMulticastLoop checks that a datagram sent to the group g comes back on the interface dev.
func (s *hostChecker) checkMulticastLoop(ctx context.Context, g netip.Addr, dev string) Finding {
	f := Finding{About: []string{g.String(), dev}}
	if i, ok := s.findInterface(dev); ok && i.Loopback && g.Is6() {
		f.Saw = fmt.Sprintf("%s on %s is not tried: Linux carries no IPv6 multicast there", g, dev)
		return f
	}
	// Try an unused port first, so that running services are not disturbed. Retry while a new IPv6
	// address is unusable because duplicate address detection has not finished.
	err := s.loop(ctx, netip.AddrPortFrom(g, 0), dev)
	for start := time.Now(); g.Is6() && errors.Is(err, syscall.EADDRNOTAVAIL) && time.Since(start) < tentativeAddrWait; {
		sleep.For(ctx, 100*time.Millisecond)
		err = s.loop(ctx, netip.AddrPortFrom(g, 0), dev)
	}
	if err == nil {
		err = s.loopFilteredPorts(ctx, g, dev)
	}
	if err == nil {
		f.Saw = fmt.Sprintf("%s on %s: a datagram came back", g, dev)
		return f
	}
	// A permission error means that this host's packet filter rejected the outgoing datagram.
	barred := errors.Is(err, fs.ErrPermission)
	filters, all := s.filters()
	// A packet filter may allow the discovery port and drop all others, so try that port too.
	// Services on this host then receive one datagram that means nothing to them.
	through := errors.Is(err, errLost) || barred
	for _, o := range s.Groups {
		if o.Addr.Addr() != g {
			continue
		}
		through = through && s.loop(ctx, o.Addr, dev) == nil
		f.Run = append(f.Run, filters.allowCommands(allowRule{dev: dev, to: g, proto: "udp", port: o.Addr.Port(), out: barred})...)
	}
	if through {
		return Finding{About: f.About, Saw: fmt.Sprintf("%s on %s: a datagram to discovery's port came back; a packet filter drops other ports", g, dev)}
	}
	f.Severity, f.Run = Failure, distinct(f.Run)
	f.Saw = fmt.Sprintf("%s on %s: %v", g, dev, err)
	f.Why = "local services find each other this way, and the same rule drops packets from other hosts"
	f.Do = "that allows discovery until the packet filter is reloaded; " + filters.persistRules(f.Run)
	if !all {
		f.Do += "\nas root, lateral doctor reads the rules and prints matching commands"
	}
	// An error other than a lost or rejected datagram points to the interface, so firewall commands
	// would not help.
	if !errors.Is(err, errLost) && !barred {
		f.Run = nil
		f.Do = "check that the interface is up, has an address and can multicast: ip addr show dev " + dev
	}
	return f
}

// loopFilteredPorts tries the discovery ports of the group g that a packet filter's rules may single out.
func (s *hostChecker) loopFilteredPorts(ctx context.Context, g netip.Addr, dev string) error {
	filters, _ := s.filters()
	for _, o := range s.Groups {
		if o.Addr.Addr() != g {
			continue
		}
		if _, verdict := filters.evaluate(probePacket{dev: dev, proto: "udp", port: o.Addr.Port(), ipv6: g.Is6()}); verdict == verdictAccept {
			continue
		}
		if err := s.loop(ctx, o.Addr, dev); errors.Is(err, errLost) {
			return fmt.Errorf("UDP port %d: %w", o.Addr.Port(), err)
		}
	}
	return nil
}

// errLost reports that the probe datagram did not come back in time.
var errLost = errors.New("a datagram sent there did not come back")

// A multicastSocket holds the socket operations that a probe needs, for either IPv4 or IPv6.
type multicastSocket struct {
	join         func(*net.Interface, net.Addr) error
	setInterface func(*net.Interface) error
	setLoopback  func(bool) error
	setTTL       func(int) error // the hop limit in IPv6
}

// probeMulticastLoop joins the group on dev, sends a datagram to the group, and waits to receive
// it. If the group's port is 0, it uses any free port; otherwise it shares the port with the
// processes that hold it. The TTL is 0, so the datagram does not leave this host.
func probeMulticastLoop(ctx context.Context, group netip.AddrPort, dev string) error {
	ifi, err := net.InterfaceByName(dev)
	if err != nil {
		return fmt.Errorf("%s: %w", dev, err)
	}
	// Given a multicast address, package net sets SO_REUSEADDR, binds the wildcard address, and
	// does not join the group.
	network, at := "udp4", group.String()
	if group.Addr().Is6() {
		network = "udp6"
	}
	if group.Port() == 0 {
		at = ":0"
	}
	var lc net.ListenConfig
	c, err := lc.ListenPacket(ctx, network, at)
	if err != nil {
		return err
	}
	defer c.Close()
	to := &net.UDPAddr{IP: group.Addr().WithZone("").AsSlice(), Port: c.LocalAddr().(*net.UDPAddr).Port}
	var w multicastSocket
	if group.Addr().Is6() {
		p := ipv6.NewPacketConn(c)
		w = multicastSocket{p.JoinGroup, p.SetMulticastInterface, p.SetMulticastLoopback, p.SetMulticastHopLimit}
		to.Zone = dev
	} else {
		p := ipv4.NewPacketConn(c)
		w = multicastSocket{p.JoinGroup, p.SetMulticastInterface, p.SetMulticastLoopback, p.SetMulticastTTL}
	}
	if err := errors.Join(w.setTTL(0), w.setInterface(ifi), w.setLoopback(true)); err != nil {
		return fmt.Errorf("can't set the socket up: %w", err)
	}
	if err := w.join(ifi, &net.UDPAddr{IP: to.IP}); err != nil {
		return fmt.Errorf("can't join: %w", err)
	}
	return sendAndAwait(ctx, c, to, loopTimeout)
}

// sendAndAwait sends a random token to the given address, and reads from c until the token comes
// back. It returns errLost if that takes longer than timeout.
func sendAndAwait(ctx context.Context, c net.PacketConn, to *net.UDPAddr, timeout time.Duration) error {
	word := []byte(rand.Text())
	now := time.Now()
	if err := errors.Join(c.SetReadDeadline(now.Add(timeout)), c.SetWriteDeadline(now.Add(max(timeout, loopTimeout)))); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { c.SetReadDeadline(time.Now()) })
	defer stop()
	if _, err := c.WriteTo(word, to); err != nil {
		return fmt.Errorf("can't send: %w", rootCause(err))
	}
	// The buffer has one extra byte, so that a longer datagram that starts with the token is not
	// truncated to exactly the token.
	buf := make([]byte, len(word)+1)
	for {
		n, _, err := c.ReadFrom(buf)
		var ne net.Error
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &ne) && ne.Timeout():
			return errLost
		case err != nil:
			return err
		case bytes.Equal(buf[:n], word):
			return nil
		}
	}
}
