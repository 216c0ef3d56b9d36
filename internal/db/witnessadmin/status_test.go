// SPDX-License-Identifier: Apache-2.0

package witnessadmin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
)

func TestStatusRecommendsAWitnessUntilThereIsOne(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		if s := r.health(1, 2); !s.Healthy || !health.HasCode(s.Warnings, health.NoWitness) {
			t.Errorf("status = %+v, want a healthy cluster with the warning %s", s, health.NoWitness)
		}
		r.turnOn(1)
		r.awaitReady(1, 2)
		s := r.health(2, 1)
		if !s.Healthy || len(s.Warnings) > 0 || s.Survives.Hosts != 1 || !s.Survives.Split || !s.SQLWitness.Ready {
			t.Errorf("status = %+v, want a healthy cluster that survives a host and a partition", s)
		}
		if text := strings.Join(s.Survives.Text, " "); strings.Contains(text, "30s") || strings.Contains(text, "add a witness") {
			t.Errorf("the status says %q, want neither a timeout nor a recommendation", text)
		}
	})
}

func TestOutageIsOnlyAWarningAndAllowsARollingRestart(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.sql.with(func() { r.sql.down[1], r.sql.down[2] = true, true })
		expectWarning := func() {
			t.Helper()
			r.await("both hosts to report the outage", 20*time.Second, func() bool { return len(r.health(1, 2).Warnings) == 2 })
			s := r.health(1, 2)
			if !s.Healthy || !health.HasCode(s.Warnings, "sql-witness-unavailable") || s.Survives.Hosts != 0 || s.SQLWitness.Ready {
				t.Errorf("status = %+v, want a healthy cluster that warns, and promises no failover", s)
			}
		}
		expectWarning()
		r.Restart(1)
		r.AwaitPrimary()
		r.Restart(2)
		r.Client(r.AwaitPrimary()).Expect("OK", "SET", "k", "v")
		expectWarning()
		r.sql.with(func() { clear(r.sql.down) })
		r.expectFailover()
	})
}

func TestStatusReportsDifferentServers(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		differs := func() bool { return health.HasCode(r.health(1, 2).Warnings, "sql-witness-differs") }
		r.sql.with(func() { r.sql.detour[2] = "other" })
		r.await("the warning", time.Minute, differs)
		if r.witness(1).Ready || r.witness(2).Ready {
			t.Error("the witness is ready, although the hosts reach different servers")
		}
		r.sql.with(func() { clear(r.sql.detour) })
		r.await("the warning to end", time.Minute, func() bool { return !differs() })
		r.awaitReady(1, 2)
	})
}

func TestWaitingHostSaysWhy(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		expectWait := func(host int, wait, remedy string) {
			t.Helper()
			r.await("the reason "+wait, time.Minute, func() bool {
				explains := func(p health.Problem) bool {
					return p.Code == "no-majority" && strings.Contains(fmt.Sprint(p.Details, p.Remedy), remedy)
				}
				return r.witness(host).Wait == wait && slices.ContainsFunc(r.health(host).Problems, explains)
			})
		}
		r.turnOn(1)
		loser, _ := r.expectFailover()
		expectWait(loser, cache.SQLWitnessUnanswered, "access to the SQL witness")
		r.sql.with(func() { clear(r.sql.down) })
		expectWait(loser, cache.SQLWitnessChoseOther, "has chosen to continue")
		r.Heal()
		r.awaitReady(1, 2)

		r.sql.with(func() { clear(r.sql.rows) })
		r.Partition(1, 2)
		expectWait(1, cache.SQLWitnessCannotChoose, "has lost writes")
		expectWait(2, cache.SQLWitnessCannotChoose, "has lost writes")
	})
}

func TestOnlyAnOperatorTakesOverWithoutTheServer(t *testing.T) {
	for name, host := range map[string]int{"primary": 1, "replica": 2} {
		t.Run(name, func(t *testing.T) {
			run(t, cluster.Options{}, func(t testing.TB, r rig) {
				r.turnOn(1)
				r.sql.with(func() { r.sql.down[1], r.sql.down[2] = true, true })
				r.Partition(1, 2)
				time.Sleep(time.Minute)
				if r.Nodes[1].Ready() == nil || r.Nodes[2].Ready() == nil {
					t.Fatal("a host serves with neither the other host nor the witness")
				}
				if _, err := r.Nodes[host].Takeover(t.Context(), true); err != nil {
					t.Fatal(err)
				}
				r.Client(host).Expect("OK", "SET", "k", "v")
			})
		})
	}
}

func TestStatusNamesTheMachineOfALocalServer(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.sql.with(func() { r.sql.local[2] = true })
		r.turnOn(1)
		r.awaitReady(1, 2)
		for _, host := range r.Running() {
			s := r.health(host)
			expectText(t, s, "does not survive the loss of h2's machine")
			if s.Survives.Hosts != 0 {
				t.Errorf("survives.hosts on h%d = %d, want 0", host, s.Survives.Hosts)
			}
		}
		r.sql.with(func() { r.sql.local[1] = true })
		r.await("h1's report", 5*time.Second, func() bool { return r.witness(2).Hosts[0].ServerIsLocal })
		expectText(t, r.health(2), "If that is a pooler")
	})
}

func TestThreeVotersDoNotUseTheWitness(t *testing.T) {
	run(t, cluster.Options{Hosts: 3}, func(t testing.TB, r rig) {
		r.turnOn(3)
		time.Sleep(time.Minute)
		expectText(t, r.health(1, 2, 3), "is not used, because the cluster has three or more voters")
		r.sql.with(func() {
			if len(r.sql.rows) != 0 {
				t.Errorf("rows = %v, want none", r.sql.rows)
			}
		})
	})
}

func TestLightHostChangesAndShowsTheSetting(t *testing.T) {
	run(t, cluster.Options{Hosts: 3, Light: 3}, func(t testing.TB, r rig) {
		r.turnOn(3)
		r.awaitReady(1, 2, 3)
		r.sql.with(func() {
			if r.sql.connected[3] != 0 {
				t.Errorf("connections of the light host = %d, want 0", r.sql.connected[3])
			}
		})
	})
}
