// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"lateral/internal/ops/sysinfo"
)

// A Peer is a member that the configuration names.
type Peer struct {
	Host    string // an address or a name
	Port    uint16
	At      string // where it is configured
	Service string // that looks for it
}

// dialTimeout is how long a peer may take to let us in: a second, as a lost first
// packet is sent again after that, and a bit.
const dialTimeout = 1200 * time.Millisecond

// maxDials bounds the members that are dialled: the others are counted.
const maxDials = 64

// checkPeerNames checks where the names of configured peers lead.
func (s *hostChecker) checkPeerNames(ctx context.Context) []Finding {
	var all []Finding
	done := map[string]bool{}
	for _, p := range s.Peers {
		if _, err := netip.ParseAddr(p.Host); err == nil || done[p.Host] {
			continue
		}
		done[p.Host] = true
		all = append(all, s.checkPeerName(ctx, p))
	}
	return all
}

func (s *hostChecker) checkPeerName(ctx context.Context, p Peer) Finding {
	f := Finding{Severity: Warning, About: []string{p.Host}}
	addrs, err := s.lookup(ctx, p.Host)
	loops := !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return !a.IsLoopback() })
	switch {
	case err != nil:
		f.Saw = fmt.Sprintf("the name %s does not resolve: %v%s", p.Host, sysinfo.LookupError(err), inParens(p.At))
		f.Why = "that peer cannot be dialled; the name is resolved again at each attempt"
		f.Do = fmt.Sprintf("correct the name, or its DNS record, or add to %s, with its address:\n    ADDRESS %s", sysinfo.HostsFile, p.Host)
	case loops && p.Host != "localhost":
		f.Saw = fmt.Sprintf("the name %s resolves to %s%s", p.Host, commaList(addrs), inParens(p.At))
		f.Why = "this host would dial itself in place of the peer"
		f.Do = fmt.Sprintf("in %s, give the name the peer's network address:\n    ADDRESS %s", sysinfo.HostsFile, p.Host)
	default:
		return Finding{About: f.About, Saw: fmt.Sprintf("%s resolves to %s", p.Host, commaList(addrs))}
	}
	return f
}

// A dialTarget is where a member listens.
type dialTarget struct {
	addr, name, at string
	from           netip.Addr // its packets come from there; zero if unknown
}

// checkPeers dials every member that is heard or configured, and hangs up.
func (s *hostChecker) checkPeers(ctx context.Context) []Finding {
	doors := s.dialTargets(ctx)
	more := len(doors) - maxDials
	doors = doors[:min(len(doors), maxDials)]
	all := make([]Finding, len(doors))
	var each sync.WaitGroup
	for i, d := range doors {
		each.Go(func() { all[i] = s.checkDial(ctx, d) })
	}
	each.Wait()
	if more > 0 {
		all = append(all, Finding{Saw: fmt.Sprintf("%d further peers were not dialled", more)})
	}
	return all
}

// dialTargets lists where to knock: members heard, and peers configured.
func (s *hostChecker) dialTargets(ctx context.Context) []dialTarget {
	var all []dialTarget
	add := func(d dialTarget) {
		if !slices.ContainsFunc(all, func(o dialTarget) bool { return o.addr == d.addr }) {
			all = append(all, d)
		}
	}
	select {
	case <-s.heard.done:
	case <-ctx.Done():
	}
	for _, n := range s.heard.get() {
		if n.Addr.IsValid() && n.Addr.Port() != 0 {
			add(dialTarget{addr: n.Addr.String(), name: n.Name, from: n.HeardFrom})
		}
	}
	for _, p := range s.Peers {
		if a, err := netip.ParseAddr(p.Host); err == nil || s.resolves(ctx, p.Host) {
			if err == nil {
				p.Host = a.String()
			}
			add(dialTarget{addr: net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port))), name: "the peer", at: p.At})
		}
	}
	return all
}

// resolves reports whether a name leads anywhere: if not, the check of names says so.
func (s *hostChecker) resolves(ctx context.Context, name string) bool {
	addrs, err := s.lookup(ctx, name)
	return err == nil && len(addrs) > 0
}

// checkDial dials one member.
func (s *hostChecker) checkDial(ctx context.Context, d dialTarget) Finding {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	f := Finding{About: []string{d.addr, hostOf(d.addr)}} // where its name leads may be the cause
	packet, err := s.dial(ctx, d.addr)
	if err == nil {
		return s.checkPeerMTU(ctx, d, packet)
	}
	f.Severity = Warning
	what := d.name + " at " + d.addr
	timeout := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	f.Why = "if it can't dial this host either, there is no link and no change is delivered"
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		f.Saw = fmt.Sprintf("%s refuses TCP: nothing listens there%s", what, inParens(d.at))
		f.Do = "start the service there, or correct the port; on that host: lateral doctor"
	case timeout, errors.Is(err, os.ErrPermission):
		f.Saw = fmt.Sprintf("%s does not answer TCP from this host%s", what, inParens(d.at))
		f.Run = s.allowOutbound(d)
		f.Do = "on that host, let TCP in: lateral doctor there prints the command; lateral doctor --cluster, with services running, tells in which direction it fails"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		f.Saw = fmt.Sprintf("%s can't be reached: %v%s", what, rootCause(err), inParens(d.at))
		f.Do = "check that the host is up, and the route to it: ip route get " + hostOf(d.addr)
	default:
		f.Saw = fmt.Sprintf("%s: %v%s", what, rootCause(err), inParens(d.at))
		f.Do = "check that the address is right and the host is up"
	}
	if a, err := netip.ParseAddrPort(d.addr); err == nil && d.from.IsValid() && d.from != a.Addr() {
		f.Why = fmt.Sprintf("it announces that address, but its packets come from %s: it cannot be dialled, so it has only the links that it opens itself", d.from)
		f.Run, f.Do = nil, "on that host: correct AdvertiseHost, or leave it out (lateral doctor there names the line), or check that the address leads there"
	}
	return f
}

// allowOutbound lets TCP out of this host, where its own packet filter drops what leaves.
func (s *hostChecker) allowOutbound(d dialTarget) []string {
	fs, _ := s.filters()
	a, err := netip.ParseAddrPort(d.addr)
	if err != nil || !fs.mayBlock("output") {
		return nil
	}
	return fs.allowCommands(allowRule{to: a.Addr(), proto: "tcp", port: a.Port(), out: true})
}

// checkPeerMTU compares the packets that a member takes with what this host would send
// it: where they differ so do the MTUs of one network, and what is too large
// for one of its hosts or switches is lost without a word.
func (s *hostChecker) checkPeerMTU(ctx context.Context, d dialTarget, packet int) Finding {
	f := Finding{About: []string{d.addr}, Saw: fmt.Sprintf("%s at %s accepts TCP connections", d.name, d.addr)}
	a, err := netip.ParseAddrPort(d.addr)
	if err != nil || packet == 0 {
		return f
	}
	rt, err := s.route(a.Addr())
	i, ok := s.findInterface(rt.Interface)
	if err != nil || !ok || i.Loopback || rt.Gateway.IsValid() {
		return f
	}
	if packet >= i.MTU {
		if lost := s.checkPathMTU(ctx, d, a.Addr(), i.Name, i.MTU); lost != nil {
			return *lost
		}
		return f
	}
	return Finding{Severity: Warning, About: f.About,
		Saw: fmt.Sprintf("%s at %s accepts packets of %d bytes, and %s here sends up to %d (MTU)", d.name, d.addr, packet, i.Name, i.MTU),
		Why: "hosts of one network need the same MTU: larger packets are dropped silently, so links come up and then stall",
		Run: s.setMTU(i.Name, packet), Do: s.persistMTU(i.Name, packet) + "\nor give all hosts and switches of this network the larger MTU"}
}

// rootCause is the innermost error: what the kernel said.
func rootCause(err error) error {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err
		}
		err = inner
	}
}

func hostOf(addr string) string {
	h, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return strings.Trim(h, "[]")
}
