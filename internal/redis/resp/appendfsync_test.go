// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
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
			c.Client(hosts).Run("CONFIG SET appendfsync always")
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
			c.Client(1).Run("CONFIG SET appendfsync always")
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
		c.Client(1).Run("CONFIG SET appendfsync always")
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

func TestAlwaysKeepsServingWithOneGoodDisk(t *testing.T) {
	faults := map[string]func(c *cluster.Cluster, host int){
		"hangs": func(c *cluster.Cluster, host int) { c.Disks[host].Hang() },
		"fails": func(c *cluster.Cluster, host int) { c.Disks[host].SetFailure(syscall.EIO) },
	}
	for name, fault := range faults {
		for _, hosts := range []int{2, 3} {
			for _, bad := range []int{1, 2} {
				cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
					c.Client(1).Run("CONFIG SET appendfsync always")
					fault(c, bad)
					began := time.Now()
					for _, writer := range []int{2, 1, 2} {
						c.Client(writer).Run("INCR n")
					}
					if took := time.Since(began); took > 4*time.Second {
						t.Errorf("the disk of host %d of %d %s: writes took %v, want at most 4s", bad, hosts, name, took)
					}
					c.PowerFail(c.Running()...)
					c.Disks[bad].Repair()
					c.Disks[bad].SetFailure(nil)
					c.Boot(cluster.UpTo(hosts)...)
					c.Client(bad).Expect("3", "GET", "n")
				})
			}
		}
	}
}

func TestAlwaysAcknowledgesNothingWithoutADisk(t *testing.T) {
	for _, writer := range []int{1, 2} {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			client := c.Client(writer)
			client.Run("CONFIG SET appendfsync always")
			c.Disks[1].Hang()
			c.Disks[2].Hang()
			began := time.Now()
			time.AfterFunc(20*time.Second, c.Disks[1].Repair)
			client.Expect("#1", "INCR", "n")
			if took := time.Since(began); took < 20*time.Second {
				t.Errorf("host %d acknowledged a write after %v, want it to wait 20s for a working disk", writer, took)
			}
			c.Disks[2].Repair()
		})
	}
}

func TestWaitAOF(t *testing.T) {
	for _, writer := range []int{1, 2} {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			slowDisks(c)
			client := c.Client(writer)
			began := time.Now()
			dialogue(client, "SET a 1 -> OK", "WAITAOF 0 0 0 -> [#0 #0]", "WAITAOF 1 2 0 -> [#1 #2]", "WAITAOF 0 0 0 -> [#1 #2]")
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("WAITAOF took %v, want at most 100ms: it must not wait for the periodic sync", took)
			}
			dialogue(client, "MULTI -> OK", "SET b 1 -> QUEUED", "WAITAOF 1 2 0 -> QUEUED", "EXEC -> [OK [#0 #0]]")

			c.Disks[3].Hang()
			dialogue(client, "SET c 1 -> OK", "WAITAOF 1 2 500 -> [#1 #1]")
			c.Disks[3].Repair()
			dialogue(client, "WAITAOF 1 2 0 -> [#1 #2]", "WAITAOF 2 0 0 -> -ERR value is out of range, value must between 0 and 1")
			c.Disks[writer].Hang()
			dialogue(client, "SET d 1 -> OK", "WAITAOF 1 2 500 -> [#0 #2]")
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
		var all sync.WaitGroup
		for i := range 20 {
			client := c.Client(2)
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				for range 10 {
					dialogue(client, "SET k v -> OK", "WAITAOF 1 1 60 -> [#1 #1]")
				}
			})
		}
		all.Wait()
	})
}
