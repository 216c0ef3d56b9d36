// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/console"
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

// When the primary's machine dies, the replica of two hosts waits, as lateral status has announced. Wherever an operator
// looks, the replica gives the command that ends the wait.
func TestWaitingReplicaGivesTheCommand(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3, Light: 3}, func(s site) {
		for _, host := range s.Running() {
			s.expectPrinted(host, "clients wait for lateral takeover", "add a witness")
		}
		s.Isolate(1)
		s.PowerFail(1)
		time.Sleep(time.Minute)
		if s.Nodes[2].Ready() == nil {
			s.T.Fatal("h2 has taken over by itself")
		}
		s.expectPrinted(2, "on one host with data: lateral takeover")
		for place, text := range map[string]string{
			"error reply": s.Client(2).Do("GET", "k"),
			"log":         s.Nodes[2].Log(),
			"dashboard":   fmt.Sprint(problemsOf(s.Nodes[2].History().Health(s.T.Context()))),
		} {
			if !strings.Contains(text, "lateral takeover") {
				s.T.Errorf("%s = %s, want the command lateral takeover", place, text)
			}
		}
	})
}

func TestStatusShowsTheLimitAndEvictionsOfADatabase(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3}, func(s site) {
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
