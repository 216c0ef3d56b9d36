// SPDX-License-Identifier: Apache-2.0

package witnessadmin_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/arbiter"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
)

// expectHealth checks the verdict of both hosts, and that they report the code as a problem or as a warning.
func (r rig) expectHealth(code string, fails bool) {
	r.T.Helper()
	for _, s := range []health.Status{r.health(1, 2), r.health(2, 1)} {
		if s.Healthy == fails || health.HasCode(s.Problems, code) != fails || health.HasCode(s.Warnings, code) == fails {
			r.T.Errorf("problems = %+v, warnings = %+v; want %s, with a failing status = %t", s.Problems, s.Warnings, code, fails)
		}
	}
}

func (r rig) expectNoFinding() {
	r.T.Helper()
	r.awaitReady(1, 2)
	if s := r.health(1, 2); len(s.Problems)+len(s.Warnings) > 0 {
		r.T.Errorf("problems = %+v, warnings = %+v; want none", s.Problems, s.Warnings)
	}
}

func TestLastingErrorFailsTheStatusAfterTwoMinutes(t *testing.T) {
	for code, fault := range map[string]func(*fakeServers){
		"sql-witness-unavailable": func(f *fakeServers) { f.down[2] = true },
		"sql-witness-differs":     func(f *fakeServers) { f.detour[2] = "other" },
	} {
		t.Run(code, func(t *testing.T) {
			run(t, cluster.Options{}, func(t testing.TB, r rig) {
				r.turnOn(1)
				for range 2 { // a recovery starts the time anew
					r.sql.with(func() { fault(r.sql) })
					time.Sleep(115 * time.Second)
					r.expectHealth(code, false)
					time.Sleep(15 * time.Second)
					r.expectHealth(code, true)
					r.sql.with(func() { clear(r.sql.down); clear(r.sql.detour) })
					r.expectNoFinding()
				}
			})
		})
	}
}

// The old connections still work, so the failover does too.
func TestRefusedLoginFailsTheStatusAtOnce(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.sql.with(func() { r.sql.passwords = []string{"new"} })
		if reply := r.tool(2, "LATERAL.CONFIG", "login", "sql-witness"); !strings.Contains(reply, `"refused":true`) {
			t.Errorf("result of a fresh login = %s, want a refusal", reply)
		}
		time.Sleep(arbiter.CheckInterval + time.Second)
		r.expectHealth("sql-witness-unavailable", true)
		replica := r.Replicas()[0]
		r.PowerFail(r.AwaitPrimary())
		r.await("the failover", 3*time.Second, func() bool { return r.Nodes[replica].Status().Order.IsPrimary })
	})
}

// While a host is missing, config set is refused, so no remedy may advise it.
func TestAdviceDuringAnOutageWorks(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		survivor := r.Replicas()[0]
		r.sql.with(func() { r.sql.down[survivor] = true })
		r.Partition(1, 2)
		r.PowerFail(3 - survivor)
		time.Sleep(3 * time.Minute)
		expectAdvice := func(want string) {
			t.Helper()
			s := r.health(survivor)
			for _, p := range slices.Concat(s.Problems, s.Warnings) {
				if strings.Contains(p.Remedy, "config set") || (want == "lateral takeover" && strings.Contains(p.Remedy, "lateral remove")) || (p.Code == "sql-witness-unavailable" && !strings.Contains(p.Remedy, want)) {
					t.Errorf("remedy of %s = %q, want %q and no command that is refused now", p.Code, p.Remedy, want)
				}
			}
			if !health.HasCode(s.Problems, "sql-witness-unavailable") {
				t.Errorf("problems = %+v, want sql-witness-unavailable", s.Problems)
			}
		}
		expectAdvice("lateral takeover")
		if reply := r.tool(survivor, "LATERAL.CONFIG", "set", "sql-witness", "off"); !strings.Contains(reply, "lateral takeover") {
			t.Errorf("reply to turning the witness off = %.200s, want a refusal that advises lateral takeover", reply)
		}
		if _, err := r.Nodes[survivor].Takeover(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		r.Client(survivor).Expect("OK", "SET", "k", "v")
		if s := r.health(survivor); len(s.Problems) > 0 {
			t.Errorf("problems after the takeover = %+v, want none, since a single host needs no witness", s.Problems)
		}
	})
}

func TestReplicatingServersGetNoConflictingWrites(t *testing.T) {
	for _, moved := range []int{1, 2} {
		t.Run(fmt.Sprint("h", moved, " moves"), func(t *testing.T) {
			run(t, cluster.Options{}, func(t testing.TB, r rig) {
				expectWrites := func(when string, most int) {
					t.Helper()
					r.sql.with(func() {
						if len(r.sql.writes) > most || r.sql.writes["other"] > 0 {
							t.Errorf("writes %s = %v, want none on the other server, and writes on at most %d servers", when, r.sql.writes, most)
						}
						clear(r.sql.writes)
					})
				}
				r.sql.with(func() { r.sql.shared, r.sql.detour[moved] = true, "other" })
				r.expectRefusal(1, witnessURL, "the URL leads h1 and h2 to different servers")
				expectWrites("of a refused URL", 0)

				r.sql.with(func() { clear(r.sql.detour) })
				r.turnOn(1)
				r.sql.with(func() { r.sql.detour[moved] = "other" })
				time.Sleep(2 * arbiter.CheckInterval)
				expectWrites("before the hosts have noticed", 1)
				r.sql.with(func() { clear(r.sql.rows) })
				time.Sleep(time.Minute)
				r.Partition(1, 2)
				time.Sleep(time.Minute)
				expectWrites("after the row was deleted", 0)

				r.Heal()
				r.sql.with(func() { r.sql.detour[3-moved] = "other" })
				r.AwaitPrimary()
				r.expectFailover()
			})
		})
	}
}

// A host in a container does not find the server among its own interfaces.
func TestServerAtTheAddressOfAHost(t *testing.T) {
	for _, host := range []int{1, 2} {
		t.Run(fmt.Sprint("h", host), func(t *testing.T) {
			run(t, cluster.Options{}, func(t testing.TB, r rig) {
				address := netip.MustParseAddrPort(r.Nodes[3-host].Status().Order.Hosts[host-1].Addrs[0]).Addr()
				r.sql.with(func() { r.sql.address = address })
				if reply, want := r.tool(2, "LATERAL.CONFIG", "try", "sql-witness", witnessURL), fmt.Sprintf(`"on_host":"h%d/`, host); !strings.Contains(reply, want) {
					t.Errorf("findings = %s, want %s", reply, want)
				}
				r.expectSetting("sql-witness", "off")
				r.turnOn(1)
				r.awaitReady(1, 2)
				expectText(t, r.health(3-host), fmt.Sprintf("does not survive the loss of h%d's machine", host))
				r.expectHealth("sql-witness-on-host", true)

				r.config(1, "accept", "sql-witness", witnessURL)
				r.turnOn(2) // a new password keeps the consent
				r.expectHealth("sql-witness-on-host-accepted", false)

				r.sql.with(func() { r.sql.address, r.sql.local[3-host] = netip.Addr{}, true })
				time.Sleep(2 * arbiter.CheckInterval)
				r.expectHealth("sql-witness-on-host", true)
			})
		})
	}
}

func TestSharedPoolIsAWarning(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.sql.with(func() { r.sql.pooled = true })
		if reply := r.tool(1, "LATERAL.CONFIG", "try", "sql-witness", witnessURL); !strings.Contains(reply, `"shares_pool":true`) {
			t.Errorf("findings = %s, want a shared pool", reply)
		}
		r.turnOn(1)
		r.expectHealth("sql-witness-shares-pool", false)
		if got := r.health(1, 2).Survives.Hosts; got != 0 {
			t.Errorf("survives.hosts = %d, want 0", got)
		}
	})
}

// The server's name has moved to a new server, and the old server is still writable. A restarted host reaches the new server.
func TestHostsFollowAMovedName(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.sql.with(func() { r.sql.stale, r.sql.detour[1], r.sql.detour[2] = map[int]string{1: "db"}, "green", "green" })
		r.Restart(2)
		r.AwaitPrimary()
		r.expectFailover()
	})
}

func TestWitnessThatIsNotReadyIsExplained(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.Stop(2)
		r.sql.with(func() { r.sql.detour[2] = "other" })
		r.Boot(2)
		time.Sleep(time.Second)
		r.expectHealth("sql-witness-differs", false)
		r.Partition(1, 2)
		r.PowerFail(1)
		time.Sleep(10 * time.Second)
		if err := r.Nodes[2].Ready(); err == nil || !strings.Contains(err.Error(), "was not ready when the hosts lost contact") {
			t.Errorf("readiness of the survivor = %v, want the witness as the reason", err)
		}
		if got := r.witness(2).Wait; got != cache.SQLWitnessCannotChoose {
			t.Errorf("wait of the survivor = %q, want %q", got, cache.SQLWitnessCannotChoose)
		}
	})
}
