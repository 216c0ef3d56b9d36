// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/backing"
	"lateral/internal/ops/health"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/cluster"
)

// expectProblems checks that a host reports exactly one tier problem for each wanted substring, in order.
func (r rig) expectProblems(host int, want ...string) {
	r.T.Helper()
	var got []string
	for _, p := range (&health.Cluster{Nodes: []cache.Status{r.Nodes[host].Status()}}).Problems() {
		if strings.Contains(p.Code, "tier") || strings.Contains(p.Code, "remote") {
			got = append(got, p.Text)
		}
	}
	if !slices.EqualFunc(got, want, strings.Contains) {
		r.T.Errorf("h%d has the problems %q, want %q", host, got, want)
	}
}

//ci:race
func TestLossIsReportedUntilAcknowledged(t *testing.T) {
	losses := map[string]func(r rig){
		"has reverted":     func(r rig) { r.valkey.Restart(1, 3*time.Second) },
		"was found empty":  func(r rig) { r.valkey.Restart(1, time.Hour) },
		"has evicted keys": func(r rig) { r.valkey.Evict(1, inValkey) },
	}
	for want, lose := range losses {
		for _, unattended := range []bool{false, true} {
			runOnCluster(t, func(r rig) {
				keys := r.keysAt(1, 2)
				time.Sleep(5 * time.Second)
				r.Client(2).Do("MSET", keys[0], "v", keys[1], "v")
				time.Sleep(time.Second)
				r.evict(1, keys[0])
				r.evict(2, keys[1])
				time.Sleep(time.Second)
				lose(r)
				if unattended {
					r.crashBoth()
				}
				time.Sleep(5 * time.Second)
				if !unattended { // the hosts rewrite the keys that they have in memory; a full sync after a crash may drop some
					r.expectValues(keys[0], "v")
					r.expectValues(keys[1], "v")
				}
				r.crashBoth()
				r.expectProblems(1, want)
				r.expectProblems(2, want)
				err := r.Nodes[2].Acknowledge()
				r.check(err)
				time.Sleep(5 * time.Second)
				r.expectProblems(1)
			})
		}
	}
}

// No loss is reported if a promoted Valkey replica lacks only recent writes that the hosts can resend.
func TestFailoverOfValkeyIsNoLoss(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.keysAt(1, 1)[0]
		r.Client(2).Do("SET", key, "old")
		time.Sleep(time.Second)
		r.Client(2).Do("SET", key, "v")
		r.valkey.Restart(1, 20*time.Millisecond)
		r.valkey.Failover(1)
		r.Client(2).Do("SET", r.keysAt(1, 2)[1], "v")
		time.Sleep(5 * time.Second)
		r.expectValues(key, "v")
		r.expectProblems(1)
	})
}

func TestTierOnTriesWhatItNeeds(t *testing.T) {
	runWithMasters(t, 3, cluster.Options{}, func(r rig) {
		request := onRequest(r.server)
		r.valkey.Deny("info", "asking")
		r.expectRefusal(request, "add +info +asking to the ACL")
		r.valkey.Deny()
		r.valkey.SetPolicy("volatile-lru")
		r.expectRefusal(request, "has maxmemory-policy volatile-lru")
		r.valkey.SetPolicy("noeviction")
		_, plain := r.StartTier(tierHost+1, 1)
		_, foreign := r.StartTier(tierHost+2, 2)
		request.Server.Servers = []string{plain, r.server}
		r.expectRefusal(request, "do not form a Cluster")
		request.Server.Servers = []string{r.server, foreign}
		r.expectRefusal(request, "is not in the Cluster")
		r.turnOn()
		r.Client(1).Run("SET k v")
		r.valkey.SetPolicy("allkeys-lru")
		time.Sleep(2 * time.Second)
		r.expectProblems(1, "has maxmemory-policy allkeys-lru")
	})
}

// INFO keyspace lists a database even if all its keys are only in Valkey, because migration tools skip
// unlisted databases.
func TestInfoListsADatabaseThatOnlyTheTierHolds(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(2).Run("SET a 1")
		r.leaveToValkey("a")
		if info := r.Client(2).Do("INFO", "keyspace"); !strings.Contains(info, "db0:keys=0,") {
			t.Errorf("INFO keyspace: %s; want a line for db0", info)
		}
	})
}

// A tier that is configured as a list of standalone servers survives a failover. A ccf file or an earlier release may
// list a master and its replica in this way.
func TestPairOfPlainServersKeepsItsKeys(t *testing.T) {
	file := invitation.Regions + strings.Replace(tierLine, "\n", ",198.51.100.10:6379,198.51.100.9:6380\n", 1)
	run(t, cluster.Options{File: cluster.Same(file)}, func(r rig) {
		time.Sleep(3 * time.Second)
		r.StartTier(tierHost+1, 1) // the second listed server is unrelated, and has none of the keys
		conn := r.Client(2)
		conn.Run("SET a 1")
		r.leaveToValkey("a")
		r.valkey.Failover(0)
		conn.Run("SET b 2")
		time.Sleep(time.Minute)
		r.expectValues("b", "2")
		conn.Expect("1", "GET", "a")
		r.expectProblems(1)
	})
}

func TestForceLeadsOutOfALostTier(t *testing.T) {
	for _, full := range []bool{false, true} {
		runOnCluster(t, func(r rig) {
			conn, lost, spared := r.Client(2), r.keysAt(0, 2), r.keysAt(1, 1)[0]
			if full {
				writePages(conn, pages)
			}
			conn.Do("MSET", lost[0], "v", lost[1], "v", spared, "v")
			r.leaveToValkey(spared)
			r.evict(1, lost[0])
			r.evict(2, lost[1])
			r.valkey.SetDown(0, true)
			time.Sleep(10 * time.Second)
			r.expectProblems(1, "cannot use the tier")
			if report := r.ask(2, offRequest); !strings.Contains(report.Remedy, "--force") {
				t.Errorf("tier off = %+v, want a remedy that suggests --force", report)
			}
			r.turn(backing.Request{Action: backing.TurnOff, Force: true}, backing.Off)
			report := r.ask(2, backing.Request{Action: backing.Show})
			for host := range r.Nodes {
				r.Client(host).Expect("[nil v]", "MGET", lost[0], lost[1])
				r.Client(host).Expect(fmt.Sprint("#", report.Keys), "DBSIZE")
			}
			if !full {
				conn.Expect("v", "GETDEL", spared)
			}
			r.expectProblems(1)
		})
	}
}

func TestForceKeepsUnwrittenKeysAfterARestart(t *testing.T) {
	const count = 3000
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.valkey.SetDown(0, true)
		r.Client(1).Run("MSET " + strings.Join(numbered(count, "k%d v"), " "))
		r.crashBoth()
		r.AwaitPrimary()
		r.turn(backing.Request{Action: backing.TurnOff, Force: true}, backing.Off)
		r.Client(2).Expect(fmt.Sprint("#", count), "DBSIZE")
	})
}

// A possible loss is reported if the target of a slot migration restarts from older data. The usual check for
// lost writes cannot detect this, because Lateral wrote nothing to the target.
func TestLossOfMovedKeysIsReported(t *testing.T) {
	for _, slotStaysOpen := range []bool{false, true} {
		runOnCluster(t, func(r rig) {
			key := r.keysAt(0, 1)[0]
			r.Client(2).Do("SET", key, "v")
			r.leaveToValkey(key)
			time.Sleep(time.Minute)
			lose := func() {
				r.valkey.Restart(1, time.Second)
				time.Sleep(5 * time.Second)
			}
			r.valkey.Reshard(inValkey+key, func() {
				if slotStaysOpen {
					lose()
				}
			})
			if !slotStaysOpen {
				lose()
			}
			r.expectProblems(1, "while slots were moving")
		})
	}
}

func TestRestartAfterAMoveIsNoLoss(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.keysAt(0, 1)[0]
		r.Client(2).Do("SET", key, "v")
		r.valkey.Reshard(inValkey+key, func() {
			r.valkey.Failover(1)
			time.Sleep(3 * time.Second)
		})
		time.Sleep(10 * time.Second)
		r.valkey.Restart(1, time.Second)
		time.Sleep(5 * time.Second)
		r.expectProblems(1)
	})
}

func TestLossAfterTheWatermarkHasMovedIsReported(t *testing.T) {
	for _, unattended := range []bool{false, true} {
		runOnCluster(t, func(r rig) {
			r.Client(2).Do("SET", "k", "v")
			time.Sleep(time.Minute)
			last := slices.MaxFunc(r.keysAt(0, 50), func(a, b string) int { return masters.Slot(inValkey+a) - masters.Slot(inValkey+b) })
			r.valkey.Reshard(inValkey+last, func() {})
			r.valkey.Restart(0, time.Hour)
			if unattended {
				r.crashBoth()
			}
			time.Sleep(5 * time.Second)
			r.expectProblems(1, "while slots were moving")
		})
	}
}

// leaveOneKeyToValkey returns a key that only master 0 has, and that Reshard moves to master 1.
func (r rig) leaveOneKeyToValkey() string {
	key := r.keysAt(0, 1)[0]
	r.Client(2).Do("SET", key, "v")
	r.leaveToValkey(key)
	time.Sleep(time.Minute)
	return key
}

// duringMove migrates a key's hash slot, and calls f after the key has moved but before the migration is
// complete.
func (r rig) duringMove(key string, pauseBeforeKeys time.Duration, f func()) {
	pauses := 0
	r.valkey.Reshard(inValkey+key, func() {
		pauses++
		switch pauses {
		case 1:
			time.Sleep(pauseBeforeKeys)
		case 2:
			f()
		}
	})
}

// A forced failover during a slot migration is reported as a loss. The target's lagging replica is promoted without
// the migrated key, although it has every write that Lateral sent.
func TestForcedFailoverDuringAMoveIsReported(t *testing.T) {
	const lag = 500 * time.Millisecond
	forceAndWait := func(r rig, key string, untilDemoted time.Duration, meanwhile func()) {
		var failover sync.WaitGroup
		defer failover.Wait()
		failover.Go(func() { r.valkey.ForceFailover(1, 0, untilDemoted) })
		meanwhile()
		time.Sleep(15 * time.Second)
		r.expectValues(key) // confirm that Valkey has lost the key
		r.expectProblems(1, "while slots were moving")
	}
	cases := map[string]func(r rig, key string){
		"after the move": func(r rig, key string) {
			r.valkey.Reshard(inValkey+key, func() {})
			forceAndWait(r, key, time.Second, func() {})
		},
		"the slot is open": func(r rig, key string) {
			r.duringMove(key, 3*time.Second, func() { forceAndWait(r, key, time.Second, func() {}) })
		},
		"only the source knows of the move": func(r rig, key string) {
			r.duringMove(key, 0, func() { forceAndWait(r, key, time.Second, func() {}) })
		},
		"the old master does not rejoin": func(r rig, key string) {
			r.valkey.Reshard(inValkey+key, func() {})
			forceAndWait(r, key, time.Minute, func() {})
		},
		"the hosts crash at once": func(r rig, key string) {
			r.valkey.Reshard(inValkey+key, func() {})
			forceAndWait(r, key, time.Second, r.crashBoth)
		},
		"the primary changes during the check": func(r rig, key string) {
			r.valkey.Reshard(inValkey+key, func() {})
			forceAndWait(r, key, 8*time.Second, func() {
				time.Sleep(6 * time.Second)
				r.handOver()
			})
		},
	}
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			runOnCluster(t, func(r rig) {
				key := r.leaveOneKeyToValkey()
				r.valkey.SetReplicaLag(1, lag)
				test(r, key)
			})
		})
	}
}

func TestForcedFailoverOutsideAMoveIsNoLoss(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.leaveOneKeyToValkey()
		r.duringMove(key, 3*time.Second, func() {
			r.valkey.ForceFailover(2, time.Second, time.Second) // this master takes no part in the move
			time.Sleep(15 * time.Second)
		})
		time.Sleep(10 * time.Second)
		r.valkey.ForceFailover(1, time.Second, time.Second)
		time.Sleep(15 * time.Second)
		r.Client(2).Expect("v", "GET", key)
		r.expectProblems(1)
	})
}
