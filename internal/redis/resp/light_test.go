// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

func TestLightHostKeepsWhatItReads(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		one, light := c.Client(1), c.Client(3)
		long := strings.Repeat("x", 1<<20)
		one.Run("SET s v", "SET t w EX 100", "HSET h a 1 b 2", "SADD set m", "ZADD z 1 a 2 b", "RPUSH l a b", "XADD x 1 f v", "SET m1 1", "SET long "+long)
		for request, want := range map[string]string{
			"GET s": "v", "GET absent": "nil", "TTL t": "#100", "HGET h a": "1", "SISMEMBER set m": "#1", "ZRANGE z 0 -1": "[a b]",
			"LRANGE l 0 -1": "[a b]", "XLEN x": "#1", "MGET m1 m2": "[1 nil]", "MULTI|GET m3|EXISTS m4|EXEC": "[nil #0]",
		} {
			clustertest.ExpectLocal(c, light, want, strings.Split(request, "|")...)
		}
		light.Expect(long, "GET", "long") // too large to transfer in one round trip
		if reply, took := clustertest.Timed(light, "GET long"); reply != long || took > 0 {
			t.Errorf("second GET of a long value = %d bytes in %v, want the value without delay", len(reply), took)
		}
		if reply, took := clustertest.Timed(light, "HGETALL h"); reply != "[a 1 b 2]" || took > 0 {
			t.Errorf("HGETALL of a cached key = %s in %v, want [a 1 b 2] without delay", reply, took)
		}
		// Keys of database 1 are not cached until a write has created that database.
		light.Run("SELECT 1")
		light.Expect("nil", "GET", "s")
		one.Run("SELECT 1", "SET other v")
		time.Sleep(time.Second)
		clustertest.ExpectLocal(c, light, "nil", "GET s")
		if st := clustertest.LightOf(c, 3); st.LocalReads != 13 || st.RelayedReads != 13 {
			t.Errorf("light status = %+v, want 13 local and 13 relayed reads", st)
		}
	})
}

func TestLightHostFetchesNoLargeCollectionForOneMember(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		one, light := c.Client(1), c.Client(3)
		for i := range 100 {
			one.Expect("#1", "HSET", "h", fmt.Sprint(i), strings.Repeat("x", 1000))
		}
		clustertest.Dialogue(light, "HSTRLEN h 1 -> #1000", "HLEN h -> #100")
		if keys := clustertest.LightOf(c, 3).Keys; keys != 0 {
			t.Errorf("the light host caches %d keys, want 0", keys)
		}
		light.Do("HGETALL", "h")
		if reply, took := clustertest.Timed(light, "HLEN h"); reply != "#100" || took > 0 {
			t.Errorf("HLEN after HGETALL = %s in %v, want #100 without delay", reply, took)
		}
	})
}

// A write is acknowledged only after the key has been invalidated on the light host that caches it. The link to that
// host is slow, to expose a write that does not wait.
func TestEveryWriteReachesALightHostBeforeItsReply(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		cluster.Run(t, cluster.Options{Hosts: hosts + 2, Light: hosts + 1}, func(c *cluster.Cluster) {
			clustertest.AwaitLeases(c)
			reader := c.Client(hosts + 2)
			c.Delay(1, hosts+2, slowHop)
			for writer := 1; writer <= hosts+2; writer++ {
				conn := c.Client(writer)
				for requests, want := range map[string]string{
					"SET k new": "new", "DEL k": "nil", "APPEND k er": "older", "PEXPIRE k 0": "nil", "RENAME k other": "nil", "FLUSHDB": "nil",
					"FLUSHALL": "nil", "MULTI|SET k 1|INCR k|EXEC": "2", `EVAL "redis.call('SET', 'k', 'hidden')" 0`: "hidden", "MOVE k 1": "nil",
				} {
					conn.Run("SET k old", "SELECT 1", "DEL k", "SELECT 0")
					time.Sleep(4*slowHop + 2*time.Second) // space the writes out, or the primary would revoke the slow host's read lease
					reader.Expect("old", "GET", "k")
					if _, took := clustertest.Timed(reader, "GET k"); took > 0 {
						t.Fatalf("the light host had not cached the key before %s on h%d", requests, writer)
					}
					conn.Try(strings.Split(requests, "|")...)
					if got := reader.Do("GET", "k"); got != want {
						t.Errorf("GET after %s on h%d of %d = %s, want %s", requests, writer, hosts, got, want)
					}
				}
			}
		})
	}
}

func TestNoHostShowsAWriteThatALightHostLacks(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		one, light := c.Client(1), c.Client(3)
		c.Delay(1, 3, slowHop)
		for host := 1; host <= 2; host++ {
			before := light.Do("GET", "k")
			one.Send("EVAL", "return redis.call('INCR', 'k')", "0")
			clustertest.Settle()
			seen := c.Client(host).Do("GET", "k")
			if got := light.Do("GET", "k"); got != seen || got == before {
				t.Errorf("GET on h%d = %s, then on the light host = %s; want the new value on both", host, seen, got)
			}
			one.Receive()
		}
	})
}

func TestWriteWaitsOnlyForTheHoldersOfItsKey(t *testing.T) {
	for writer := 1; writer <= 3; writer++ {
		clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
			silent, waiting, other := c.Client(4), c.Client(writer), c.Client(writer)
			other.Run("SET k old")
			clustertest.Settle()
			clustertest.ExpectLocal(c, silent, "old", "GET k")
			c.Block(1, 4)
			began := time.Now()
			waiting.Send("SET", "k", "new")
			clustertest.Settle()
			if reply, took := clustertest.Timed(other, "SET other v"); reply != "OK" || took > 2*clustertest.RoundTrip {
				t.Errorf("h%d: SET of an uncached key = %s in %v, want OK within two round trips", writer, reply, took)
			}
			if reply := waiting.Receive(); reply != "OK" || time.Since(began) > clustertest.LightLease {
				t.Errorf("h%d: SET of the cached key = %s after %v, want OK within the lease", writer, reply, time.Since(began))
			}
			silent.Send("GET", "k")
			clustertest.Settle()
			c.Heal()
			if got := silent.Receive(); got != "new" {
				t.Errorf("GET on the partitioned light host = %s, want new", got)
			}
		})
	}
}

func TestLightHostWritesItsOwnKeyWithoutARecall(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		light := c.Client(3)
		clustertest.ExpectLocal(c, light, "nil", "GET session")
		if _, took := clustertest.Timed(light, "SET session v"); took > 2*clustertest.RoundTrip {
			t.Errorf("SET took %v, want at most two round trips", took)
		}
		clustertest.ExpectLocal(c, light, "v", "GET session")
	})
}

// A new primary waits until the read leases granted by the old primary have expired, so that a partitioned host
// cannot serve stale values from its cache.
func TestNextPrimaryWaitsForTheLeasesOfLightHosts(t *testing.T) {
	for name, change := range map[string]func(c *cluster.Cluster){
		"kill":     func(c *cluster.Cluster) { c.Kill(1) },
		"stop":     func(c *cluster.Cluster) { c.Stop(1) },
		"failover": func(c *cluster.Cluster) { c.Client(2).Run("FAILOVER") },
	} {
		clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
			two, light := c.Client(2), c.Client(3)
			two.Run("SET k old")
			clustertest.Settle()
			clustertest.ExpectLocal(c, light, "old", "GET k")
			c.Isolate(3)
			change(c)
			two.Run("SET k new")
			light.Send("GET", "k")
			clustertest.Settle()
			c.Heal()
			if got := light.Receive(); got != "new" {
				t.Errorf("GET on the light host after %s = %s, want new", name, got)
			}
		})
	}
}

func TestLightHostsDelayNoFailover(t *testing.T) {
	clustertest.WithLights(t, 3, func(c *cluster.Cluster) {
		light := c.Client(3)
		clustertest.ExpectLocal(c, light, "nil", "GET n")
		c.Kill(1)
		if reply, took := clustertest.Timed(light, "INCR n"); reply != "#1" || took > 500*time.Millisecond {
			t.Errorf("INCR during failover = %s in %v, want #1 within 500ms", reply, took)
		}
		clustertest.AwaitLeases(c)
		clustertest.ExpectLocal(c, light, "1", "GET n")
	})
}

func TestLightHostsRunEachWriteOnce(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		r := newRace(c, 3, 4)
		for _, fault := range []func(){func() { c.Kill(1) }, func() { c.Boot(1) }, func() { c.Restart(2) }} {
			r.awaitProgress()
			fault()
		}
		r.awaitProgress()
		r.end(clustertest.LightLease)
	})
}

func TestHeldKeysExpire(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		light := c.Client(3)
		c.Client(1).Run("SET k v PX 1000", "HSET h a 1 b 2", "HPEXPIRE h 1000 FIELDS 1 a")
		clustertest.ExpectLocal(c, light, "v", "GET k")
		clustertest.ExpectLocal(c, light, "#2", "HLEN h")
		time.Sleep(1001 * time.Millisecond)
		clustertest.ExpectLocal(c, light, "nil", "GET k")
		light.Expect("#1", "HLEN", "h")
	})
}

func TestLightHostStaysWithinItsMemory(t *testing.T) {
	const keys, limit = 3000, 16 << 20
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		one, light := c.Client(1), c.Client(3)
		one.Run("CONFIG SET maxmemory-policy noeviction")
		value := func(i int) string { return fmt.Sprintf("%010000d", i) }
		for i := range keys {
			one.Expect("OK", "SET", fmt.Sprint(i), value(i))
		}
		for i := range 2 * keys {
			light.Expect(value(i%keys), "GET", fmt.Sprint(i%keys))
		}
		clustertest.Settle()
		st, granted := c.Nodes[3].Status(), c.Nodes[1].Status().Order.GrantedKeys
		if held := st.Order.Light.Keys; held < keys/10 || held > keys*2/3 || held != granted || st.Memory.Used() > limit {
			t.Errorf("light host caches %d keys in %d bytes, primary tracks %d; want a matching subset within the limit", held, st.Memory.Used(), granted)
		}
		if problems := health.ReportOf(&st, nil); len(problems.Problems)+len(problems.Warnings) > 0 {
			t.Errorf("health of a full light host = %+v, want no problems or warnings", problems)
		}
		clustertest.Dialogue(light, "SET more v -> OK", "DBSIZE -> #3001")
	}, func(o *cluster.Options) {
		o.ConfigureNode = func(host int, config *lateral.Config) {
			if host == 3 {
				config.MaxMemory = limit
			}
		}
	})
}

func TestLightHostServesOtherCommands(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		light, other, subscriber := c.Client(3), c.Client(4), c.Client(3)
		clustertest.Dialogue(light, "PING -> PONG", "SET a 1 -> OK", "KEYS * -> [a]", "DBSIZE -> #1", "WAIT 5 10 -> #1", "RANDOMKEY -> a", "WATCH a -> OK")
		other.Run("INCR a")
		clustertest.ExpectLast(light, "nil", "MULTI", "INCR a", "EXEC")
		light.Send("BLPOP", "q", "0")
		clustertest.Settle()
		other.Run("RPUSH q job", "CONFIG SET notify-keyspace-events Ex")
		subscriber.Run("SUBSCRIBE news", "SUBSCRIBE __keyevent@0__:expired")
		clustertest.Dialogue(other, "PUBLISH news hello -> #1", "SET brief v PX 10 -> OK")
		got := []string{light.Receive(), subscriber.Receive(), subscriber.Receive()}
		if want := "[[q job] [message news hello] [message __keyevent@0__:expired brief]]"; fmt.Sprint(got) != want {
			t.Errorf("received %s, want %s", got, want)
		}
		if reply := light.Do("SAVE"); !strings.Contains(reply, "this is a light host") {
			t.Errorf("SAVE on a light host = %s, want a refusal", reply)
		}
		if reply := light.Do("LATERAL.IMPORT", "ABANDON"); !strings.Contains(reply, "this is a light host") {
			t.Errorf("import on a light host = %s, want a refusal", reply)
		}
		c.Kill(1)
		if _, err := subscriber.TryReceive(); err == nil {
			t.Error("a subscriber that may have missed notifications stays connected")
		}
	})
}

func TestLightHostsMayAllVanish(t *testing.T) {
	clustertest.WithLights(t, 4, func(c *cluster.Cluster) {
		one := c.Client(1)
		for host := 3; host <= 6; host++ {
			clustertest.ExpectLocal(c, c.Client(host), "nil", "GET k")
		}
		if st := c.Nodes[1].Status().Order; len(st.Hosts) != 2 || len(st.LightHosts) != 4 {
			t.Errorf("status = %+v, want 2 hosts and 4 light hosts", st)
		}
		c.Stop(3)
		c.Kill(4)
		c.PowerFail(5, 6)
		if reply, took := clustertest.Timed(one, "SET k v"); reply != "OK" || took > clustertest.LightLease {
			t.Errorf("SET = %s in %v, want OK within the lease", reply, took)
		}
		time.Sleep(15 * time.Second)
		for host := 1; host <= 2; host++ {
			if st, mesh := c.Nodes[host].Status(), c.Nodes[host].Mesh(); len(st.Order.LightHosts) > 0 || !mesh.Complete {
				t.Errorf("h%d: status %+v, mesh %+v; want no light hosts and a complete mesh", host, st.Order, mesh)
			}
		}
		if lights := clustertest.OrderOf(c.Nodes[2]).View().Lights; len(lights) > 0 {
			t.Errorf("light hosts in the view = %v, want none", lights)
		}
	})
}

// Many light hosts each cache a private and a shared key. Reads stay current after half of the light hosts fail,
// and then the primary.
func TestManyLightHosts(t *testing.T) {
	lights := lab.Count(10, 200)
	cluster.Run(t, cluster.Options{Light: 3}, func(c *cluster.Cluster) {
		hosts := cluster.UpTo(2 + lights)[2:]
		c.Boot(hosts...)
		clustertest.AwaitLeases(c)
		two, clients := c.Client(2), map[int]*respconn.Conn{}
		for _, host := range hosts {
			clients[host] = c.Client(host)
		}
		time.Sleep(time.Second)
		expectMesh(c, 1, 1+lights)
		expectMesh(c, 3, 2)
		for round, fault := range []func(){
			func() {},
			func() { c.PowerFail(hosts[lights/2:]...); hosts = hosts[:lights/2] },
			func() { c.Kill(1) },
		} {
			for _, host := range hosts {
				clustertest.ExpectLocal(c, clients[host], "[nil nil]", fmt.Sprint("MGET shared own", host))
			}
			fault()
			if reply, took := clustertest.Timed(two, fmt.Sprint("SET shared ", round)); reply != "OK" || took > clustertest.LightLease {
				t.Fatalf("round %d: SET = %s in %v, want OK within the lease", round, reply, took)
			}
			for _, host := range hosts {
				clients[host].Expect(fmt.Sprint(round), "GET", "shared")
			}
			two.Run("FLUSHALL")
			time.Sleep(time.Second)
		}
	})
}

func TestLightHostThatDiesWithThePrimaryAddsNoPause(t *testing.T) {
	const most = 2500 * time.Millisecond
	cluster.Run(t, cluster.Options{Hosts: 4, Light: 4}, func(c *cluster.Cluster) {
		clustertest.AwaitLeases(c)
		clustertest.ExpectLocal(c, c.Client(4), "nil", "GET k")
		c.Isolate(1)
		c.Isolate(4)
		if reply, took := clustertest.Timed(c.Client(2), "SET k v"); reply != "OK" || took > most {
			t.Errorf("SET = %s after %v, want OK within %v", reply, took, most)
		}
	})
}
