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
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/backing"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

const inValkey = "lateral:RespDB0:"

// runOnCluster runs test on hosts backed by a simulated Valkey Cluster with three masters.
func runOnCluster(t *testing.T, test func(r rig)) {
	runWithMasters(t, 3, cluster.Options{}, func(r rig) {
		r.turnOn()
		test(r)
	})
}

// leaveToValkey waits until the keys can be evicted and evicts them from every host, so that only Valkey has them.
func (r rig) leaveToValkey(keys ...string) {
	r.T.Helper()
	time.Sleep(time.Second)
	for host := range r.Nodes {
		r.evict(host, keys...)
		for _, key := range keys {
			if r.holds(host, key) {
				r.T.Fatalf("h%d does not evict %s", host, key)
			}
		}
	}
}

func (r rig) holds(host int, key string) bool {
	opened, err := r.Nodes[host].Store("RespDB0")
	r.check(err)
	rec, held := node.OfStore(opened).Keys.Table.Lookup(key)
	return held && rec.State == cache.Live
}

// keysAt returns count keys whose slots belong to the given master.
func (r rig) keysAt(master, count int) (keys []string) {
	for i := 0; len(keys) < count; i++ {
		if key := fmt.Sprint("k", i); r.valkey.MasterOf(inValkey+key) == master {
			keys = append(keys, key)
		}
	}
	return keys
}

func (r rig) expectValues(key string, want ...string) {
	r.T.Helper()
	if got := r.valkey.Values(inValkey + key); !slices.Equal(got, want) {
		r.T.Errorf("Valkey has %q under %s, want %q", got, key, want)
	}
}

func TestTierOutageFailsNoInFlightWrite(t *testing.T) {
	for host := 1; host <= 2; host++ {
		run(t, cluster.Options{}, func(r rig) {
			r.turnOn()
			r.setTierDelay(1, 50*time.Millisecond)
			conn := r.Client(host)
			conn.Run("RPUSH jobs a b", "SET n 1")
			r.expectValues("n", "1")
			r.Partition(1, tierHost)
			if replies, _ := pipeline(conn, []string{"LPOP jobs", "INCR n"}); fmt.Sprint(replies) != "[a #2]" {
				t.Errorf("h%d: replies to the in-flight writes = %s, want [a #2]", host, replies)
			}
			time.Sleep(time.Second)
			if reply := conn.Words("SET other v"); !strings.Contains(reply, "does not answer") {
				t.Errorf("h%d: a later write gets %s, want a tier outage error", host, reply)
			}
			conn.Expect("#3", "INCR", "n") // allowed, because this key is already waiting to be written to the tier
			r.Heal()
			conn.Until("OK", "SET", "other", "v")
			r.leaveToValkey("jobs")
			conn.Expect("[b]", "LRANGE", "jobs", "0", "-1")
		})
	}
}

//ci:race
func TestHandoverLosesNoReply(t *testing.T) {
	runOnCluster(t, func(r rig) {
		for host := range r.Nodes {
			r.setTierDelay(host, 300*time.Millisecond) // keep writes to Valkey in flight while the primary changes
			counter, mover, watcher, name := r.Client(host), r.Client(host), r.Client(host), fmt.Sprint("h", host)
			mover.Run("RPUSH ring" + name + " job")
			defer meanwhile(func(i int) { counter.Expect(fmt.Sprint("#", i+1), "INCR", name) })()
			defer meanwhile(func(int) { mover.Expect("job", "BRPOPLPUSH", "ring"+name, "ring"+name, "0") })()
			defer meanwhile(func(int) { watcher.Run("WATCH watched"+name, "MULTI", "INCR watched"+name, "EXEC") })()
		}
		for range 6 {
			time.Sleep(1010 * time.Millisecond)
			_, err := node.OfNode(r.Nodes[1].Node).Replicator().Failovers.Failover(r.T.Context(), 0)
			r.check(err)
		}
	})
}

func TestDelayedReplyOutlastsThePrimary(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		worker := r.Client(2)
		worker.Run("RPUSH jobs a b")
		r.Partition(1, tierHost)
		worker.Send("LPOP", "jobs")
		time.Sleep(100 * time.Millisecond)
		r.losePrimary()
		if job := worker.Receive(); job != "a" {
			t.Errorf("LPOP across the failover = %s, want a", job)
		}
		worker.Expect("b", "LPOP", "jobs")
	})
}

// A duplicate of an old write that reaches Valkey ten minutes late does not undo a newer write to the same key.
func TestLateWritesDoNoHarm(t *testing.T) {
	lab.Slow(t)
	runOnCluster(t, func(r rig) {
		conn := r.Client(2)
		conn.Run("SET renewed v", "SET back old")
		r.valkey.Repeat(10 * time.Minute)
		conn.Run("SET paid no EX 1", "SET removed v", "SET brief old", "EXPIRE renewed 5", "DEL back")
		r.valkey.Repeat(0)
		conn.Run("SET paid yes", "DEL removed", "SET brief new EX 1", "PERSIST renewed", "SET back new")
		keys := []string{"paid", "removed", "brief", "renewed", "back"}
		r.leaveToValkey(keys...)
		time.Sleep(3 * time.Minute)
		r.expectValues("brief", "")
		for _, wait := range []time.Duration{7 * time.Minute, 6 * time.Minute} {
			time.Sleep(wait)
			r.Client(2).Expect("[yes nil nil v new]", append([]string{"MGET"}, keys...)...)
			r.leaveToValkey(keys...)
		}
		r.expectValues("brief")
		r.expectValues("paid", "yes")
	})
}

func TestLateCommandsOfAnEarlierTierDoNoHarm(t *testing.T) {
	runOnCluster(t, func(r rig) {
		conn, again := r.Client(2), onRequest(r.server)
		conn.Run("SET kept v")
		r.valkey.Repeat(20 * time.Second)
		conn.Run("SET removed v")
		r.valkey.Repeat(0)
		r.turn(offRequest, backing.Off)
		conn.Run("DEL removed")
		r.valkey.Repeat(10 * time.Second)
		again.Replace = true
		r.ask(1, again)
		r.valkey.Repeat(0)
		time.Sleep(21 * time.Second)
		r.leaveToValkey("kept")
		conn.Expect("[v nil]", "MGET", "kept", "removed")
	})
}

func TestKeyThatExpiresUnwrittenHidesItsOldValue(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET k old")
		r.sendUnanswered("SET k new PX 200")
		time.Sleep(time.Second)
		r.Client(2).Expect("nil", "GET", "k")
		r.losePrimary()
		r.forgetRemovals()
		r.Client(2).Expect("nil", "GET", "k")
	})
}

func TestMasterThatIsDownFailsOnlyItsKeys(t *testing.T) {
	runOnCluster(t, func(r rig) {
		down := r.valkey.MasterOf("lateral:RespDB0") // this master also stores the database's metadata key
		conn, own, others := r.Client(2), r.keysAt(down, 3), r.keysAt((down+1)%3, pages)
		conn.Run("FLUSHDB", "SET "+own[1]+" v", "GET "+own[2])
		time.Sleep(time.Second)
		r.valkey.SetDown(down, true)
		pipeline(conn, []string{"SET " + own[0] + " unwritten", "DEL " + own[1]})
		r.Restart(1)
		time.Sleep(6 * time.Second)
		began := time.Now()
		for i, key := range others {
			conn.Expect("OK", "SET", key, page(i))
		}
		for _, request := range []string{"GET " + own[2], "SET " + own[2] + " v", "MSET " + others[0] + " v " + own[2] + " v", "RENAME " + own[0] + " " + own[2]} {
			if reply := conn.Words(request); !strings.Contains(reply, "does not answer") {
				t.Errorf("%s = %s, want a tier outage error", request, reply)
			}
		}
		if took := time.Since(began); took > pages*10*cluster.Hop {
			t.Errorf("the requests took %v, want no wait for the failed master", took)
		}
		r.leaveToValkey(others[0])
		conn.Expect(page(0), "GET", others[0])
		r.forgetRemovals()
		r.crashBoth()
		r.valkey.SetDown(down, false)
		time.Sleep(2 * time.Second)
		r.expectValues(own[0], "unwritten")
		r.expectValues(own[1], "")
	})
}

func TestMovingSlotWithoutAsking(t *testing.T) {
	runOnCluster(t, func(r rig) {
		conn := r.Client(2)
		r.valkey.Deny("asking", "info")
		r.valkey.Reshard("{moving}", sync.OnceFunc(func() {
			conn.Run("SET {moving} v")
			other := r.keysAt((r.valkey.MasterOf("{moving}")+1)%3, 1)[0]
			conn.Run("SET " + other + " v")
			r.expectValues(other, "v")
		}))
		time.Sleep(15 * time.Second)
		r.expectValues("{moving}", "v")
		r.expectProblems(1, "lacks +asking +info")
	})
}

func TestFullValkeyTakesRemovals(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		conn := r.Client(2)
		conn.Run("MSET a 1 b 2")
		r.valkey.Deny("eval") // so not even a tombstone can be stored
		r.valkey.SetFull(true)
		conn.Run("SET c 3", "DEL a")
		if reply := conn.Words("SET d 4"); !strings.HasPrefix(reply, "-OOM") {
			t.Errorf("SET with a full Valkey = %s, want OOM", reply)
		}
		time.Sleep(time.Second)
		r.expectValues("a")
		conn.Expect("[b c]", "KEYS", "*")
		conn.Run("FLUSHDB")
		time.Sleep(3 * time.Second)
		r.expectValues("b")
		r.valkey.SetFull(false)
		conn.Until("OK", "SET", "d", "4")
		conn.Expect("[d]", "KEYS", "*")
	})
}

func TestValkeyGetsNoUncommittedWrite(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET k old")
		r.Partition(1, 2)
		r.Client(1).Send("SET", "k", "new")
		time.Sleep(10 * time.Millisecond)
		r.Client(1).Send("FLUSHDB")
		time.Sleep(300 * time.Millisecond) // The primary still waits for its replica.
		r.expectValues("k", "old")
	})
}

func TestReadsProlongAnIdleTimeInValkey(t *testing.T) {
	const idle = "IdleTime=10\n"
	run(t, cluster.Options{File: cluster.Same(invitation.Regions + idle)}, func(r rig) {
		r.turnOn()
		conn := r.Client(1)
		conn.Run("SET k v")
		time.Sleep(8 * time.Second)
		conn.Expect("v", "GET", "k")
		r.leaveToValkey("k")
		time.Sleep(5 * time.Second)
		conn.Expect("v", "GET", "k")
		time.Sleep(20 * time.Second)
		conn.Expect("nil", "GET", "k")
	})
}

func TestTagOfAnUnwrittenValueRemovesTheOldOneToo(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET k untagged")
		r.Partition(1, tierHost)
		tagged := cache.DefaultAttributes
		tagged.Tags, _ = cache.JoinTags("tag")
		for _, c := range []cache.Command{{Op: cache.Put, Key: "k", Attr: &tagged}, {Op: cache.RemoveTag, Key: "tag"}} {
			c.Region, c.Acks = "RespDB0", cache.NoAcks
			_, err := r.Nodes[1].Do(r.T.Context(), c)
			r.check(err)
		}
		r.losePrimary()
		r.forgetRemovals()
		r.Client(2).Expect("nil", "GET", "k")
	})
}

// WATCH and EXEC fail if an evicted, watched key cannot be read from Valkey. A null reply would wrongly
// suggest that another client had changed the key.
func TestUnreadableWatchedKeyIsAnError(t *testing.T) {
	for host := 1; host <= 2; host++ {
		run(t, cluster.Options{}, func(r rig) {
			r.turnOn()
			early, late := r.Client(host), r.Client(host)
			early.Run("SET k v", "WATCH k", "MULTI", "SET other v")
			r.leaveToValkey("k")
			r.valkey.SetDown(0, true)
			if reply := early.Do("EXEC"); !strings.HasPrefix(reply, "-EXECABORT") || !strings.Contains(reply, "remote tier") {
				t.Errorf("h%d: EXEC gets %s, want EXECABORT with a tier error", host, reply)
			}
			if reply := late.Do("WATCH", "k"); !strings.Contains(reply, "remote tier") {
				t.Errorf("h%d: WATCH gets %s, want a tier error", host, reply)
			}

			// A client that ignores the error must not run its transaction unguarded.
			r.valkey.SetDown(0, false)
			time.Sleep(5 * time.Second)
			late.Run("MULTI", "SET other v")
			late.Expect("nil", "EXEC")
			late.Expect("nil", "GET", "other")
		})
	}
}
