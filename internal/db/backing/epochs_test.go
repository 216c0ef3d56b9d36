// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/db/backing"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/valkeytest"
)

var acceptRequest = backing.Request{Action: backing.Accept}

func eachDeployment(t *testing.T, test func(r rig)) {
	t.Run("Sentinel", func(t *testing.T) { runUnderSentinel(t, test) })
	t.Run("Cluster", func(t *testing.T) { runOnCluster(t, test) })
}

// storeOnlyInValkey sets a key that belongs to Valkey master 0, evicts it from all hosts, and returns its
// name.
func (r rig) storeOnlyInValkey(value string) (key string) {
	r.T.Helper()
	key = r.keysAt(0, 1)[0]
	r.Client(2).Expect("OK", "SET", key, value)
	r.leaveToValkey(key)
	return key
}

// expectInValkey checks the value that the hosts read from Valkey.
func (r rig) expectInValkey(key, want string) {
	r.T.Helper()
	r.leaveToValkey(key)
	r.Client(2).Expect(want, "GET", key)
}

// After a Valkey failover, the hosts keep using the new master when the old master reboots. This holds even if
// only the old master's Sentinel answers, and across restarts and failovers of the hosts.
func TestRebootedMasterIsNotUsed(t *testing.T) {
	eachDeployment(t, func(r rig) {
		r.storeOnlyInValkey("old")
		old := r.valkey.Crash(0)
		key := r.storeOnlyInValkey("new")
		old.Boot()
		for _, event := range []func(){
			func() {},
			func() { r.valkey.SetSentinels(valkeytest.SentinelDown, 1, 2) },
			r.crashBoth,
			func() { r.Stop(1); r.Stop(2); r.Boot(1, 2) },
			func() { r.fullSyncReplica(); r.handOver() },
			old.Rejoin,
		} {
			event()
			r.expectInValkey(key, "new")
			time.Sleep(6 * time.Second)
			r.expectInValkey(key, "new")
			r.expectRefusal(acceptRequest, "no master")
			r.expectProblems(1)
			r.expectProblems(2)
		}
	})
}

// A host that could not reach Valkey during a Valkey failover learns the new master from the replication log.
func TestNextPrimaryKnowsTheEpochFromTheLog(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		r.storeOnlyInValkey("old")
		r.Partition(2, tierHost)
		old := r.valkey.Crash(0)
		key := r.storeOnlyInValkey("new")
		old.Boot()
		r.valkey.SetSentinels(valkeytest.SentinelDown, 0, 1, 2)
		r.Heal()
		time.Sleep(10 * time.Second)
		r.handOver()
		r.expectInValkey(key, "new")
		r.expectProblems(2)
	})
}

// A partitioned master accepts writes that it will discard. The hosts keep them for longer than Sentinel's default of 30 s
// until a failover, and send them to the new master before the partition ends.
func TestPartitionedMasterLosesNoWrite(t *testing.T) {
	eachDeployment(t, func(r rig) {
		key := r.storeOnlyInValkey("old")
		old := r.valkey.Partition(0)
		r.Client(2).Expect("OK", "SET", key, "new")
		time.Sleep(35 * time.Second)
		r.evict(1, key)
		r.evict(2, key)
		old.Replace()
		time.Sleep(3 * time.Second)
		r.expectValues(key, "new")
		old.Rejoin()
		r.expectInValkey(key, "new")
		r.expectProblems(1)
	})
}

func TestFailedSentinelDoesNotDelayAFailover(t *testing.T) {
	for _, state := range []valkeytest.SentinelState{valkeytest.SentinelDown, valkeytest.SentinelFrozen} {
		runUnderSentinel(t, func(r rig) {
			r.valkey.SetSentinels(state, 0)
			r.valkey.Failover(0)
			began := time.Now()
			r.Client(2).Run("SET k v")
			if took := time.Since(began); took > 500*time.Millisecond {
				t.Errorf("a write took %v of virtual time with a Sentinel in state %d, want no wait for that Sentinel", took, state)
			}
			r.expectValues("k", "v")
		})
	}
}

// If Valkey's configuration epochs are reset, the hosts follow the reported master automatically, provided
// that it has all the keys.
func TestResetEpochsWithAllKeysAreFollowed(t *testing.T) {
	eachDeployment(t, func(r rig) {
		for _, changesMaster := range []bool{false, true} {
			for range 3 {
				r.valkey.Failover(0)
			}
			time.Sleep(2 * time.Second)
			key := r.storeOnlyInValkey("before")
			if changesMaster {
				r.valkey.Failover(0)
			}
			r.valkey.ResetEpochs()
			time.Sleep(3 * time.Second)
			r.expectInValkey(key, "before")
			r.storeOnlyInValkey("reset")

			// The next failover has epoch 1, and not all Sentinels or nodes answer.
			old := r.valkey.Crash(0)
			r.storeOnlyInValkey("after")
			r.crashBoth()
			r.expectInValkey(key, "after")
			old.Rejoin()
			r.expectProblems(1)
			r.expectProblems(2)
		}
	})
}

// A master with a lower epoch that lacks keys is reported, and is used by all hosts once the operator has accepted it.
func TestRebuiltValkeyWaitsForTheOperator(t *testing.T) {
	eachDeployment(t, func(r rig) {
		old := r.valkey.Crash(0)
		key := r.storeOnlyInValkey("lost")
		old.Rejoin()
		r.valkey.Rebuild(0)
		for _, event := range []func(){func() {}, r.crashBoth} {
			event()
			time.Sleep(10 * time.Second)
			r.expectProblems(1, "stays with the known master", "cannot use the tier")
			if got := r.Client(2).Do("GET", key); !strings.Contains(got, "remote tier") {
				r.T.Errorf("GET before the master is accepted = %q, want an error of the tier", got)
			}
		}

		r.turn(acceptRequest, backing.On)
		time.Sleep(3 * time.Second)
		r.expectProblems(1, "was found empty")
		r.expectProblems(2, "was found empty")
		err := r.Nodes[2].Acknowledge()
		r.check(err)
		r.storeOnlyInValkey("new")
		for _, event := range []func(){r.handOver, r.crashBoth} {
			event()
			r.expectInValkey(key, "new")
		}
	})
}

// Sentinels that an operator points at an outdated server are not followed, even if the known master has epoch 0 too.
// The report does not claim an outage, and ends when the Sentinels are corrected.
func TestSentinelsAreGivenAnOutdatedMaster(t *testing.T) {
	for _, equalEpochs := range []bool{false, true} {
		runUnderSentinel(t, func(r rig) {
			r.storeOnlyInValkey("old")
			old := r.valkey.Crash(0)
			key := r.storeOnlyInValkey("new")
			if equalEpochs {
				r.valkey.ResetEpochs()
				time.Sleep(3 * time.Second)
			}
			old.Boot()
			old.Reinstate()
			for _, event := range []func(){func() {}, r.handOver, r.crashBoth} {
				event()
				r.expectInValkey(key, "new")
				time.Sleep(7 * time.Second)
				r.expectInValkey(key, "new")
				r.expectProblems(1, "stays with the known master")
				r.expectProblems(2, "stays with the known master")
			}
			old.Rejoin()
			time.Sleep(2 * time.Second)
			r.expectProblems(1)
		})
	}
}

// The hosts follow a new Valkey master that has all the keys, even if its configuration epoch has not
// increased and a Sentinel is down.
func TestSentinelsAreGivenACompleteMaster(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		key := r.storeOnlyInValkey("v")
		r.valkey.Crash(0)
		r.valkey.ResetEpochs()
		r.expectInValkey(key, "v")
		r.handOver()
		r.expectInValkey(key, "v")
		r.expectProblems(2)
	})
}

// The hosts can switch to another Valkey deployment, although its configuration epoch is lower.
func TestOtherDeploymentHasItsOwnEpochs(t *testing.T) {
	runUnderSentinel(t, func(r rig) {
		r.valkey.Failover(0)
		r.storeOnlyInValkey("old")
		r.valkey, _ = r.StartTier(tierHost+1, 1)
		request := sentinelRequest(valkeytest.MasterName)
		request.Server.Servers, request.Force = valkeytest.SentinelAddrs(cluster.Addr(tierHost+1), cluster.RedisPort), true
		r.turn(request, backing.On)
		if got := r.valkey.Values(inValkey + r.storeOnlyInValkey("new")); !slices.Contains(got, "new") {
			t.Errorf("the second deployment has %q, want the new value", got)
		}
	})
}

func TestTierOnWarnsOfUnlistedSentinels(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		request := sentinelRequest(valkeytest.MasterName)
		request.Server.Servers = sentinelAddrs[:1]
		if report := r.ask(2, request); !strings.Contains(report.Warning, "list all 3 Sentinels") {
			t.Errorf("tier on with one of three Sentinels = %+v, want a warning", report)
		}
		r.awaitStage(backing.On)
	})
}
