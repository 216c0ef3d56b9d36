// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

// A sharedSecretSite runs the stock services, and optionally the Redis node, with one secret on each machine.
// The groupware's files are outside the machine's configuration directory.
type sharedSecretSite struct {
	*site
	services []string
	procs    map[string]*lab.Proc
}

func etcOf(h *lab.Host) string { return filepath.Join(h.Dir, "etc") }

func newSharedSecretSite(t *testing.T, withRedis bool) *sharedSecretSite {
	s := &sharedSecretSite{site: newSite(t, lab.Options{Hosts: 3}), services: []string{"groupware", "admindaemon"}, procs: map[string]*lab.Proc{}}
	k, invitation := secret.New(), filepath.Join(t.TempDir(), "invitation")
	for i, h := range s.Hosts {
		s.files(h, "groupware")
		s.files(h, "admindaemon")
		if err := os.Rename(filepath.Join(etcOf(h), "groupware"), filepath.Join(h.Dir, "opt")); err != nil {
			t.Fatal(err)
		}
		switch {
		case !withRedis:
			s.give(h, k)
		case i == 0:
			if err := os.WriteFile(invitation, []byte(s.must(h, "invite", "--config", etcOf(h))), 0o600); err != nil {
				t.Fatal(err)
			}
		default:
			s.must(h, "join", "@"+invitation, "--config", etcOf(h))
		}
	}
	if withRedis {
		s.services = append(s.services, "lateral")
	}
	for _, h := range s.Hosts {
		s.start(h, s.services...)
	}
	s.whole(3*len(s.services), s.Hosts...)
	for _, h := range s.Hosts {
		s.must(h, "ready", "--wait", "1m")
	}
	if withRedis {
		s.must(s.Hosts[0], "status", "--wait", "1m") // all hosts are in the list of hosts
	}
	return s
}

// start runs services as the packaged units do, each with a state directory of its own.
func (s *sharedSecretSite) start(h *lab.Host, services ...string) {
	for _, service := range services {
		flag := map[string]string{"groupware": "--config=" + filepath.Join(h.Dir, "opt"), "admindaemon": "--config=" + filepath.Join(etcOf(h), service),
			"lateral": "--port=6379"}[service]
		s.procs[h.Name+"/"+service] = h.Start("env", "CONFIGURATION_DIRECTORY="+etcOf(h), "LATERAL_ALLOW_UNAUTHENTICATED=false",
			"STATE_DIRECTORY="+filepath.Join(h.Dir, "state", service), binary, "run", "--service", service, flag, "--runtime-dir", s.runtimeDir(h))
	}
}

func (s *sharedSecretSite) kill(h *lab.Host, services ...string) {
	for _, service := range services {
		s.procs[h.Name+"/"+service].Kill()
	}
}

// accepted returns the fingerprints that any endpoint of a service accepts, or nil if it does not answer.
// The secret with which its first endpoint sends comes first.
func (s *sharedSecretSite) accepted(h *lab.Host, service string) []string {
	c := web.NewClient(service, filepath.Join(s.runtimeDir(h), service+".sock"))
	defer c.Close()
	st, err := c.Status(s.t.Context())
	if err != nil {
		return nil
	}
	var all []string
	for _, e := range st.Endpoints {
		for _, fingerprint := range e.Security.Secrets {
			if !slices.Contains(all, fingerprint) {
				all = append(all, fingerprint)
			}
		}
	}
	return all
}

// awaitSecrets waits until a service accepts count secrets, and until it does or does not send with the secret old.
func (s *sharedSecretSite) awaitSecrets(h *lab.Host, service string, count int, old string, sendsOld bool) {
	s.t.Helper()
	lab.Eventually(s.t, lab.MaxWait, func() error {
		if got := s.accepted(h, service); len(got) != count || (got[0] == old) != sendsOld {
			return fmt.Errorf("%s/%s accepts %v, want %d secrets; sending with %s should be %v", h.Name, service, got, count, old, sendsOld)
		}
		return nil
	})
}

// logIn stores new sessions through a host until stop is called, which returns their keys.
func (s *sharedSecretSite) logIn(h *lab.Host, prefix string) (stop func() []string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	c := s.client(h)
	var keys []string
	var writer sync.WaitGroup
	writer.Go(func() {
		for tick := time.Tick(20 * time.Millisecond); len(keys) < 20 || ctx.Err() == nil; <-tick {
			key := fmt.Sprint(prefix, len(keys))
			if _, err := c.Do(s.t.Context(), cache.Command{Op: cache.Put, Region: "SessionCache", Key: key, Value: cache.Value{Bytes: "anna"}}); err != nil {
				s.t.Errorf("the login %s has failed: %v", key, err)
				return
			}
			keys = append(keys, key)
		}
	})
	stop = func() []string { cancel(); writer.Wait(); return keys }
	s.t.Cleanup(func() { stop() })
	return stop
}

// sessionsOn returns how many of the sessions a host has in its own memory.
func (s *sharedSecretSite) sessionsOn(h *lab.Host, keys []string) (n int) {
	c := s.client(h)
	for _, key := range keys {
		reply, err := c.Do(s.t.Context(), cache.Command{Op: cache.Get, Region: "SessionCache", Key: key, Origin: cache.LocalOnly})
		if err == nil && reply.Element.Value.Bytes == "anna" {
			n++
		}
	}
	return n
}

// expectLockedOut checks that the remaining hosts are fully linked and have all sessions, and that the removed host
// has only the old secret and gets no new session.
func (s *sharedSecretSite) expectLockedOut(removed *lab.Host, old string, sessions []string, remaining ...*lab.Host) []string {
	s.t.Helper()
	// A service forgets the removed host a moment after it has dropped the old secret.
	nodes := len(remaining) * len(s.services)
	for _, h := range remaining {
		lab.Eventually(s.t, lab.MaxWait, func() error {
			if st, _ := s.mesh(h); st.Nodes > nodes {
				return fmt.Errorf("%s counts %d nodes, want %d", h.Name, st.Nodes, nodes)
			}
			return nil
		})
	}
	s.whole(nodes, remaining...)
	later := s.logIn(remaining[0], fmt.Sprint("after", len(sessions), "-"))()
	sessions = append(sessions, later...)
	for _, h := range remaining {
		lab.Eventually(s.t, lab.MaxWait, func() error {
			if got := s.sessionsOn(h, sessions); got != len(sessions) {
				return fmt.Errorf("%s has %d sessions, want all %d", h.Name, got, len(sessions))
			}
			return nil
		})
		for _, service := range s.services {
			if got, want := s.accepted(h, service), s.accepted(remaining[0], "groupware"); len(got) != 1 || got[0] == old || !slices.Equal(got, want) {
				s.t.Errorf("%s/%s accepts %v, want only the new secret %v", h.Name, service, got, want)
			}
		}
	}
	for _, service := range s.services {
		s.awaitSecrets(removed, service, 1, old, true)
	}
	if got := s.sessionsOn(removed, later); got > 0 {
		s.t.Errorf("the removed host has %d new sessions, want none", got)
	}
	return sessions
}

// A running host is removed under a stream of logins, while a service is killed in each phase of the rotation.
// No session is lost, and the removed host never gets the new secret, even after all services have restarted.
//
//ci:smoke
func TestRemovedHostStaysOut(t *testing.T) {
	for name, withRedis := range map[string]bool{"redis": true, "page": false} {
		t.Run(name, func(t *testing.T) {
			s := newSharedSecretSite(t, withRedis)
			a, b, removed := s.Hosts[0], s.Hosts[1], s.Hosts[2]
			old := s.accepted(a, "groupware")[0]
			stopLogins := s.logIn(a, "during")

			// A service that is down keeps its group in the first phase.
			s.kill(b, "admindaemon")
			if out, code := s.lateral(a, "remove", removed.Name, "--yes", "--wait", "2s"); code != 1 || !strings.Contains(out, b.Name+"/admindaemon (it is not linked)") ||
				strings.Contains(out, cache.WhyAcceptsOld) {
				t.Fatalf("remove with a service down: exit %d, want 1 and the name of only that service\n%s", code, out)
			}
			s.awaitSecrets(a, "admindaemon", 2, old, true)
			s.kill(a, "admindaemon")
			s.start(a, "admindaemon")
			s.awaitSecrets(a, "admindaemon", 2, old, true)

			// The missing service returns, but cannot link with the other admindaemon. That one stays in the first
			// phase, which keeps the two groupware services in the second.
			firewall := func(action string) {
				for to, from := range map[*lab.Host]*lab.Host{a: b, b: a} {
					to.Run("iptables", action, "INPUT", "-s", from.Addr.String(), "-p", "tcp", "--syn", "--dport", "57461", "-j", "REJECT")
				}
			}
			firewall("-I")
			s.start(b, "admindaemon")
			s.awaitSecrets(b, "groupware", 2, old, false)
			s.kill(b, "groupware")
			s.start(b, "groupware")
			s.awaitSecrets(b, "groupware", 2, old, false)

			// The rotation finishes by itself. The reboots below kill all services in the last phase.
			firewall("-D")
			for _, service := range s.services {
				s.awaitSecrets(a, service, 1, old, false)
				s.awaitSecrets(b, service, 1, old, false)
			}
			sessions := s.expectLockedOut(removed, old, stopLogins(), a, b)

			// The next rotation does not wait for the removed host.
			stopLogins = s.logIn(a, "again")
			if out := s.must(b, "rotate", "--wait", "1m"); strings.Contains(out, removed.Name+"/") {
				t.Errorf("rotate mentions the removed host:\n%s", out)
			}
			sessions = append(sessions, stopLogins()...)
			inFile, err := secret.Read(filepath.Join(etcOf(b), "cluster.secret"))
			if want := s.accepted(b, "groupware"); err != nil || inFile[0].Fingerprint() != want[0] {
				t.Errorf("the secret file of %s has %v, %v; want %v for new hosts", b.Name, inFile, err, want)
			}

			// Every machine reboots, which empties its runtime directory.
			for _, h := range []*lab.Host{removed, a, b} {
				s.kill(h, s.services...)
				if err := os.RemoveAll(s.runtimeDir(h)); err != nil {
					t.Fatal(err)
				}
				s.start(h, s.services...)
				if h != removed {
					s.whole(2*len(s.services), h)
					s.must(h, "ready", "--wait", "1m")
				}
			}
			s.expectLockedOut(removed, old, sessions, a, b)

			// The advice that remove prints brings all services of the host back.
			if withRedis {
				invitation := filepath.Join(t.TempDir(), "invitation")
				if err := os.WriteFile(invitation, []byte(s.must(a, "invite", "--config", etcOf(a))), 0o600); err != nil {
					t.Fatal(err)
				}
				s.must(removed, "join", "--force", "--yes", "@"+invitation, "--config", etcOf(removed))
			} else if err := secret.Replace(filepath.Join(etcOf(removed), "cluster.secret"), inFile, time.Now()); err != nil {
				t.Fatal(err)
			}
			s.whole(3*len(s.services), s.Hosts...)
		})
	}
}

// A rotation reports no success while a service on another machine accepts the old secret. A service that was
// stopped on all machines gets the new secret from the other services when it starts.
//
//ci:smoke
func TestRotationCoversServicesWithoutLinks(t *testing.T) {
	s := newSharedSecretSite(t, true)
	a, b := s.Hosts[0], s.Hosts[1]
	old := s.accepted(a, "groupware")[0]
	for _, h := range s.Hosts {
		s.kill(h, "groupware", "admindaemon")
	}
	open := b.Start("env", "CONFIGURATION_DIRECTORY="+etcOf(b), "LATERAL_ALLOW_UNAUTHENTICATED=true", "STATE_DIRECTORY="+filepath.Join(b.Dir, "state", "open"),
		binary, "run", "--service", "open", "--config", filepath.Join(etcOf(b), "admindaemon"), "--runtime-dir", s.runtimeDir(b))
	s.awaitSecrets(b, "open", 1, old, true)

	const culprit = "/open (it allows unauthenticated peers)"
	if out, code := s.lateral(b, "remove", a.Name, "--yes"); code != 2 || !strings.Contains(out, culprit) || !strings.Contains(out, "--keep-secret") {
		t.Errorf("remove: exit %d, want 2, the open service and the other choice\n%s", code, out)
	}
	s.awaitSecrets(b, "lateral", 1, old, true)
	if out, code := s.lateral(a, "rotate", "--wait", "5s"); code != 1 {
		t.Errorf("rotate: exit %d, want 1\n%s", code, out)
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		if out := s.must(a, "stats", "--json"); !strings.Contains(out, `"`+b.Name+`/open"`) {
			return fmt.Errorf("the status of %s does not list the open service of %s", a.Name, b.Name)
		}
		return nil
	})

	open.Kill()
	for _, h := range s.Hosts {
		s.awaitSecrets(h, "lateral", 1, old, false)
		s.start(h, "groupware", "admindaemon")
	}
	s.whole(9, s.Hosts...)
	for _, h := range s.Hosts {
		s.awaitSecrets(h, "groupware", 1, old, false)
	}
}
