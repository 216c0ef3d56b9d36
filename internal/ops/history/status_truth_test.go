// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	testcluster "lateral/internal/testutil/cluster"
)

// printed returns the output of lateral status on a host, with single spaces between the columns.
func (s site) printed(host int) string {
	var out strings.Builder
	inspect.PrintStatus(&console.Screen{Writer: &out}, new(s.status(host)))
	return strings.Join(strings.Fields(out.String()), " ")
}

func (s site) expectPrinted(host int, texts ...string) {
	s.T.Helper()
	got := s.printed(host)
	for _, text := range texts {
		if !strings.Contains(got, text) {
			s.T.Errorf("the status of h%d lacks %q: %s", host, text, got)
		}
	}
}

// When the primary's machine dies, the replica takes over after the delay that lateral status has announced, or keeps
// waiting if automatic takeover is off.
func TestAnnouncedTakeoverHappens(t *testing.T) {
	for name, x := range map[string]struct {
		own     [3]string // the TakeoverAfter setting in each host's file, indexed by host number
		cluster []string  // successive values for CONFIG SET takeover-after
		want    time.Duration
	}{
		"never on the replica":   {own: [3]string{2: "never"}},
		"longer on the replica":  {own: [3]string{1: "10s", 2: "20s"}, want: 20 * time.Second},
		"longer on the primary":  {own: [3]string{1: "20s", 2: "10s"}, want: 20 * time.Second},
		"cluster shortens":       {cluster: []string{"never", "10s"}, want: 10 * time.Second},
		"cluster turns it off":   {own: [3]string{2: "10s"}, cluster: []string{"never"}},
		"own value is kept":      {own: [3]string{2: "20s"}, cluster: []string{"10s"}, want: 20 * time.Second},
		"never below two leases": {cluster: []string{"1s"}, want: 4 * time.Second},
	} {
		file := func(host int) string {
			if host > 2 || x.own[host] == "" {
				return invitation.Regions
			}
			return invitation.Regions + invitation.Endpoint + "TakeoverAfter=" + x.own[host] + "\n"
		}
		t.Run(name, func(t *testing.T) {
			runSite(t, testcluster.Options{Hosts: 3, Light: 3, File: file}, func(s site) {
				for _, value := range x.cluster {
					s.Client(2).Expect("OK", "CONFIG", "SET", "takeover-after", value)
					time.Sleep(time.Second)
				}
				promise, limit := "clients wait for lateral takeover", 40*time.Second
				if x.want > 0 {
					promise, limit = fmt.Sprintf("clients wait for %v.", x.want), x.want-time.Second
				}
				for _, host := range s.Running() {
					s.expectPrinted(host, promise)
				}
				s.Isolate(1)
				s.PowerFail(1)
				time.Sleep(limit)
				if s.Nodes[2].Ready() == nil {
					s.T.Fatalf("h2 has taken over within %v", limit)
				}
				if x.want == 0 {
					s.expectPrinted(2, "on one host with data: lateral takeover")
					return
				}
				if x.want > 5*time.Second {
					s.expectPrinted(2, fmt.Sprintf("takes over by itself, %v after", x.want))
				}
				time.Sleep(3 * time.Second)
				if err := s.Nodes[2].Ready(); err != nil {
					s.T.Errorf("h2 has not taken over: %v", err)
				}
			})
		})
	}
}

func TestClusterTakeoverWaitSurvivesRestarts(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		s.Client(2).Expect("OK", "CONFIG", "SET", "takeover-after", "never")
		s.Restart(1)
		s.awaitHealthy()
		s.Restart(2)
		s.awaitHealthy()
		s.expectPrinted(1, "clients wait for lateral takeover")
		s.Client(2).Expect("[takeover-after never]", "CONFIG", "GET", "takeover-after")
	})
}

func TestDisconnectedReplicaKeepsItsWait(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		s.Partition(1, 2)
		time.Sleep(10 * time.Second)
		s.Client(1).Expect("OK", "CONFIG", "SET", "takeover-after", "never")
		time.Sleep(5 * time.Second)
		s.expectPrinted(1, "After a network partition of over 30s")
		time.Sleep(2 * time.Minute)
		s.expectPrinted(1, "After a network partition of over 30s")
		if err := s.Nodes[2].Ready(); err != nil {
			s.T.Errorf("h2 has not taken over: %v", err)
		}
	})
}

func TestTakeoverDirectiveDoesNotLetAHostStartAlone(t *testing.T) {
	withDirective := func(_ int, config *lateral.Config) {
		config.CCF.Directives = map[string]cache.Setting{"takeover-after": {Value: "45s", Where: "redis.conf:1"}}
	}
	runSite(t, testcluster.Options{ConfigureNode: withDirective}, func(s site) {
		s.Client(2).Expect("OK", "CONFIG", "SET", "takeover-after", "10s")
		time.Sleep(time.Second)
		s.expectPrinted(2, "clients wait for 45s")
		s.PowerFail(1, 2)
		s.Start(2)
		time.Sleep(90 * time.Second)
		if s.Nodes[2].Ready() == nil {
			s.T.Error("h2 serves alone, although its data may be outdated")
		}
	})
}

func TestStatusShowsTheLimitAndEvictionsOfADatabase(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		s.Client(2).Expect("OK", "CONFIG", "SET", "maxmemory-policy-db0", "allkeys-lru", "maxmemory-db0", "1mb")
		s.fill(2)
		time.Sleep(2 * time.Second)
		for _, host := range s.Running() {
			// Only 10 of the 40 keys fit in 1 MiB, because each value has 100,000 bytes.
			s.expectPrinted(host, "eviction evicted on disk 0 10 977.1 KiB of 1.0 MiB allkeys-lru 30 yes")
			if st := s.status(host); st.Summary != "healthy" {
				s.T.Errorf("status = %+v, want healthy", st)
			}
		}
	})
}

func TestHostStateHasOneWord(t *testing.T) {
	for want, event := range map[string]func(site){
		health.PhaseStopped:     func(s site) { s.Stop(3) },
		health.PhaseUnreachable: func(s site) { s.Kill(3) },
		health.PhaseRemoved: func(s site) {
			if _, err := s.Nodes[1].RemoveHost(s.T.Context(), "h3"); err != nil {
				s.T.Fatal(err)
			}
		},
	} {
		t.Run(want, func(t *testing.T) {
			runSite(t, testcluster.Options{Hosts: 3}, func(s site) {
				s.expectPrinted(2, "replica ready")
				event(s)
				time.Sleep(90 * time.Second)
				for _, host := range s.Running() {
					st := s.status(host)
					i := slices.IndexFunc(st.Hosts, func(h health.Host) bool { return h.Name == "h3" })
					if i < 0 || st.Hosts[i].Phase != want {
						s.T.Errorf("h%d lists %+v, want h3 %s", host, st.Hosts, want)
					}
				}
				if want == health.PhaseRemoved {
					s.expectPrinted(2, "h3 was removed from")
				} else {
					s.expectPrinted(2, "host h3 is "+want)
				}
			})
		})
	}
}
