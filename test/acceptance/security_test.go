// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

const secretLine = "ClusterSecretFile=../cluster.secret\n"

// withSecret adds ClusterSecretFile to the stock files.
func (s *site) withSecret() {
	s.edit = func(_, text string) string { return text + perAuxiliary(text, strings.TrimSpace(secretLine)) }
}

// perAuxiliary returns configuration lines that set the given attributes on every jcs.auxiliary in text.
func perAuxiliary(text string, lines ...string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if name, _, ok := strings.Cut(line, ".attributes="); ok && strings.HasPrefix(name, "jcs.auxiliary.") {
			for _, l := range lines {
				b.WriteString("\n" + name + ".attributes." + l)
			}
		}
	}
	return b.String() + "\n"
}

// give atomically replaces a host's secret file and returns its path.
func (s *site) give(h *lab.Host, list ...secret.Secret) string {
	s.t.Helper()
	path := filepath.Join(h.Dir, "etc", "cluster.secret")
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(path+".new", []byte(secret.Text(list, time.Now())), 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// whole waits until each of the hosts reports a complete mesh with the given number of nodes.
func (s *site) whole(nodes int, hosts ...*lab.Host) (st cache.MeshStatus) {
	s.t.Helper()
	for _, h := range hosts {
		var code int
		if st, code = s.mesh(h, "--wait", "1m", "--nodes", fmt.Sprint(nodes)); code != 0 || st.Nodes != nodes {
			s.t.Fatalf("%s: exit %d, %d nodes, missing %+v, %q", h.Name, code, st.Nodes, st.Missing, st.Notes)
		}
	}
	return st
}

// told waits until a host's mesh notes contain text.
func (s *site) told(h *lab.Host, text string) {
	s.t.Helper()
	lab.Eventually(s.t, lab.MaxWait, func() error {
		st, _ := s.mesh(h)
		if all := strings.Join(st.Notes, "\n"); !strings.Contains(all, text) {
			return fmt.Errorf("the mesh notes of %s lack %q: %q", h.Name, text, all)
		}
		return nil
	})
}

// With a cluster secret, no key, value or name appears in captured traffic. A run without a secret
// shows that the capture would find them.
func TestNothingInClear(t *testing.T) {
	for _, secured := range []bool{false, true} {
		s := newSite(t, lab.Options{Hosts: 2})
		if k := secret.New(); secured {
			s.withSecret()
			for _, h := range s.Hosts {
				s.give(h, k)
			}
		}
		c := s.Hosts[0].Capture(nil)
		s.runAll()
		s.complete(4, 7)
		s.must(s.Hosts[0], "put", "--service", "groupware", "SessionCache", "key-of-anna", "value-of-anna")
		lab.Eventually(t, lab.MaxWait, func() error {
			if out, _ := s.lateral(s.Hosts[1], "get", "--service", "groupware", "SessionCache", "key-of-anna"); !strings.Contains(out, "value-of-anna") {
				return errors.New(out)
			}
			return nil
		})
		c.Stop()
		for _, text := range []string{"key-of-anna", "value-of-anna", "SessionCache", "groupware", "admindaemon", s.Hosts[1].Name} {
			if c.Contains([]byte(text)) == secured {
				t.Errorf("secured %v: %q in the clear: %v", secured, text, !secured)
			}
		}
	}
}

// A node with a different secret cannot join or read, and both sides report it. Replayed and forged
// discovery packets break no link.
func TestStrangers(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 3})
	s.withSecret()
	ours, theirs := secret.New(), secret.New()
	members, evil := s.Hosts[:2], s.Hosts[2]
	for _, h := range members {
		s.give(h, ours)
	}
	loose := s.give(evil, theirs)
	record := evil.Capture(func(p lab.Packet) bool { return p.Proto == lab.UDP })
	procs := map[string]*lab.Proc{}
	for _, h := range members {
		for _, svc := range services {
			procs[h.Name+svc] = s.run(h, svc)
		}
	}
	s.whole(4, members...)

	if err := os.Chmod(loose, 0o644); err != nil {
		t.Fatal(err)
	}
	p := s.run(evil, "groupware")
	p.WaitLine("chmod 600 "+filepath.Join(evil.Dir, "etc", "cluster.secret"), lab.MaxWait)
	if err := p.Wait(lab.MaxWait); err == nil {
		t.Error("the service exited with status 0 despite a world-readable secret file")
	}
	if err := os.Chmod(loose, 0o600); err != nil {
		t.Fatal(err)
	}
	p = s.run(evil, "groupware")
	p.WaitLine("msg=started", lab.MaxWait)
	s.told(members[0], "neighbour "+evil.Addr.String()+" uses another secret, fingerprint "+theirs.Fingerprint())
	s.told(evil, "uses another secret, fingerprint "+ours.Fingerprint())
	s.doctor(members[0], nil, func(out string, _ int) bool {
		return strings.Contains(out, "uses another secret, fingerprint "+theirs.Fingerprint())
	})
	if st, _ := s.mesh(evil); st.Nodes != 1 || len(st.Links) > 0 {
		t.Errorf("with another secret: %+v", st)
	}
	s.must(members[0], "put", "--service", "groupware", "SessionCache", "k", "v")
	// The isolated node refuses clients at first, and reports a miss later.
	if out, code := s.lateral(evil, "get", "--service", "groupware", "SessionCache", "k"); code != 1 && !strings.Contains(out, "isolated from hosts") {
		t.Errorf("a stranger reads: %d, %s", code, out)
	}
	p.Kill()

	s.attack(evil, members[0], record)
	s.whole(4, members...)
	for name, p := range procs {
		for _, line := range p.Lines() {
			if strings.Contains(line, "link down") {
				t.Errorf("%s lost a link: %s", name, line)
			}
		}
	}
}

// attack multicasts recorded discovery packets, corrupted copies of them, and unsigned withdrawals of
// each member.
func (s *site) attack(evil, victim *lab.Host, record *lab.Capture) {
	s.t.Helper()
	record.Stop()
	st, _ := s.mesh(victim)
	var packets []lab.Packet
	for _, p := range record.Packets() {
		if p.Src.Addr() != evil.Addr && len(p.Payload) > 0 && p.Dst.Addr().IsMulticast() {
			packets = append(packets, p)
		}
	}
	if len(packets) == 0 {
		s.t.Fatal("nothing was recorded")
	}
	evil.Do(func() {
		for _, p := range packets {
			conn, err := net.Dial("udp", p.Dst.String())
			if err != nil {
				s.t.Error(err)
				return
			}
			for _, l := range st.Links {
				id, _ := strconv.ParseUint(l.PeerID, 16, 64)
				bye, err := discovery.Packet{Kind: discovery.Withdraw, ID: cache.NodeID(id), Node: 1, Seq: 1 << 30, Cluster: "default", Host: "x", Service: "y", Endpoint: "z"}.Append(nil, nil)
				if err != nil {
					s.t.Error(err)
				}
				conn.Write(bye)
			}
			conn.Write(p.Payload)
			forged := bytes.Clone(p.Payload)
			forged[len(forged)-9] ^= 1 // corrupt the authentication tag
			conn.Write(forged)
			conn.Close()
		}
	})
	s.told(victim, "neighbour "+evil.Addr.String()+" forges packets") // the corrupted packet was sent last
}

// Idle connections, slow senders, oversized frames and old TLS versions on the mesh port do not keep
// members from linking.
func TestFlood(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 3})
	s.withSecret()
	ours := secret.New()
	members, evil := s.Hosts[:2], s.Hosts[2]
	var procs []*lab.Proc
	for _, h := range members {
		s.give(h, ours)
		procs = append(procs, s.run(h, "groupware"))
	}
	s.whole(2, members...)
	to := netip.AddrPortFrom(members[0].Addr, 57462)
	dial := func() (c net.Conn) {
		evil.Do(func() {
			var err error
			if c, err = net.Dial("tcp", to.String()); err != nil {
				t.Fatal(err)
			}
		})
		return c
	}
	for range 1000 {
		defer dial().Close()
	}
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", procs[0].PID))
	if err != nil || len(files) > 400 {
		t.Errorf("%d files are open: %v", len(files), err)
	}
	// A restarted member must link while the idle connections are open.
	procs[1].Kill()
	back := s.run(members[1], "groupware")
	s.whole(2, members...)
	s.must(members[0], "put", "--service", "groupware", "SessionCache", "k", "v")

	for name, said := range map[string][]byte{
		"a hello of 4 GB":      append([]byte("LTR1\x01"), 0xff, 0xff, 0xff, 0xff),
		"a plain hello":        append([]byte("LTR1\x01"), 0, 0, 0, 2, '{', '}'),
		"a record of TLS, cut": {0x16, 3, 1, 0xff, 0xff},
		"a ClientHello, 16 MB": append([]byte{0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff}, make([]byte, 0x4000-4)...),
		"something else":       []byte("GET / HTTP/1.1\r\n\r\n"),
		"a Java node":          {0xac, 0xed, 0, 5},
	} {
		c := dial()
		c.Write(said)
		answer, err := ends(c)
		if err != nil {
			t.Errorf("the connection was not closed after %s: %v", name, err)
		}
		for _, text := range []string{members[0].Name, "groupware", "SessionCache", "OXFolderCache", "default"} {
			if bytes.Contains(answer, []byte(text)) {
				t.Errorf("%s: it is answered with %q in %q", name, text, answer)
			}
		}
	}
	drip := dial()
	drip.Write([]byte{0x16, 3, 1, 0x10, 0}) // a TLS record header that announces more bytes than the test will send
	lab.Eventually(t, lab.MaxWait, func() error {
		if _, err := drip.Write([]byte{1}); err == nil {
			return errors.New("a byte at a time goes on")
		}
		return nil
	})
	old := tls.Client(dial(), &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, NextProtos: []string{"lateral"}})
	if err := old.Handshake(); err == nil {
		t.Error("a TLS 1.2 handshake succeeded")
	}
	s.told(members[0], "neighbour "+evil.Addr.String())
	back.Kill()
	s.computes(members, evil, procs[0])
}

// computes checks that handshakes are rate-limited per address, and that a member can rejoin during a
// flood of them.
func (s *site) computes(members []*lab.Host, evil *lab.Host, victim *lab.Proc) {
	s.t.Helper()
	to := netip.AddrPortFrom(members[0].Addr, 57462).String()
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	before, began := cpuOf(s.t, victim), time.Now()
	var all sync.WaitGroup
	var begun, denied atomic.Int64
	ring := secret.NewRing(nil, secret.New())
	const enough = 1000 // the number of rate-limited handshakes to wait for
	tick := time.Tick(5 * time.Millisecond)
	for range 8 {
		all.Go(func() {
			for ctx.Err() == nil {
				var c net.Conn
				var err error
				if evil.Do(func() { c, err = net.Dial("tcp", to) }); err != nil {
					s.t.Error(err)
					return
				}
				begun.Add(1)
				if _, err = ring.Client(ctx, c); err != nil && strings.Contains(err.Error(), "it takes no handshakes for now") {
					denied.Add(1)
				}
				c.Close()
				if denied.Load() >= enough {
					<-tick // still many times the rate that is allowed
				}
			}
		})
	}
	s.told(members[0], "neighbour "+evil.Addr.String()+" opens connections faster than it authenticates")
	p := s.run(members[1], "groupware")
	s.whole(2, members...)
	s.must(members[1], "put", "--service", "groupware", "SessionCache", "k", "during")
	lab.Eventually(s.t, lab.MaxWait, func() error {
		if out, _ := s.lateral(members[0], "get", "--service", "groupware", "SessionCache", "k"); !strings.Contains(out, "during") {
			return errors.New(out)
		}
		if denied.Load() < enough {
			return fmt.Errorf("%d of %d were denied", denied.Load(), begun.Load())
		}
		return nil
	})
	stop()
	all.Wait()
	computed, took := begun.Load()-denied.Load(), time.Since(began)
	if most := 64 + 16*int64(took.Seconds()+1) + 8; computed > most {
		s.t.Errorf("%d of %d handshakes were computed in %v, at most %d may be", computed, begun.Load(), took, most)
	}
	s.t.Logf("%d handshakes begun in %v, %d of them computed; the victim used %v of CPU", begun.Load(), took, computed, cpuOf(s.t, victim)-before)
	p.Kill()
}

// cpuOf is the CPU time that a process has used.
func cpuOf(t *testing.T, p *lab.Proc) time.Duration {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	f := strings.Fields(rest)
	user, _ := strconv.ParseInt(f[11], 10, 64)
	system, _ := strconv.ParseInt(f[12], 10, 64)
	return time.Duration(user+system) * 10 * time.Millisecond // USER_HZ
}

// ends reads from c until the peer closes it, and returns the data.
func ends(c net.Conn) (said []byte, err error) {
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(lab.MaxWait))
	if said, err = io.ReadAll(c); errors.Is(err, syscall.ECONNRESET) {
		err = nil
	}
	return said, err
}
