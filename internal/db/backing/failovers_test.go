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

	"lateral/internal/app/node"
	"lateral/internal/db/backing"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/valkeytest"
)

var sentinelAddrs = valkeytest.SentinelAddrs(cluster.Addr(tierHost), cluster.RedisPort)

func sentinelRequest(name string) backing.Request {
	request := onRequest(sentinelAddrs[0])
	request.Server.Servers, request.Server.MasterName = sentinelAddrs, name
	return request
}

// runUnderSentinel runs test on a cluster backed by a simulated Valkey with one master, one replica and three
// Sentinels.
func runUnderSentinel(t *testing.T, test func(r rig)) {
	run(t, cluster.Options{}, func(r rig) {
		r.turn(sentinelRequest(valkeytest.MasterName), backing.On)
		time.Sleep(2 * time.Second)
		test(r)
	})
}

// promote starts a failover in which the old master keeps accepting writes for some seconds. The returned function
// waits until the failover is complete.
func (r rig) promote(master int) (wait func()) {
	var failover sync.WaitGroup
	failover.Go(func() { r.valkey.Promote(master, 3*time.Second, 2*time.Second) })
	time.Sleep(time.Millisecond)
	return failover.Wait
}

func (r rig) handOver() {
	r.T.Helper()
	_, err := node.OfNode(r.Nodes[1].Node).Replicator().Failovers.Failover(r.T.Context(), 0)
	r.check(err)
}

func TestPlannedFailoverLosesNothing(t *testing.T) {
	for name, setUp := range map[string]func(*testing.T, func(rig)){"Sentinel": runUnderSentinel, "Cluster": runOnCluster} {
		for _, denied := range []string{"", "wait"} {
			t.Run(name+"/denied="+denied, func(t *testing.T) {
				setUp(t, func(r rig) {
					r.valkey.Deny(denied)
					r.valkey.SetReplicaLag(0, 30*time.Millisecond)
					time.Sleep(11 * time.Second)
					wait := r.promote(0)
					writePages(r.Client(2), pages)
					wait()
					time.Sleep(3 * time.Second)
					expectPages(r.Client(1), pages)
					if denied == "" {
						r.expectProblems(1)
					} else {
						r.expectProblems(1, "lacks +wait")
					}
				})
			})
		}
	}
}

// No write is lost if a new primary first contacts the old Valkey master after that master's replica was promoted.
func TestNextPrimaryRemembersTheReplica(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		wait := r.promote(0)
		r.handOver()
		r.Client(1).Run("SET k v")
		wait()
		time.Sleep(3 * time.Second)
		r.expectValues("k", "v")
		r.expectProblems(2)
	})
}

// No write is lost if Valkey fails over twice, and the hosts first reach the intermediate master after it has
// been replaced.
func TestMasterIsReplacedBeforeItsFirstWrite(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		r.valkey.Promote(0, 0, 0)
		wait := r.promote(0)
		time.Sleep(2 * time.Second)
		r.Client(1).Run("SET k v")
		wait()
		time.Sleep(3 * time.Second)
		r.expectValues("k", "v")
		r.expectProblems(1)
	})
}

// A write waits for a slow host while Valkey fails over, so its first attempt goes to the old master.
// The wait for the host must not lengthen the pause before the second attempt.
func TestRetryIsPromptAfterASlowCommit(t *testing.T) {
	const commit, retry = 600 * time.Millisecond, 100 * time.Millisecond
	runUnderSentinel(t, func(r rig) {
		conn := r.Client(1)
		conn.Run("SET k old", "CONFIG SET down-after 2s")
		time.Sleep(time.Second)
		r.Net.SetDelay(cluster.Addr(2), cluster.Addr(1), commit)
		began := time.Now()
		conn.Send("SET", "k", "new")
		time.Sleep(10 * time.Millisecond)
		r.valkey.Promote(0, 0, 0)
		reply := conn.Receive()
		if took := time.Since(began); reply != "OK" || took < commit || took > commit+retry {
			t.Errorf("the reply is %q after %v, want OK within %v after the commit at %v", reply, took, retry, commit)
		}
	})
}

// A write waits for a slow host while Valkey replaces a master that hangs. The write must go to the new master as soon
// as it is committed, and the old master's silence must not count against the new one.
func TestReplacedMasterThatHangsDelaysNoWrite(t *testing.T) {
	const delay = 1500 * time.Millisecond // longer than it takes to find the new master
	for name, value := range map[string]string{"small": "new", "large": strings.Repeat("x", 2*masters.LargeBytes)} {
		t.Run(name, func(t *testing.T) {
			runUnderSentinel(t, func(r rig) {
				conn := r.Client(1)
				conn.Run("SET k old", "CONFIG SET down-after 4s")
				time.Sleep(time.Second)
				r.Net.SetDelay(cluster.Addr(2), cluster.Addr(1), delay)
				began := time.Now()
				conn.Send("SET", "k", value)
				time.Sleep(10 * time.Millisecond)
				r.valkey.Crash(0).Hang()
				if reply, took := conn.Receive(), time.Since(began); reply != "OK" || took > 2*delay {
					t.Errorf("the reply is %q after %v, want OK within %v", reply, took, 2*delay)
				}
				if !slices.Contains(r.valkey.Values(inValkey+"k"), value) {
					t.Error("the new master lacks the value")
				}
				r.Net.SetDelay(cluster.Addr(2), cluster.Addr(1), cluster.Hop)
				for range 100 {
					r.expectNoTierProblem()
					time.Sleep(100 * time.Millisecond)
				}
			})
		})
	}
}

// A new primary stops using a replaced Valkey master that still responds, even if it hears from the Sentinels late.
func TestNextPrimaryLeavesTheOldMaster(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		var failover sync.WaitGroup
		defer failover.Wait()
		failover.Go(func() { r.valkey.Promote(0, 500*time.Millisecond, 20*time.Second) })
		r.setTierDelay(2, 300*time.Millisecond)
		time.Sleep(time.Millisecond)
		conn := r.Client(1)
		for i := 0; len(r.valkey.Values(inValkey+"k")) == 0; i++ {
			conn.Do("SET", "k", "v")
			time.Sleep(10 * time.Millisecond)
		}
		conn.Run("SET late v")
		time.Sleep(300 * time.Millisecond)
		r.evict(1, "late")
		r.evict(2, "late")
		r.handOver()
		r.Client(2).Expect("v", "GET", "late")
		time.Sleep(10 * time.Second)
		r.expectProblems(2)
	})
}

// KEYS and DBSIZE stay correct during a Valkey failover, while the new master still lacks the latest writes.
func TestListingDuringAFailoverHasAllKeys(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		conn := r.Client(1)
		conn.Run("SET removed v")
		time.Sleep(time.Second)
		r.setTierDelay(1, 5*time.Millisecond)
		counter, wait := r.Client(2), r.promote(0)
		conn.Run("SET added v", "DEL removed")
		defer meanwhile(func(int) { counter.Expect("#1", "DBSIZE") })()
		defer meanwhile(func(int) { conn.Expect("[added]", "KEYS", "*") })()
		wait()
	})
}

func TestReplicaThatFailsIsReportedAndLeftOut(t *testing.T) {
	for _, state := range []valkeytest.ReplicaState{valkeytest.ReplicaDown, valkeytest.ReplicaStuck} {
		runUnderSentinel(t, func(r rig) {
			conn := r.Client(2)
			r.valkey.SetReplica(0, state)
			began := time.Now()
			writePages(conn, pages)
			if took := time.Since(began); took > 20*time.Second {
				t.Errorf("writes with a failed replica took %v, want at most 20s", took)
			}
			r.expectProblems(1, "is down or stuck")
			r.handOver()
			time.Sleep(2 * time.Second)
			r.expectProblems(2, "is down or stuck")
			conn.Run("SET k v")
			r.leaveToValkey("k")

			r.valkey.SetReplica(0, valkeytest.ReplicaUp)
			time.Sleep(3 * time.Second)
			r.expectProblems(2)
			wait := r.promote(0)
			conn.Run("SET k new")
			wait()
			r.expectValues("k", "new")
			r.expectProblems(2)
		})
	}
}

func TestTierOnExplainsSentinels(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		serverAsSentinel := onRequest(r.server)
		serverAsSentinel.Server.MasterName = valkeytest.MasterName
		for want, request := range map[string]backing.Request{
			"is a Sentinel, which monitors tier; add --sentinel tier":        onRequest(sentinelAddrs[0]),
			`no master "typo" is known to the Sentinel, which monitors tier`: sentinelRequest("typo"),
			"give the addresses of the Sentinels":                            serverAsSentinel,
		} {
			if report := r.ask(2, request); !strings.Contains(fmt.Sprint(report.Refusal, "; ", report.Remedy), want) {
				t.Errorf("tier on = %+v, want a refusal with %q", report, want)
			}
		}
	})
}

func TestTierOnOnlyWarnsOfOptionalCommands(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.valkey.Deny("wait", "eval")
		if report := r.ask(2, onRequest(r.server)); report.Refusal != "" || !strings.Contains(report.Warning, "add +eval +wait") {
			t.Errorf("tier on = %+v, want only a warning about +eval +wait", report)
		}
		r.awaitStage(backing.On)
	})
}
