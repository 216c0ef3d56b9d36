// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/backing"
	"lateral/internal/db/settingstore"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// evict drops keys from the memory of one host.
func (r rig) evict(host int, keys ...string) {
	opened, err := r.Nodes[host].Store("RespDB0")
	r.check(err)
	table := node.OfStore(opened).Keys.Table
	for _, key := range keys {
		table.EvictOlder(opened.Now(), key, cache.Stamp{Time: math.MaxUint64}, math.MaxInt64/2)
	}
}

// sendUnanswered partitions the primary from the tier and sends writes without reading the replies. Afterwards both
// hosts have the writes, but the tier does not.
func (r rig) sendUnanswered(writes ...string) {
	r.Partition(1, tierHost)
	fmt.Fprint(r.Client(1), strings.Join(writes, "\r\n"), "\r\n")
	time.Sleep(100 * time.Millisecond)
}

// compact has both hosts replace their logs by snapshots.
func (r rig) compact() {
	snapshots := func(host int) uint64 { return uint64(r.Nodes[host].Status().Persistence.Snapshots) }
	before := map[int]uint64{1: snapshots(1), 2: snapshots(2)}
	for range 100 {
		r.Client(1).Send("SET", "garbage", page(0)) // use a new connection each time, because the reply waits for Valkey
	}
	for host, count := range before {
		lab.Eventually(r.T, time.Minute, func() error {
			if snapshots(host) == count {
				return fmt.Errorf("h%d has written no snapshot", host)
			}
			return nil
		})
	}
}

func (r rig) crashBoth() {
	r.Kill(1)
	r.Kill(2)
	r.Heal()
	r.Boot(1, 2)
}

func (r rig) crashReplica() {
	r.Kill(2)
	r.Boot(2)
	r.AwaitPrimary()
}

func (r rig) fullSyncReplica() {
	r.Kill(2)
	r.Reinstall(2)
	r.Boot(2)
	r.AwaitPrimary()
}

// reconnect changes a timeout of the tier, which makes the hosts open new connections.
func (r rig) reconnect() {
	settings := node.OfNode(r.Nodes[1].Node).Shared()
	r.check(settings.Change(r.T.Context(), func() ([]settingstore.Entry, error) {
		text, _ := settings.Get(backing.SettingName)
		setting, err := backing.ParseSetting(text)
		setting.Server.GetTimeout += time.Second
		return []settingstore.Entry{{Name: backing.SettingName, Value: setting.Text()}}, err
	}))
	time.Sleep(time.Second)
}

// forgetRemovals waits until memory has dropped its tombstones.
func (r rig) forgetRemovals() { time.Sleep(3 * time.Minute) }

func (r rig) losePrimary() { r.Kill(1) }

var mishaps = map[string][]func(rig){
	"new connections":                    {rig.reconnect, rig.losePrimary},
	"refill in a long outage":            {rig.forgetRemovals, rig.fullSyncReplica, rig.losePrimary},
	"both crash":                         {rig.crashBoth},
	"both crash after snapshots":         {rig.compact, rig.crashBoth},
	"restarted follower":                 {rig.crashReplica, rig.losePrimary},
	"follower restarted from a snapshot": {rig.compact, rig.crashReplica, rig.crashReplica, rig.losePrimary},
	"refilled follower":                  {rig.fullSyncReplica, rig.losePrimary},
	"refilled and restarted follower":    {rig.fullSyncReplica, rig.crashReplica, rig.losePrimary},
}

// A transaction that has not reached the tier stays atomic through crashes and failovers. The replica has the source
// of the LMOVE in memory, but has evicted the destination.
func TestUnacknowledgedTransactionStaysAtomic(t *testing.T) {
	for name, steps := range mishaps {
		t.Run(name, func(t *testing.T) {
			run(t, cluster.Options{}, func(r rig) {
				r.turnOn()
				r.Client(1).Run("RPUSH waiting job next", "RPUSH active old", "MSET gone 1 timed 1 count 1", "SELECT 1", "SET flushed 1")
				time.Sleep(time.Second)
				r.evict(2, "active", "timed")
				r.sendUnanswered("MULTI", "LMOVE waiting active LEFT RIGHT", "DEL gone", "EXPIRE timed 900", "SETRANGE count 300000 x",
					"SELECT 1", "FLUSHDB", "EXEC")
				for host := range r.Nodes {
					r.evict(host, "active", "gone", "timed", "count")
				}
				time.Sleep(time.Second)
				for _, step := range steps {
					step(r)
				}
				replies, _ := pipeline(r.Client(2), []string{"LRANGE waiting 0 -1", "LRANGE active 0 -1", "GET gone", "PERSIST timed", "STRLEN count",
					"SELECT 1", "GET flushed"})
				if fmt.Sprint(replies) != "[[next] [old job] nil #1 #300001 OK nil]" {
					t.Errorf("the cluster has %s, want every effect of the transaction", replies)
				}
			})
		})
	}
}

// A restart does not resend confirmed writes. The tier eventually drops tombstones, so an old write could bring a
// deleted key back.
func TestRestartRepeatsNoConfirmedWrite(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET k v")
		r.leaveToValkey("k")
		time.Sleep(time.Second)
		r.Client(tierHost).Expect("#1", "DEL", "lateral:RespDB0:k")
		r.crashBoth()
		r.Client(2).Expect("nil", "GET", "k")
	})
}

func TestFlushBeforeTheTierSparesMergedKeys(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET k v")
		r.turn(offRequest, backing.Off)
		time.Sleep(time.Minute)
		r.Client(1).Run("FLUSHALL")
		request := onRequest(r.server)
		request.Merge = true
		r.turn(request, backing.On)
		r.crashBoth()
		r.Client(2).Expect("v", "GET", "k")
		time.Sleep(time.Minute)
		r.expectValues("k", "v")
	})
}

// A database that the tier backs holds only some of its keys, so it lends none to a peer in replicate mode, and takes
// no write from it.
func TestBackedDatabaseIgnoresAPeerInAnotherMode(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("RPUSH held a b", "RPUSH evicted a b")
		time.Sleep(time.Second)
		r.evict(2, "evicted")
		r.File = cluster.Same(invitation.Regions + "jcs.region.RespDB0.cacheattributes.Mode=replicate\n")
		r.Start(3)
		time.Sleep(5 * time.Second)
		r.Client(3).Try("DEL held", "RPUSH evicted c")
		if got := r.Client(2).Do("LPOP", "held"); !strings.HasPrefix(got, "-LOADING") {
			t.Errorf("LPOP beside a peer in another mode = %s, want a refusal", got)
		}
		r.Kill(3)
		time.Sleep(5 * time.Minute) // until the others have dropped the peer
		for _, key := range []string{"held", "evicted"} {
			r.Client(2).Expect("[a b]", "LRANGE", key, "0", "-1")
		}
	})
}

// If a power failure drops a TTL extension from every host's files but Valkey has it, the old TTL does not delete the
// key.
func TestLostRenewalRemovesNoKey(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET kept v EX 60", "SET renewed v", "EXPIRE renewed 60", "SET ended v EX 60")
		first, second := r.Disks[1].Clone(), r.Disks[2].Clone()
		r.Client(1).Run("PERSIST kept", "EXPIRE renewed 9000")
		r.Kill(1)
		r.Kill(2)
		r.Disks[1], r.Disks[2] = first, second
		r.valkey.SetDown(0, true)
		r.Heal()
		r.Boot(1, 2)
		time.Sleep(2 * time.Minute)
		r.Restart(1) // the next primary sees the keys as expired
		r.valkey.SetDown(0, false)
		time.Sleep(5 * time.Second)
		for range 2 {
			r.Client(2).Expect("[v v nil]", "MGET", "kept", "renewed", "ended")
			r.forgetRemovals()
		}
	})
}
