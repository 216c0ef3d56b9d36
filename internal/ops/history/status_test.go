// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/health"
	testcluster "lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// A site is a cluster whose hosts are monitored as in lateral run.
type site struct {
	*testcluster.Cluster
	ahead *[6]atomic.Int64 // the clock offset of each host, in nanoseconds
}

func runSite(t *testing.T, o testcluster.Options, test func(site)) {
	s := site{ahead: new([6]atomic.Int64)}
	configure := o.ConfigureNode
	o.ConfigureNode = func(host int, config *lateral.Config) {
		if configure != nil {
			configure(host, config)
		}
		config.Now = func() time.Time { return time.Now().Add(time.Duration(s.ahead[host].Load())) }
	}
	testcluster.Run(t, o, func(c *testcluster.Cluster) {
		s.Cluster = c
		s.awaitHealthy()
		test(s)
	})
}

func (s site) status(host int) health.Status {
	for _, n := range s.Nodes {
		n.History().WatchRedis(n.Server.Status)
	}
	st, err := s.Nodes[host].History().Status(s.T.Context())
	if err != nil {
		s.T.Fatal(err)
	}
	return st
}

func (s site) await(host int, limit time.Duration, wanted func(health.Status) bool) health.Status {
	s.T.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		st := s.status(host)
		if time.Since(began) > limit {
			s.T.Fatalf("h%d did not reach the expected status within %v: %+v", host, limit, st)
		}
		if wanted(st) {
			return st
		}
	}
}

func (s site) awaitHealthy() {
	s.T.Helper()
	for _, host := range s.Running() {
		s.await(host, 15*time.Second, func(st health.Status) bool { return st.Healthy })
	}
}

// awaitProblem waits up to ten seconds until both the status and the dashboard report a problem that contains text.
func (s site) awaitProblem(host int, text string) health.Status {
	s.T.Helper()
	names := func(st health.Status) bool {
		return !st.Healthy && slices.ContainsFunc(st.Problems, func(p health.Problem) bool { return strings.Contains(p.Text, text) && p.Remedy != "" })
	}
	return s.await(host, 10*time.Second, func(st health.Status) bool {
		page := s.Nodes[host].History().Health(s.T.Context())
		return names(st) && names(page.Status) && slices.ContainsFunc(page.Tiles, func(t health.Tile) bool { return t.Level > health.OK })
	})
}

func (s site) others(host int) []int {
	return slices.DeleteFunc(s.Running(), func(other int) bool { return other == host })
}

// hostFaults lists faults that the status must attribute to the affected host. Pausing a host is not listed, because
// its peers cannot distinguish a pause from a partition.
var hostFaults = []struct {
	name  string
	begin func(s site, host int)
}{
	{"stop", func(s site, h int) { s.Stop(h) }},
	{"kill", func(s site, h int) { s.Kill(h) }},
	{"power failure", func(s site, h int) {
		s.Isolate(h)
		s.PowerFail(h)
	}},
	{"cut", func(s site, h int) { s.Isolate(h) }},
	{"one-way cut", func(s site, h int) {
		for _, other := range s.others(h) {
			s.Block(h, other)
		}
	}},
	{"cut of one link", func(s site, h int) { s.Partition(h, slices.Max(s.others(h))) }},
	{"slow link", func(s site, h int) { s.Delay(h, s.others(h)[0], 400*time.Millisecond) }},
	{"clock ahead", func(s site, h int) { s.ahead[h].Store(int64(2 * time.Hour)) }},
	{"clock behind", func(s site, h int) { s.ahead[h].Store(int64(-time.Hour)) }},
	{"empty disk", func(s site, h int) {
		s.Kill(h)
		delete(s.Disks, h)
	}},
	{"failing disk", func(s site, h int) {
		s.Disks[h].SetFailure(errors.New("input/output error"))
		s.Client(h).Expect("OK", "SET", "k", "v")
	}},
}

func (s site) repair(host int) {
	s.Heal()
	s.Delay(host, s.others(host)[0], testcluster.Hop)
	s.ahead[host].Store(0)
	if s.Nodes[host] == nil {
		s.Start(host)
	}
	s.Disks[host].SetFailure(nil)
}

func TestStatusNamesTheFaultyHost(t *testing.T) {
	cases := []struct{ hosts, faulty int }{{2, 1}, {2, 2}, {3, 1}, {3, 2}} // the first host is the primary
	for _, x := range cases[:lab.Count(1, len(cases))] {
		for _, f := range hostFaults {
			t.Run(fmt.Sprintf("%s of h%d of %d", f.name, x.faulty, x.hosts), func(t *testing.T) {
				runSite(t, testcluster.Options{Hosts: x.hosts}, func(s site) {
					observer, name, began := s.others(x.faulty)[0], fmt.Sprint("h", x.faulty), time.Now()
					f.begin(s, x.faulty)
					s.awaitProblem(observer, name)
					time.Sleep(10*time.Second - time.Since(began))
					if st := s.status(observer); !strings.Contains(st.Summary, name) {
						s.T.Errorf("after ten seconds the first problem is not about %s: %+v", name, st.Problems)
					}
					s.repair(x.faulty)
					s.awaitHealthy()
				})
			})
		}
	}
}

func TestHostWithAWrongClockNamesItself(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3}, func(s site) {
		s.ahead[3].Store(int64(time.Hour))
		s.awaitProblem(3, "this host's clock differs")
	})
}

func TestStatusFollowsTheSettings(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3, File: with(3, "Witness=true")}, func(s site) {
		s.Client(2).Run("SELECT 1", "SET k v", "CONFIG SET maxmemory-policy noeviction maxmemory-policy-db1 volatile-lru min-replicas-to-write 1")
		st := s.status(2)
		if last := st.Databases[len(st.Databases)-1]; last.Policy != "volatile-lru" {
			s.T.Errorf("databases = %+v, want volatile-lru for the last", st.Databases)
		}
		if st.Survives.Hosts != 0 || !strings.Contains(st.Survives.Text[0], "fewer than 1 in-sync replica") {
			s.T.Errorf("survival = %+v, want 0 hosts because of min-replicas-to-write", st.Survives)
		}
	})
}

func TestDeadHostStaysAProblemAndIsLoggedOnce(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		before := len(s.Nodes[2].Log())
		s.Kill(1)
		for range lab.Count(1, 6) { // connections to the dead host alternate between refusal and timeout
			time.Sleep(20 * time.Second)
			s.Isolate(1)
			time.Sleep(20 * time.Second)
			s.Heal()
		}
		if st := s.status(2); st.Summary != "unhealthy: host h1 is unreachable" {
			s.T.Errorf("status = %+v, want h1 unreachable", st)
		}
		if log := s.Nodes[2].Log()[before:]; strings.Count(log, "level=WARN") != 1 {
			s.T.Errorf("want exactly one warning in the log:\n%s", log)
		}
	})
}

// fill writes up to 40 values of 100 kB, and reports whether a write was refused.
func (s site) fill(host int) (refused bool) {
	client := s.Client(host)
	for i := range 40 {
		if reply := client.Do("SET", fmt.Sprint(i), strings.Repeat("v", 100_000)); reply != "OK" {
			return true
		}
	}
	return false
}

func TestRefusalsAreUnhealthy(t *testing.T) {
	exact := testcluster.Options{Hosts: 3, Together: true, Map: testcluster.Same("0=X"),
		File: testcluster.Same("jcs.region.X.cacheattributes.Mode=exact\njcs.region.X.cacheattributes.MaxBytes=1M\n")}
	for text, x := range map[string]struct {
		options testcluster.Options
		limit   func(site)
	}{
		"region X is full":   {exact, func(site) {}},
		"database 0 is full": {limit: func(s site) { s.Client(2).Expect("OK", "CONFIG", "SET", "maxmemory-db0", "1mb") }},
		"memory is full":     {limit: func(s site) { s.Nodes[1].SetMaxMemory(4 << 20) }},
	} {
		t.Run(text, func(t *testing.T) {
			runSite(t, x.options, func(s site) {
				x.limit(s)
				if !s.fill(2) {
					s.T.Fatal("no write was refused")
				}
				time.Sleep(20 * time.Second) // the problem must persist while no client writes
				for _, host := range s.Running() {
					s.awaitProblem(host, text)
				}
				s.Client(2).Expect("OK", "FLUSHDB")
				s.awaitHealthy()
			})
		})
	}
}

func TestLimitsOfClientsAreUnhealthy(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		client := s.Client(1)
		for _, x := range [][3]string{{"maxclients", "1", "100"}, {"min-replicas-to-write", "2", "1"}} {
			client.Expect("OK", "CONFIG", "SET", x[0], x[1])
			s.awaitProblem(2, x[0]+" is "+x[1])
			client.Expect("OK", "CONFIG", "SET", x[0], x[2])
			s.awaitHealthy()
		}
		client.Expect("OK", "CONFIG", "SET", "min-replicas-to-write", "2")
		client.Do("SET", "k", "v")
		client.Expect("OK", "CONFIG", "SET", "min-replicas-to-write", "0")
		s.awaitProblem(2, "h1 has just refused commands with NOREPLICAS")
		s.awaitHealthy()
	})
}

func TestCacheThatEvictsIsHealthy(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3}, func(s site) {
		s.Client(2).Expect("OK", "CONFIG", "SET", "maxmemory-policy-db0", "allkeys-lru")
		for _, n := range s.Nodes {
			n.SetMaxMemory(4 << 20)
		}
		refused := s.fill(2)
		time.Sleep(2 * time.Second)
		st, page := s.status(2), s.Nodes[2].History().Health(s.T.Context())
		if refused || st.Databases[0].Keys >= 40 || st.Summary != "healthy" || len(problemsOf(page)) > 0 {
			s.T.Errorf("refused = %t, health = %+v; want evictions, no refusal and no findings", refused, page)
		}
	})
}

// TestSurvivalHolds checks that the cluster survives a power failure of the primary exactly when its status says that
// it will.
func TestSurvivalHolds(t *testing.T) {
	for name, x := range map[string]struct {
		options testcluster.Options
		claims  []int // the number of tolerated host losses reported before each failure
	}{
		"two":               {testcluster.Options{}, []int{0}},
		"two and a witness": {testcluster.Options{Hosts: 3, File: with(3, "Witness=true")}, []int{1, 0}},
		"three":             {testcluster.Options{Hosts: 3}, []int{1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, x.options, func(s site) {
				for _, claim := range x.claims {
					primary := s.AwaitPrimary()
					if got := s.status(slices.Max(s.Running())).Survives; got.Hosts != claim || !got.Split || !got.Restart {
						s.T.Errorf("%+v, want %d hosts", got, claim)
					}
					s.Isolate(primary)
					s.PowerFail(primary)
					time.Sleep(35 * time.Second)
					serves := slices.ContainsFunc(s.Running(), func(host int) bool { return s.Nodes[host].Ready() == nil })
					if serves != (claim > 0) {
						s.T.Fatalf("status promised to survive %d host losses, but serving = %t", claim, serves)
					}
				}
			})
		})
	}
}

// with returns the hosts' files, with a key for the hosts from number first on.
func with(first int, key string) func(int) string {
	return func(host int) string {
		if host < first {
			return invitation.Regions
		}
		return invitation.Regions + invitation.Endpoint + key + "\n"
	}
}
