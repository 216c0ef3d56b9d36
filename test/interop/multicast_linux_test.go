// SPDX-License-Identifier: Apache-2.0

//go:build ci

package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// A mixedSite has a Lateral service on each even host, and a Java node on each odd host.
type mixedSite struct {
	*lab.Lab
	t        *testing.T
	g        generation
	sockets  string
	services map[int]*lab.Proc
	jvms     map[int]*jvm
	round    int
	more     []string // additional ccf lines for the nodes that start from now on
}

func newMixedSite(t *testing.T, g generation, hosts int) *mixedSite {
	sockets, err := os.MkdirTemp("", "run") // a short path, as unix sockets need
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(sockets) })
	return &mixedSite{Lab: lab.New(t, lab.Options{Hosts: hosts}), t: t, g: g, sockets: sockets, services: map[int]*lab.Proc{}, jvms: map[int]*jvm{}}
}

func (s *mixedSite) runtimeDir(host int) string { return filepath.Join(s.sockets, fmt.Sprint(host)) }

func (s *mixedSite) node(port int) node {
	return node{g: s.g, port: port, more: append([]string{".UdpDiscoveryEnabled=true", ".UdpDiscoveryAddr=224.0.0.1", ".UdpDiscoveryPort=6780"}, s.more...)}
}

func (s *mixedSite) stopMulticast() {
	for _, h := range s.Hosts {
		h.SwitchMulticast(false)
	}
}

// restart stops the nodes of the hosts, if they run, and then starts them.
func (s *mixedSite) restart(hosts ...int) {
	for _, host := range hosts {
		if j := s.jvms[host]; j != nil {
			j.kill()
		}
		if p := s.services[host]; p != nil {
			p.Signal(syscall.SIGTERM)
			p.Wait(lab.MaxWait)
		}
	}
	n := s.node(57462)
	for _, host := range hosts {
		h := s.Hosts[host]
		if host%2 == 1 {
			s.jvms[host] = start(s.t, n, h.Command("env").Args...)
			continue
		}
		if err := os.WriteFile(filepath.Join(h.Dir, "cache.ccf"), []byte(n.ccf()), 0o600); err != nil {
			s.t.Fatal(err)
		}
		cmd := exec.Command(needProgram(s.t), "run", "--service", "live", "--config", "cache.ccf")
		cmd.Env = append(os.Environ(), "LATERAL_RUNTIME_DIR="+s.runtimeDir(host), "STATE_DIRECTORY="+h.Dir)
		p, err := h.StartCmd(cmd)
		if err != nil {
			s.t.Fatal(err)
		}
		s.services[host] = p
	}
}

// cacheOf returns functions that put a key on a host, and that report whether the host has a key.
func (s *mixedSite) cacheOf(host int) (put func(string), has func(string) bool) {
	if j := s.jvms[host]; j != nil {
		return javaPuts(j), javaHas(j)
	}
	do := func(op cache.Op, key, value string) bool {
		client := web.NewClient("live", filepath.Join(s.runtimeDir(host), "live.sock"))
		defer client.Close()
		reply, err := client.Do(s.t.Context(), cache.Command{Op: op, Region: "alpha", Key: key, Value: cache.Value{Bytes: value}})
		return err == nil && reply.Found
	}
	return func(key string) { do(cache.Put, key, "v") }, func(key string) bool { return do(cache.Get, key, "") }
}

// checkMesh waits until each Lateral node exchanges changes with every other node, in both directions.
func (s *mixedSite) checkMesh(when string) {
	for from := range s.Hosts {
		for to := range s.Hosts {
			if from != to && (from%2 == 0 || to%2 == 0) {
				put, _ := s.cacheOf(from)
				_, has := s.cacheOf(to)
				s.round++
				reaches(s.t, fmt.Sprintf("%s, host %d reaches host %d", when, from+1, to+1), s.round, put, has)
			}
		}
	}
}

// A cluster with Java nodes forms again after each kind of restart, although multicast has stopped working.
func TestRestartsWithoutMulticast(t *testing.T) {
	needJava(t)
	for _, g := range generations {
		for _, hosts := range []int{2, 4} {
			if g.profile == "jcs2" {
				continue // JCS 2 ignores announcements
			}
			t.Run(fmt.Sprintf("JCS %s on %d hosts", g.name, hosts), func(t *testing.T) {
				t.Parallel()
				s, all := newMixedSite(t, g, hosts), []int{0, 1, 2, 3}[:hosts]
				s.restart(all...)
				s.checkMesh("with multicast")
				s.stopMulticast()
				for _, restarted := range [][]int{{1}, {0}, all} {
					s.restart(restarted...)
					s.checkMesh(fmt.Sprint("after a restart of the hosts ", restarted))
				}
			})
		}
	}
}

// Two JCS 1.3 processes that share a discovery port, like those of Open-Xchange, find their peers on other hosts
// again through the Lateral node on their own host.
func TestJavaBesideLateralWithoutMulticast(t *testing.T) {
	needJava(t)
	t.Parallel()
	s := newMixedSite(t, generations[0], 3)
	s.restart(0, 1, 2)
	s.checkMesh("at first")
	for round := range 2 {
		var beside []*jvm
		for _, port := range []int{57001, 57002} {
			beside = append(beside, start(t, s.node(port), s.Hosts[0].Command("env").Args...))
		}
		for _, j := range beside {
			for _, host := range []int{1, 2} {
				if _, has := s.cacheOf(host); round == 1 || host == 2 { // with multicast, Java nodes need 30 s to meet
					s.round++
					reaches(t, fmt.Sprintf("round %d: Java reaches host %d", round, host+1), s.round, javaPuts(j), has)
				}
			}
		}
		s.stopMulticast()
		for _, j := range beside {
			j.kill()
		}
		s.restart(0)
	}
}

// JCS 1.3 loses the removal by which it notices that Lateral has restarted. Lateral must not keep the value.
func TestRemovalThatJavaLosesAfterARestart(t *testing.T) {
	needJava(t)
	t.Parallel()
	s := newMixedSite(t, generations[0], 2)
	s.restart(0, 1)
	s.checkMesh("at first")
	s.more = []string{"jcs.region.alpha.cacheattributes.Mode=invalidate"}
	s.restart(0)
	client := web.NewClient("live", filepath.Join(s.runtimeDir(0), "live.sock"))
	defer client.Close()
	eventually(t, "Java is found not to have connected for a while", func() bool {
		st, err := client.Status(t.Context())
		return err == nil && len(st.Endpoints[0].JavaUnconnected) > 0 && st.Now.Sub(st.Endpoints[0].Links[0].Since) > 3*time.Second
	})
	put, has := s.cacheOf(0)
	if put("user"); !has("user") {
		t.Fatal("Lateral has not cached the value")
	}
	s.jvms[1].want("ok", "remove alpha s:user")
	eventually(t, "the value is gone", func() bool {
		javaPuts(s.jvms[1])("other") // makes Java notice that its connection is closed
		return !has("user")
	})
}

// A connection to a Java node whose packets are dropped is reported as lagging, and is replaced without
// losing the change that was in flight.
func TestDeadConnectionIsReplaced(t *testing.T) {
	needJava(t)
	t.Parallel()
	s := newMixedSite(t, generations[0], 2)
	s.restart(0, 1)
	s.checkMesh("at first")
	client := web.NewClient("live", filepath.Join(s.runtimeDir(0), "live.sock"))
	defer client.Close()
	st, err := client.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	links := st.Endpoints[0].Links
	local := links[slices.IndexFunc(links, func(l cache.LinkStatus) bool { return l.Direction == "out" })].Local
	s.Hosts[1].Run("iptables", "-w", "-A", "INPUT", "-p", "tcp", "--sport", local[strings.LastIndex(local, ":")+1:], "-j", "DROP")
	put, _ := s.cacheOf(0)
	put("pending")
	eventually(t, "status reports the lag", func() bool {
		cmd := s.Hosts[0].Command(needProgram(t), "status", "--json")
		cmd.Env = append(os.Environ(), "LATERAL_RUNTIME_DIR="+s.runtimeDir(0))
		out, err := cmd.Output()
		return err != nil && strings.Contains(string(out), "java-lags")
	})
	eventually(t, "the change arrives", func() bool { return javaHas(s.jvms[1])("pending") })
}
