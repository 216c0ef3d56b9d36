// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/ccf/stock"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// binary is the program under test, built once.
var binary string

func TestMain(m *testing.M) {
	if os.Getenv(clockOff) != "" {
		os.Exit(shifted())
	}
	if !lab.Full() {
		os.Exit(m.Run()) // the tests that need the program are skipped
	}
	dir, err := os.MkdirTemp("", "lateral-acceptance-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binary = filepath.Join(dir, "lateral")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", binary, "lateral/cmd/lateral").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build: %v\n%s", err, out)
		os.Exit(1)
	}
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// A site is a group of test hosts that run services with the stock Open-Xchange configuration.
type site struct {
	*lab.Lab
	t    *testing.T
	edit func(service, text string) string // changes the stock files
}

func newSite(t *testing.T, o lab.Options) *site {
	t.Helper()
	return &site{Lab: lab.New(t, o), t: t}
}

var services = stock.Services

// files writes a service's configuration files on h, and returns the --config flags for them.
func (s *site) files(h *lab.Host, service string) (flags []string) {
	s.t.Helper()
	for _, f := range stock.Files(service) {
		path := filepath.Join(h.Dir, "etc", f.Name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			s.t.Fatal(err)
		}
		text := string(f.Data)
		if s.edit != nil {
			text = s.edit(service, text)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			s.t.Fatal(err)
		}
		flags = append(flags, "--config", path)
	}
	return flags
}

func (s *site) runtimeDir(h *lab.Host) string { return filepath.Join(h.Dir, "run") }

// run starts a service on a host, with further flags.
func (s *site) run(h *lab.Host, service string, more ...string) *lab.Proc {
	s.t.Helper()
	args := append([]string{"run", "--service", service, "--runtime-dir", s.runtimeDir(h)}, s.files(h, service)...)
	return h.Start(binary, append(args, more...)...)
}

// runAll starts every service on every host.
func (s *site) runAll() map[string]*lab.Proc {
	s.t.Helper()
	procs := map[string]*lab.Proc{}
	for _, h := range s.Hosts {
		for _, svc := range services {
			procs[h.Name+"/"+svc] = s.run(h, svc)
		}
	}
	return procs
}

// lateral runs a command on a host and returns its output and exit status.
func (s *site) lateral(h *lab.Host, args ...string) (string, int) {
	s.t.Helper()
	cmd := h.Command(binary, append(args, "--runtime-dir", s.runtimeDir(h))...)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		s.t.Fatalf("lateral %s on %s: %v\n%s", strings.Join(args, " "), h.Name, err, out)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// must runs a lateral command on a host and returns its output. A non-zero exit status fails the test.
func (s *site) must(h *lab.Host, args ...string) string {
	s.t.Helper()
	out, code := s.lateral(h, args...)
	if code != 0 {
		s.t.Fatalf("lateral %s on %s: exit %d\n%s", strings.Join(args, " "), h.Name, code, out)
	}
	return out
}

// doctor repeats lateral doctor until right accepts its output and exit status. Retries are needed because
// its checks can time out on a busy machine.
func (s *site) doctor(h *lab.Host, flags []string, right func(out string, code int) bool) {
	s.t.Helper()
	lab.Eventually(s.t, lab.MaxWait, func() error {
		if out, code := s.lateral(h, append([]string{"doctor"}, flags...)...); !right(out, code) {
			return fmt.Errorf("doctor on %s: exit %d\n%s", h.Name, code, out)
		}
		return nil
	})
}

// mesh runs lateral mesh --json on h, and returns the parsed output and the exit status.
func (s *site) mesh(h *lab.Host, args ...string) (cache.MeshStatus, int) {
	s.t.Helper()
	out, code := s.lateral(h, append([]string{"mesh", "--json"}, args...)...)
	var st cache.MeshStatus
	if err := json.NewDecoder(strings.NewReader(out[max(strings.Index(out, "{"), 0):])).Decode(&st); err != nil {
		s.t.Fatalf("mesh --json on %s: %v\n%s", h.Name, err, out)
	}
	return st, code
}

// complete waits until every host reports a complete mesh with the given numbers of nodes and links.
func (s *site) complete(nodes, links int) {
	s.t.Helper()
	for _, h := range s.Hosts {
		st, code := s.mesh(h, "--wait", "1m", "--nodes", fmt.Sprint(nodes))
		if code != 0 || !st.Complete || st.Expected != links || st.Present != links || len(st.Links) != links || len(st.Missing) != 0 {
			s.t.Fatalf("%s: exit %d, complete %v, expected %d, present %d of %d; missing: %+v", h.Name, code, st.Complete, st.Expected, st.Present, links, st.Missing)
		}
	}
}

// links returns the number of links in a complete mesh of n hosts with the stock files.
func links(n int) int { return n*(2*n-1) + n*(n-1)/2 }

// agree checks that `lateral mesh` lists exactly the sockets that the kernel has for a host's
// services, and that the session cache links only groupware services. It retries, because a duplicate
// link may close between the two readings.
func (s *site) agree(h *lab.Host, procs map[string]*lab.Proc) {
	s.t.Helper()
	lab.Eventually(s.t, lab.MaxWait, func() error { return s.differ(h, procs) })
}

func (s *site) differ(h *lab.Host, procs map[string]*lab.Proc) error {
	s.t.Helper()
	owner := map[int]string{}
	for name, p := range procs {
		if host, svc, _ := strings.Cut(name, "/"); host == h.Name {
			owner[p.PID] = svc
		}
	}
	kernel := map[string]int{} // "local remote" → pid
	for _, c := range h.Established() {
		if _, ours := owner[c.PID]; ours {
			kernel[c.Local.String()+" "+c.Remote.String()] = c.PID
		}
	}
	st, _ := s.mesh(h)
	told := map[string]bool{}
	for _, l := range st.Links {
		if l.From.Host == h.Name && l.Local != "" {
			told[l.Local+" "+l.Remote] = true
		}
		if l.To.Host == h.Name && l.Local != "" {
			told[l.Remote+" "+l.Local] = true
		}
		session := strings.Contains(l.From.Endpoint, "Session") || strings.Contains(l.To.Endpoint, "Session")
		if session && (l.From.Service != "groupware" || l.To.Service != "groupware") {
			return fmt.Errorf("%s: the session cache is linked with something else: %+v", h.Name, l)
		}
	}
	var errs []error
	for k := range kernel {
		if !told[k] {
			errs = append(errs, fmt.Errorf("%s: the kernel has %s, lateral mesh does not", h.Name, k))
		}
	}
	for k := range told {
		if kernel[k] == 0 {
			errs = append(errs, fmt.Errorf("%s: lateral mesh has %s, the kernel does not", h.Name, k))
		}
	}
	// Each link has two sockets, and the sockets are spread evenly over the hosts.
	if want := 2 * links(len(s.Hosts)) / len(s.Hosts); len(kernel) != want {
		errs = append(errs, fmt.Errorf("%s: %d established sockets, want %d", h.Name, len(kernel), want))
	}
	return errors.Join(errs...)
}

// The stock Open-Xchange files form a complete mesh on one to four hosts, with a multicast route and
// no peer list.
//
//ci:smoke
func TestPage(t *testing.T) {
	for n := 1; n <= 4; n++ {
		t.Run(fmt.Sprintf("%dhosts", n), func(t *testing.T) {
			s := newSite(t, lab.Options{Hosts: n})
			discovery := s.Hosts[0].Capture(func(p lab.Packet) bool { return p.Proto == lab.UDP })
			procs := s.runAll()
			began := time.Now()
			s.complete(2*n, links(n))
			t.Logf("complete on all hosts %v after the last start", time.Since(began).Round(time.Millisecond))
			for _, h := range s.Hosts {
				s.agree(h, procs)
				s.listeners(h, procs)
			}
			discovery.Stop()
			for _, port := range []uint16{6780, 6789} {
				if discovery.Count(func(p lab.Packet) bool { return p.Dst.Port() == port && p.Dst.Addr().String() == "224.0.0.1" }) == 0 {
					t.Errorf("no packet to 224.0.0.1:%d was seen on eth0", port)
				}
			}
			for name, p := range procs {
				p.Signal(syscall.SIGTERM)
				if err := p.Wait(lab.MaxWait); err != nil {
					t.Errorf("%s after SIGTERM: %v", name, err)
				}
			}
		})
	}
}

// listeners checks a host's TCP listeners and their owners, and its UDP discovery sockets.
func (s *site) listeners(h *lab.Host, procs map[string]*lab.Proc) {
	s.t.Helper()
	want := map[uint16]int{57461: procs[h.Name+"/admindaemon"].PID, 57462: procs[h.Name+"/groupware"].PID, 58849: procs[h.Name+"/groupware"].PID}
	for _, c := range h.Listening() {
		if pid, ok := want[c.Local.Port()]; ok {
			if c.PID != pid {
				s.t.Errorf("%s: port %d belongs to pid %d, want %d", h.Name, c.Local.Port(), c.PID, pid)
			}
			delete(want, c.Local.Port())
		}
	}
	if len(want) > 0 {
		s.t.Errorf("%s: nobody listens on %v", h.Name, want)
	}
	udp := map[uint16]int{}
	for _, c := range h.Bound() {
		udp[c.Local.Port()]++
	}
	if udp[6780] != 2 || udp[6789] != 1 {
		s.t.Errorf("%s: UDP sockets by port: %v; want both services on 6780 and groupware alone on 6789", h.Name, udp)
	}
}
