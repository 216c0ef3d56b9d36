// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// slowDisks makes each fsync take a few milliseconds, so that a simulated power failure can interrupt it.
func slowDisks(c *cluster.Cluster) {
	for host, disk := range c.Disks {
		disk.SetDelay(time.Duration(2+3*host) * time.Millisecond)
	}
}

// lostInPowerCut cuts the power of all hosts, starts them, and reports whether a key is missing.
func lostInPowerCut(c *cluster.Cluster, key string) (lost bool) {
	hosts := c.Running()
	c.PowerFail(hosts...)
	for _, host := range hosts {
		c.Start(host)
	}
	c.AwaitPrimary()
	return c.Client(hosts[0]).Do("EXISTS", key) != "#1"
}

func TestAlwaysOutlastsAPowerCut(t *testing.T) {
	for hosts := 1; hosts <= 3; hosts++ {
		cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
			slowDisks(c)
			c.Client(1).Expect("[appendfsync always]", "CONFIG", "GET", "appendfsync")
			for _, writer := range cluster.UpTo(hosts) {
				for i, write := range []string{"SET %s v", "RPUSH %s a b", "EVAL redis.call('SET',KEYS[1],1) 1 %s"} {
					key := fmt.Sprint("k", writer, "-", i)
					time.Sleep(time.Second) // let the replicas get back in sync
					c.Client(writer).Run(fmt.Sprintf(write, key))
					if lostInPowerCut(c, key) {
						t.Errorf("%d hosts: %q on host %d is lost", hosts, write, writer)
					}
				}
			}
		})
	}
}

// With appendfsync always, a write waits for the disk of every host, including the replica that forwarded the
// write.
func TestAlwaysReachesEveryDisk(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
			for slow := range c.Nodes {
				c.Disks[slow].SetDelay(100 * time.Millisecond)
				for writer := range c.Nodes {
					client, began := c.Client(writer), time.Now()
					client.Run("INCR n")
					if took := time.Since(began); took < 100*time.Millisecond {
						t.Errorf("a write on host %d of %d took %v, want it to wait 100ms for the disk of host %d", writer, hosts, took, slow)
					}
				}
				c.Disks[slow].SetDelay(0)
			}
		})
	}
}

func TestAlwaysSharesSyncs(t *testing.T) {
	const clients, writes = 50, 20
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		slowDisks(c)
		before := []int{c.Disks[1].Syncs(), c.Disks[2].Syncs()}
		var all sync.WaitGroup
		for i := range clients {
			client := c.Client(1 + i%2)
			all.Go(func() {
				for range writes {
					client.Do("INCR", "n")
				}
			})
		}
		all.Wait()
		c.Client(2).Expect(strconv.Itoa(clients*writes), "GET", "n")
		for i, was := range before {
			if syncs := c.Disks[i+1].Syncs() - was; syncs < writes || syncs > 4*writes {
				t.Errorf("host %d synced %d times for %d writes per client, want 1 to 4 syncs per round of writes", i+1, syncs, writes)
			}
		}
	})
}

// A host that is in sync has every acknowledged write on its disk, so it may continue with the witness
// after both hosts have lost power, whichever disk was slower.
func TestEitherHostSurvivesAPowerCutAlone(t *testing.T) {
	for _, survivor := range []int{1, 2} {
		cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
			c.Disks[survivor].SetDelay(50 * time.Millisecond)
			c.Client(2).Run("SET k v")
			c.PowerFail(1, 2, 3)
			c.Start(survivor)
			c.Start(3)
			time.Sleep(time.Minute)
			c.Client(survivor).Expect("v", "GET", "k")
		})
	}
}

// While a write waits for one disk, no host shows its value, and reads of other keys do not wait.
func TestOnlyReadsOfAWrittenKeyWaitForTheDisks(t *testing.T) {
	for _, slow := range []int{1, 2} {
		cluster.Run(t, cluster.Options{Hosts: 3, Light: 3}, func(c *cluster.Cluster) {
			writer, reader := c.Client(1), c.Client(slow)
			writer.Run("MSET other v k old")
			c.Disks[slow].SetDelay(2 * syncTime)
			began := time.Now()
			var writing sync.WaitGroup
			writing.Go(func() { writer.Run("SET k new") })
			time.Sleep(5 * time.Millisecond)
			for host := 1; host <= 3; host++ {
				c.Client(host).Expect("v", "EVAL_RO", "return redis.call('GET', KEYS[1])", "1", "other")
				c.Client(host).Expect("v", "GET", "other")
			}
			if took := time.Since(began); took >= syncTime {
				t.Errorf("the disk of host %d is slow: reads of another key took %v, want no wait for the disk", slow, took)
			}
			var reading sync.WaitGroup
			for _, client := range []*respconn.Conn{reader, c.Client(3)} {
				reading.Go(func() {
					if got := client.Do("GET", "k"); got == "new" && time.Since(began) < 2*syncTime {
						t.Errorf("the disk of host %d is slow: a read shows the write before that disk has it", slow)
					}
				})
			}
			reading.Wait()
			writing.Wait()
		})
	}
}

// While a durable write waits for the disks, a later request waits too only if it uses a durable database.
func TestCacheWritesOvertakeDurableWrites(t *testing.T) {
	cases := []struct {
		pipeline string // sent to the cache, database 1
		wantWait bool
	}{
		{"SET k v", false},
		{"MULTI;INCR n;EXPIRE n 100;EXEC", false},
		{"EVAL return(redis.call('INCR',KEYS[1])) 1 n", false},
		{"EVAL redis.call('SELECT',0)return(redis.call('INCR',KEYS[1])) 1 n", true},
		{"MULTI;INCR n;SELECT 0;GET job;EXEC", true},
		{"SET k v;COPY k copied DB 0 REPLACE", true},
		{"SET k v;SELECT 0;SET job other NX", true},
		{"SET k v;FLUSHALL", true},
	}
	for _, hosts := range []int{1, 2, 3} {
		cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
			c.Client(1).Run("CONFIG SET appendfsync-db1 everysec")
			for _, disk := range c.Disks {
				disk.SetDelay(syncTime)
			}
			for host := 1; host <= hosts; host++ {
				for _, tc := range cases {
					client := c.Client(host)
					client.Run("SELECT 1")
					var writing sync.WaitGroup
					writing.Go(func() { c.Client(1).Run("INCR job") })
					time.Sleep(5 * time.Millisecond)
					began := time.Now()
					for request := range strings.SplitSeq(tc.pipeline, ";") {
						client.Send(strings.Fields(request)...)
					}
					for range strings.SplitSeq(tc.pipeline, ";") {
						client.Reply()
					}
					if took := time.Since(began); (took >= syncTime/2) != tc.wantWait {
						t.Errorf("host %d of %d: %s took %v, want a wait for the sync: %t", host, hosts, tc.pipeline, took, tc.wantWait)
					}
					writing.Wait()
				}
			}
		})
	}
}

// A write to a cache skips only the sync. It still waits for each in-sync replica, and for the disk of
// a primary that has lost its replica.
func TestOvertakingWriteSurvivesTheLossOfAHost(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(1)
		client.Run("CONFIG SET appendfsync-db1 everysec", "SELECT 1", "SET k old")
		c.Disks[1].SetDelay(syncTime)
		c.Disks[2].SetWriteDelay(syncTime / 2)
		timed := func() time.Duration {
			began := time.Now()
			client.Run("SET k new")
			return time.Since(began)
		}
		if took := timed(); took < syncTime/2 {
			t.Errorf("a write took %v, want it to wait %v for the replica's files", took, syncTime/2)
		}
		c.Stop(2)
		time.Sleep(time.Second)
		if took := timed(); took < syncTime {
			t.Errorf("a write without a replica took %v, want it to wait %v for the sync", took, syncTime)
		}
	})
}

func TestAppendFsyncOfOneDatabase(t *testing.T) {
	for _, hosts := range []int{1, 2} {
		cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
			client := c.Client(hosts)
			expect := func(setting string, wantWaits ...bool) {
				t.Helper()
				client.Run(setting)
				for _, disk := range c.Disks {
					disk.SetDelay(syncTime)
				}
				for database, want := range wantWaits {
					client.Run(fmt.Sprint("SELECT ", database))
					began := time.Now()
					client.Run("INCR n")
					if got := time.Since(began) >= syncTime; got != want {
						t.Errorf("%d hosts, after %s: a write to database %d waits for a sync: %v, want %v", hosts, setting, database, got, want)
					}
				}
			}
			expect("CONFIG SET appendfsync-db1 everysec", true, false, true)
			c.Client(1).Expect("[appendfsync-db1 everysec]", "CONFIG", "GET", "appendfsync-*")
			expect("CONFIG SET appendfsync no appendfsync-db2 ALWAYS", false, false, true)
			if lostInPowerCut(c, "n") {
				t.Errorf("%d hosts: a write that precedes a durable write is lost", hosts)
			}
			client = c.Client(hosts)
			time.Sleep(3 * time.Second) // let the replica get back in sync
			expect("PING", false, false, true)
			client.Expect("OK", "CONFIG", "SET", "appendfsync-db2", "")
			expect("PING", false, false, false)
			clustertest.ExpectError(client, "DB index is out of range", "CONFIG", "SET", "appendfsync-db16", "no")
			clustertest.ExpectError(client, "must be one of", "CONFIG", "SET", "appendfsync-db1", "sometimes")
		})
	}
}

// A Go program chooses the weaker setting in its configuration.
func TestAppendFsyncOfAProgram(t *testing.T) {
	for value, want := range map[string]bool{"": true, "always": true, "everysec": false} {
		configure := func(_ int, config *lateral.Config) { config.AppendFsync = value }
		cluster.Run(t, cluster.Options{Hosts: 1, ConfigureNode: configure}, func(c *cluster.Cluster) {
			if got := writeWaitsForSync(c); got != want {
				t.Errorf("AppendFsync %q: a write waits for a sync: %v, want %v", value, got, want)
			}
		})
	}
}

func TestWaitAOF(t *testing.T) {
	for _, writer := range []int{1, 2} {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			slowDisks(c)
			client := c.Client(writer)
			client.Run("CONFIG SET appendfsync everysec")
			began := time.Now()
			clustertest.Dialogue(client, "SET a 1 -> OK", "WAITAOF 0 0 0 -> [#0 #0]", "WAITAOF 1 2 0 -> [#1 #2]", "WAITAOF 0 0 0 -> [#1 #2]")
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("WAITAOF took %v, want at most 100ms: it must not wait for the periodic sync", took)
			}
			clustertest.Dialogue(client, "MULTI -> OK", "SET b 1 -> QUEUED", "WAITAOF 1 2 0 -> QUEUED", "EXEC -> [OK [#0 #0]]")

			c.Disks[3].Hang()
			clustertest.Dialogue(client, "SET c 1 -> OK", "WAITAOF 1 2 500 -> [#1 #1]")
			c.Disks[3].Repair()
			clustertest.Dialogue(client, "WAITAOF 1 2 0 -> [#1 #2]", "WAITAOF 2 0 0 -> -ERR value is out of range, value must between 0 and 1")
			c.Disks[writer].Hang()
			clustertest.Dialogue(client, "SET d 1 -> OK", "WAITAOF 1 2 500 -> [#0 #2]")
			c.Disks[writer].Repair()

			client.Run("SET e 1", "WAITAOF 1 0 0")
			if lostInPowerCut(c, "e") {
				t.Errorf("the write on host %d is lost", writer)
			}
		})
	}
}

// WAITAOF must complete even if other clients keep requesting newer syncs before the disks have finished.
func TestWaitAOFOfManyClients(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		slowDisks(c)
		c.Client(1).Run("CONFIG SET appendfsync everysec")
		var all sync.WaitGroup
		for i := range 20 {
			client := c.Client(2)
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				for range 10 {
					clustertest.Dialogue(client, "SET k v -> OK", "WAITAOF 1 1 60 -> [#1 #1]")
				}
			})
		}
		all.Wait()
	})
}
