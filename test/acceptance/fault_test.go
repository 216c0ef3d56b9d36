// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// eventually polls lateral mesh on h until ok accepts the status.
func (s *site) eventually(h *lab.Host, what string, ok func(cache.MeshStatus) bool) {
	s.t.Helper()
	began := time.Now()
	lab.Eventually(s.t, lab.MaxWait, func() error {
		st, _ := s.mesh(h)
		if ok(st) {
			return nil
		}
		return fmt.Errorf("%s: not yet: %s: complete %v, %d of %d, missing %+v", h.Name, what, st.Complete, st.Present, st.Expected, st.Missing)
	})
	s.t.Logf("%s: %s after %v", h.Name, what, time.Since(began).Round(10*time.Millisecond))
}

// awaitCode waits until a command reports a health code with the given values; see process.HasCode. It returns the
// command's exit status.
func (s *site) awaitCode(h *lab.Host, command, code string, values ...string) (status int) {
	s.t.Helper()
	lab.Eventually(s.t, lab.MaxWait, func() error {
		var out string
		out, status = s.lateral(h, command, "--json")
		if !process.HasCode(out, code, values...) {
			return fmt.Errorf("lateral %s on %s lacks the code %s with %q:\n%s", command, h.Name, code, values, out)
		}
		return nil
	})
	return status
}

// awaitLinkDown waits until lateral status fails because h has no link to peer.
func (s *site) awaitLinkDown(h *lab.Host, peer string) {
	s.t.Helper()
	if status := s.awaitCode(h, "status", "down", peer); status != 1 {
		s.t.Errorf("exit status of lateral status on %s = %d, want 1", h.Name, status)
	}
}

// Services that start simultaneously end up with exactly one link per pair of endpoints.
func TestSameInstant(t *testing.T) {
	rounds := lab.Count(20, 100)
	s := newSite(t, lab.Options{Hosts: 2})
	slowest := time.Duration(0)
	for range rounds {
		procs := map[string]*lab.Proc{}
		var mu sync.Mutex
		var all sync.WaitGroup
		gate := make(chan struct{})
		for _, h := range s.Hosts {
			for _, svc := range services {
				flags := s.files(h, svc)
				all.Go(func() {
					<-gate
					p := h.Start(binary, append([]string{"run", "--service", svc, "--runtime-dir", s.runtimeDir(h)}, flags...)...)
					mu.Lock()
					procs[h.Name+"/"+svc] = p
					mu.Unlock()
				})
			}
		}
		close(gate)
		all.Wait()
		began := time.Now()
		s.complete(4, 7)
		slowest = max(slowest, time.Since(began))
		for _, h := range s.Hosts {
			s.agree(h, procs)
		}
		for _, p := range procs {
			p.Kill()
			p.Wait(lab.MaxWait)
		}
		if t.Failed() {
			return
		}
	}
	t.Logf("%d rounds; the slowest was complete on both hosts after %v", rounds, slowest.Round(time.Millisecond))
}

// TestLateStarters adds services and a host while the others run.
func TestLateStarters(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 1})
	procs := map[string]*lab.Proc{"oxgw01/groupware": s.run(s.Hosts[0], "groupware")}
	s.complete(1, 0)
	procs["oxgw01/admindaemon"] = s.run(s.Hosts[0], "admindaemon")
	s.complete(2, 1)
	h := s.AddHost()
	for _, svc := range services {
		procs[h.Name+"/"+svc] = s.run(h, svc)
	}
	s.complete(4, 7)
	s.agree(h, procs)
}

// A host without a multicast route logs the fix and fails lateral doctor. The mesh forms once the
// route is added.
func TestNoRoute(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	h := s.Hosts[1]
	h.DropRoute(lab.PageRoute)
	procs := s.runAll()
	for _, p := range procs {
		p.WaitLine("msg=started", lab.MaxWait)
	}
	procs["oxgw02/groupware"].WaitLine("ip route add 224.0.0.0/8", lab.MaxWait)
	s.doctor(h, s.files(h, "groupware"), func(out string, code int) bool { return code == 2 && strings.Contains(out, "224.0.0.0/8") })
	if st, code := s.mesh(s.Hosts[0], "--nodes", "4"); code == 0 || st.Nodes >= 4 {
		t.Errorf("%s reports a mesh of %d nodes although oxgw02 has no multicast route", s.Hosts[0].Name, st.Nodes)
	}
	h.AddRoute(lab.PageRoute)
	s.complete(4, 7)
	s.doctor(h, s.files(h, "groupware"), func(_ string, code int) bool { return code != 2 })
}

// With Interface set, the mesh forms without a multicast route.
func TestInterfaceSetting(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2, NoRoute: true})
	s.edit = func(_, text string) string {
		return text + "\njcs.auxiliary.LTCP.attributes.Interface=eth0\njcs.auxiliary.SessionLTCP.attributes.Interface=eth0\n"
	}
	s.runAll()
	s.complete(4, 7)
}

// Discovery works with a link-local IPv6 multicast group, and the hosts then link over IPv6.
func TestIPv6(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	s.edit = func(_, text string) string {
		return strings.ReplaceAll(text, "224.0.0.1", "ff02::4c61") +
			"\njcs.auxiliary.LTCP.attributes.Interface=eth0\njcs.auxiliary.SessionLTCP.attributes.Interface=eth0\n"
	}
	procs := s.runAll()
	s.complete(4, 7)
	for _, h := range s.Hosts {
		s.agree(h, procs)
	}
	st, _ := s.mesh(s.Hosts[0])
	for _, l := range st.Links {
		if l.From.Host != l.To.Host && l.Remote != "" && !strings.HasPrefix(l.Remote, "[") {
			t.Errorf("a link that is not IPv6: %+v", l)
		}
	}
}

// The mesh recovers without a service restart after eth0 goes down and up.
func TestInterfaceFlap(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	procs := s.runAll()
	s.complete(4, 7)
	h := s.Hosts[1]
	h.LinkDown()
	s.eventually(s.Hosts[0], "sees the links to oxgw02 gone", func(st cache.MeshStatus) bool { return !st.Complete })
	s.awaitLinkDown(s.Hosts[0], "oxgw02")
	h.LinkUp()
	s.must(s.Hosts[0], "status", "--wait", lab.MaxWait.String())
	s.complete(4, 7)
	for _, h := range s.Hosts {
		s.agree(h, procs)
	}
	if groups := h.Groups(); !strings.Contains(fmt.Sprint(groups), "224.0.0.1") {
		t.Errorf("groups of eth0 after the flap: %v", groups)
	}
}

// Hosts link through eth0 even if their host names resolve to 127.0.1.1.
func TestHostnameLoopback(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	// All hosts of the test share /etc/hosts, so one write is enough.
	s.Hosts[0].Run("sh", "-c", `printf '127.0.0.1 localhost\n127.0.1.1 oxgw01\n127.0.1.1 oxgw02\n' > /etc/hosts`)
	s.runAll()
	s.complete(4, 7)
	st, _ := s.mesh(s.Hosts[0])
	for _, l := range st.Links {
		if l.From.Host != l.To.Host && strings.HasPrefix(l.Remote, "127.") {
			t.Errorf("a link between hosts by a loopback address: %+v", l)
		}
	}
	s.doctor(s.Hosts[0], s.files(s.Hosts[0], "groupware"), func(out string, code int) bool { return code != 0 && strings.Contains(out, "127.0.1.1") })
}

// With discovery disabled, one listed peer per endpoint is enough for a complete mesh, and no UDP
// packet is sent.
func TestStaticOnly(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	first := s.Hosts[0].Addr.String()
	s.edit = func(_, text string) string {
		text = strings.ReplaceAll(text, "UdpDiscoveryEnabled=true", "UdpDiscoveryEnabled=false")
		return text + fmt.Sprintf("\njcs.auxiliary.LTCP.attributes.TcpServers=%s:57461\n", first) +
			fmt.Sprintf("jcs.auxiliary.SessionLTCP.attributes.TcpServers=%s:58849\n", first)
	}
	udp := s.Hosts[1].Capture(func(p lab.Packet) bool { return p.Proto == lab.UDP })
	procs := s.runAll()
	// The first host learns of an endpoint only when the endpoint dials it.
	s.mesh(s.Hosts[1], "--wait", "1m", "--nodes", "4")
	s.complete(4, 7)
	for _, h := range s.Hosts {
		s.agree(h, procs)
	}
	udp.Stop()
	if n := len(udp.Packets()); n != 0 {
		t.Errorf("%d UDP packets were sent", n)
	}
	for _, c := range s.Hosts[0].Bound() {
		t.Errorf("a UDP socket is bound: %+v", c)
	}
}

// Clusters with different names stay separate on the same multicast group and port.
func TestTwoClusters(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 4})
	host := 0
	s.edit = func(_, text string) string {
		name := []string{"blue", "green"}[host%2]
		return text + "\njcs.auxiliary.LTCP.attributes.ClusterName=" + name + "\njcs.auxiliary.SessionLTCP.attributes.ClusterName=" + name + "\n"
	}
	for i, h := range s.Hosts {
		host = i
		for _, svc := range services {
			s.run(h, svc)
		}
	}
	s.complete(4, 7) // on each host: its own cluster of two hosts
	st, _ := s.mesh(s.Hosts[0])
	for _, l := range st.Links {
		for _, p := range []cache.Party{l.From, l.To} {
			if p.Host != "oxgw01" && p.Host != "oxgw03" {
				t.Errorf("a link across clusters: %+v", l)
			}
		}
	}
}

// A service whose port is taken exits, and reports the port, the ccf line and the process that holds
// the port.
func TestPortConflict(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 1})
	h := s.Hosts[0]
	first := s.run(h, "groupware")
	s.complete(1, 0)
	s.edit = func(_, text string) string { return strings.ReplaceAll(text, "57461", "57462") }
	second := s.run(h, "admindaemon")
	if err := second.Wait(lab.MaxWait); err == nil {
		t.Fatal("the second service ended with status 0")
	}
	said := strings.Join(second.Lines(), "\n")
	for _, want := range []string{"57462", "admindaemon/cache.ccf:", fmt.Sprintf("pid %d", first.PID)} {
		if !strings.Contains(said, want) {
			t.Errorf("the refusal does not name %q:\n%s", want, said)
		}
	}
}

// After a service is killed, peers detect the crash immediately, keep accepting writes, and link again
// when it restarts.
//
//ci:release
func TestKill(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	// Make LinkTimeout longer than the test waits, so that peers can detect the crash only from the closed
	// connections.
	s.edit = func(_, text string) string { return text + perAuxiliary(text, "LinkTimeout=2m") }
	procs := s.runAll()
	s.complete(4, 7)
	gw1, gw2 := s.Hosts[0], s.Hosts[1]
	s.must(gw2, "put", "User", "stale", "old", "--service", "groupware")
	procs["oxgw01/groupware"].Kill()
	s.eventually(gw2, "misses the four links of the killed service", func(st cache.MeshStatus) bool {
		return !st.Complete && len(st.Missing) == 4 && st.Missing[0].Reason != ""
	})
	s.awaitLinkDown(gw2, "oxgw01/groupware")
	s.must(gw2, "put", "SessionCache", "s1", "while away")
	procs["oxgw01/groupware"] = s.run(gw1, "groupware")
	s.must(gw2, "status", "--wait", lab.MaxWait.String())
	s.complete(4, 7)
	for _, h := range s.Hosts {
		s.agree(h, procs)
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		if out, _ := s.lateral(gw1, "get", "SessionCache", "s1"); strings.TrimSpace(out) != "while away" {
			return fmt.Errorf("session written during the outage = %q on the restarted service, want \"while away\"", out)
		}
		return nil
	})
	// Peers drop invalidated regions, because they may have missed the killed service's last removals.
	lab.Eventually(t, lab.MaxWait, func() error {
		if out, code := s.lateral(gw2, "get", "User", "stale", "--service", "groupware"); code == 0 {
			return fmt.Errorf("an element of an invalidated region outlived the gap: %q", out)
		}
		return nil
	})
}

// One-way packet loss is detected after 5 s. When it stops, the mesh recovers automatically and loses
// no write.
//
//ci:release
func TestSilentDrop(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	procs := s.runAll()
	s.complete(4, 7)
	gw1, gw2 := s.Hosts[0], s.Hosts[1]
	s.Block(gw1, gw2)
	s.must(gw1, "put", "SessionCache", "during", "the drop")
	s.eventually(gw2, "notices the silence", func(st cache.MeshStatus) bool { return !st.Complete })
	procs["oxgw02/groupware"].WaitLine(" 5s", lab.MaxWait)
	s.awaitLinkDown(gw2, "oxgw01")
	s.Heal()
	s.must(gw2, "status", "--wait", lab.MaxWait.String())
	s.complete(4, 7)
	for _, h := range s.Hosts {
		s.agree(h, procs)
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		if out, _ := s.lateral(gw2, "get", "SessionCache", "during"); strings.TrimSpace(out) != "the drop" {
			return fmt.Errorf("session on oxgw02 = %q, want \"the drop\"", out)
		}
		return nil
	})
}

// A service stopped with SIGTERM leaves the mesh cleanly, and rejoins after a restart.
//
//ci:release
func TestRestart(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	procs := s.runAll()
	s.complete(4, 7)
	p := procs["oxgw02/admindaemon"]
	p.Signal(syscall.SIGTERM)
	if err := p.Wait(lab.MaxWait); err != nil {
		t.Fatal(err)
	}
	// After a clean shutdown, peers no longer expect the service.
	s.eventually(s.Hosts[0], "is complete without the service that left", func(st cache.MeshStatus) bool {
		return st.Complete && st.Expected == 4
	})
	procs["oxgw02/admindaemon"] = s.run(s.Hosts[1], "admindaemon")
	s.complete(4, 7)
	for _, h := range s.Hosts {
		s.agree(h, procs)
	}
}

// Established links stay up when all discovery packets are dropped.
//
//ci:release
func TestLinksOutliveDiscovery(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	s.edit = func(_, text string) string {
		return text + "\njcs.auxiliary.LTCP.attributes.AnnounceInterval=200ms\njcs.auxiliary.LTCP.attributes.MemberTimeout=1s\n"
	}
	s.runAll()
	s.complete(4, 7)
	for _, h := range s.Hosts {
		h.Run("iptables", "-A", "INPUT", "-p", "udp", "-j", "DROP")
	}
	// After MemberTimeout, members are marked stale but stay linked, and lateral mesh fails for the lost multicast.
	lab.Eventually(t, lab.MaxWait, func() error {
		st, code := s.mesh(s.Hosts[0])
		if !st.Complete || st.Present != 7 {
			t.Fatalf("%d of 7 links are up after announcements stopped; missing: %+v", st.Present, st.Missing)
		}
		if code != 1 {
			return fmt.Errorf("exit status of lateral mesh = %d, want 1", code)
		}
		return s.stale(s.Hosts[0])
	})
	s.complete(4, 7)
}

// stale returns an error unless the host's status marks a member as stale.
func (s *site) stale(h *lab.Host) error {
	if out := s.must(h, "stats", "--json"); !strings.Contains(out, `"stale": true`) && !strings.Contains(out, `"stale":true`) {
		return fmt.Errorf("no member is marked stale")
	}
	return nil
}

// Malformed input on the TCP and discovery ports does not crash a service, break the mesh or flood the
// log.
func TestBadInput(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 2})
	procs := s.runAll()
	s.complete(4, 7)
	h := s.Hosts[0]
	java := "\xac\xed\x00\x05sr\x00"
	huge := "LTR1\x01\xff\xff\xff\xff"
	h.Do(func() {
		for _, port := range []uint16{57461, 57462, 58849} {
			for _, text := range []string{"", "G", "GET / HTTP/1.0\r\n\r\n", java, huge, "LTR1\x01\x00\x00\x00\x05{}{}{", strings.Repeat("\x00", 1<<16), "LTR1\x04\x00\x00\x00\x08xxxxxxxx"} {
				c, err := net.DialTimeout("tcp", netip.AddrPortFrom(h.Addr, port).String(), lab.MaxWait)
				if err != nil {
					t.Errorf("port %d: %v", port, err)
					continue
				}
				c.Write([]byte(text))
				c.Close()
			}
			for range 50 { // idle connections that stay open until the test ends
				if c, err := net.DialTimeout("tcp", netip.AddrPortFrom(h.Addr, port).String(), lab.MaxWait); err == nil {
					t.Cleanup(func() { c.Close() })
				}
			}
		}
		u, err := net.Dial("udp", "10.77.0.2:6780")
		if err == nil {
			defer u.Close()
		}
		g, err := net.DialUDP("udp4", &net.UDPAddr{IP: h.Addr.AsSlice()}, &net.UDPAddr{IP: net.IPv4(224, 0, 0, 1), Port: 6780})
		if err != nil {
			t.Error(err)
			return
		}
		defer g.Close()
		for _, text := range []string{"", "x", java, strings.Repeat("\xff", 1400), strings.Repeat("\x00", 9000)} {
			g.Write([]byte(text))
			u.Write([]byte(text))
		}
	})
	procs["oxgw01/groupware"].WaitLine("refused", lab.MaxWait)
	s.complete(4, 7)
	for name, p := range procs {
		if err := p.Wait(0); !errors.Is(err, lab.ErrRunning) {
			t.Errorf("%s has ended: %v", name, err)
		}
	}
	s.must(s.Hosts[1], "put", "SessionCache", "still", "here")
	lab.Eventually(t, lab.MaxWait, func() error {
		if out, _ := s.lateral(h, "get", "SessionCache", "still"); strings.TrimSpace(out) != "here" {
			return fmt.Errorf("got %q", out)
		}
		return nil
	})
	if lines := len(procs["oxgw01/groupware"].Lines()); lines > 200 {
		t.Errorf("%d log lines: strangers can fill the disk", lines)
	}
}
