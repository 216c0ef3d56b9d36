// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// mergingFile replaces the ordered regions with replicated regions, so that an outdated host can start without a
// primary.
var mergingFile = strings.ReplaceAll(clustertest.PersistentFile, "Mode=ordered", "Mode=replicate")

func inMergingCluster(t *testing.T, hosts int, test func(c *cluster.Cluster)) {
	clustertest.InOrderedCluster(t, hosts, test, func(c *cluster.Options) { c.File = cluster.Same(mergingFile) })
}

func persistenceOf(c *cluster.Cluster, host int) *cache.PersistenceStatus {
	return c.Nodes[host].Status().Persistence
}

// purge waits for tombstones to be purged, and makes each host compact its log into a snapshot.
func purge(c *cluster.Cluster) {
	time.Sleep(5 * time.Second)
	for host := range c.Nodes {
		before, client := persistenceOf(c, host).Snapshots, c.Client(host)
		client.Run("SELECT 2")
		for range 21 {
			client.Run("SET ballast " + strings.Repeat("x", 30<<10))
		}
		client.Run("DEL ballast")
		time.Sleep(11 * time.Second)
		if persistenceOf(c, host).Snapshots == before {
			c.T.Fatalf("h%d has written no snapshot", host)
		}
	}
}

//ci:race
func TestDataOutlastsAnyStop(t *testing.T) {
	stops := map[string]func(c *cluster.Cluster){
		"in turn": func(c *cluster.Cluster) { c.Stop(1); c.Stop(2) },
		"at once": func(c *cluster.Cluster) {
			var all sync.WaitGroup
			for _, h := range c.Nodes {
				all.Go(func() {
					h.StopServer()
					if err := h.Close(); err != nil {
						c.T.Error(err)
					}
				})
			}
			all.Wait()
			clear(c.Nodes)
		},
		"power failure":  func(c *cluster.Cluster) { time.Sleep(time.Second); c.PowerFail(1, 2) },
		"after snapshot": func(c *cluster.Cluster) { purge(c); c.PowerFail(1, 2) },
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
				want := map[string]string{}
				for _, database := range []string{"0", "2", "3"} {
					client := c.Client(2)
					client.Run("SELECT "+database, "SET flushed 1", "FLUSHDB")
					client.Run(clustertest.EveryType...)
					want[database] = clustertest.ContentsOf(client)
				}
				stop(c)
				c.Boot(2, 1)
				for database, contents := range want {
					for host := 2; host > 0 && (host == 2 || database != "2"); host-- {
						client := c.Client(host)
						client.Run("SELECT " + database)
						clustertest.ExpectContents(client, contents)
					}
				}
			})
		})
	}
}

func TestTTLsCountTheTimeOff(t *testing.T) {
	clustertest.InBothModes(t, 1, func(c *cluster.Cluster, on func(int) *respconn.Conn) {
		on(1).Run("SET short 1 EX 100", "SET long 1 EX 1000", "SADD prolonged a", "EXPIRE prolonged 2", "EXPIRE prolonged 1000",
			"HSET h short 1 long 2", "HEXPIRE h 100 FIELDS 1 short", "SET eternal 1")
		c.Stop(1)
		time.Sleep(400 * time.Second)
		c.Boot(1)
		client := on(1)
		time.Sleep(clustertest.HousekeepingPass)
		client.Expect("#4", "DBSIZE")
		clustertest.ExpectContents(client, "eternal=1; h=2 long; long=1; prolonged=a")
		if left, _ := clustertest.Number(client.Words("TTL long")); left < 595 || left > 600 {
			t.Errorf("TTL = %d, want 595 to 600", left)
		}
		c.Stop(1)
		time.Sleep(200 * 24 * time.Hour)
		c.Boot(1)
		time.Sleep(2 * time.Minute)
		clustertest.ExpectContents(on(1), "eternal=1; h=2 long")
	})
}

// weekWithout keeps one host off for a week, while the other host removes data and purges its tombstones. It
// returns the expected contents.
func weekWithout(c *cluster.Cluster, on func(int) *respconn.Conn, off int) (want string) {
	stays := 3 - off
	on(stays).Run("SET session 1 EX 9000000", "HSET profile a 1 b 2", "HSET cart a 1", "SADD set a b", "RPUSH jobs a b", "RPUSH done a",
		"SET kept 1", "SET prolonged 1 EX 60")
	time.Sleep(time.Second)
	c.Stop(off)
	on(stays).Run("DEL session cart", "HDEL profile a", "SREM set a", "LPOP jobs", "LPOP done", "SET new 1", "EXPIRE prolonged 9000000")
	purge(c)
	c.Stop(stays)
	time.Sleep(7 * 24 * time.Hour)
	c.Boot(stays)
	on(stays).Run("HSET profile c 3") // writing to a small hash purges its old field tombstones
	return "jobs=[b]; kept=1; new=1; profile=2 3 b c; prolonged=1; set=b"
}

func TestStaleHostUndoesNoRemoval(t *testing.T) {
	returns := map[string]func(c *cluster.Cluster){
		"to a running cluster": func(c *cluster.Cluster) { c.Boot(2) },
		"first": func(c *cluster.Cluster) {
			c.Stop(1)
			c.Start(2)
			time.Sleep(20 * time.Second)
			if c.Nodes[2].Ready() == nil {
				c.T.Error("the stale host is ready, want it to wait for its peer")
			}
			c.Boot(1)
			c.AwaitReady(2)
		},
		"to a successor": func(c *cluster.Cluster) { c.Boot(3); c.Stop(1); c.Boot(2) },
		"behind a partition": func(c *cluster.Cluster) {
			c.Partition(1, 2)
			c.Start(2)
			time.Sleep(time.Minute)
			c.Heal()
			time.Sleep(30 * time.Second)
		},
	}
	for name, comeBack := range returns {
		t.Run(name, func(t *testing.T) {
			clustertest.InBothModes(t, 2, func(c *cluster.Cluster, on func(int) *respconn.Conn) {
				want := weekWithout(c, on, 2)
				purge(c)
				comeBack(c)
				for host := range c.Nodes {
					clustertest.ExpectContents(on(host), want)
				}
			})
		})
	}
}

func TestHostKeepsServingWithoutAnother(t *testing.T) {
	inMergingCluster(t, 2, func(c *cluster.Cluster) {
		on := c.Client
		weekWithout(c, on, 2)
		c.Stop(1)
		began := time.Now()
		c.Boot(2)
		if waited := time.Since(began); waited < 30*time.Second || waited > 32*time.Second {
			t.Errorf("startup took %v, want 30s to 32s", waited)
		}
		if said := fmt.Sprint(persistenceOf(c, 2).Warnings); !strings.Contains(said, "h1") {
			t.Errorf("warnings = %s, want one about h1", said)
		}
		if p := persistenceOf(c, 2); len(p.Warnings) == 0 || p.Causes[p.Warnings[0]] != (cache.Cause{Code: "data-missing", Subject: "h1/lateral"}) {
			t.Errorf("causes = %v, want data-missing for h1/lateral", p.Causes)
		}
		on(2).Run("DEL kept", "RPUSH jobs c", "SET later 1")
		purge(c)
		c.Boot(1)
		time.Sleep(3 * time.Second)
		for host := range c.Nodes {
			clustertest.ExpectContents(on(host), "jobs=[b c]; later=1; new=1; profile=2 3 b c; prolonged=1; set=b")
			if said := persistenceOf(c, host).Warnings; len(said) > 0 {
				t.Errorf("warnings on h%d = %s, want none", host, said)
			}
		}
	})
}

func TestOutdatedHostWaitsForTheOther(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		want := weekWithout(c, c.Client, 2)
		c.Stop(1)
		c.Start(2)
		time.Sleep(2 * time.Minute)
		if said := fmt.Sprint(c.Nodes[2].Ready()); !strings.Contains(said, "h1") {
			t.Errorf("Ready = %s, want it to wait for h1", said)
		}
		c.Boot(1)
		c.AwaitReady(2)
		clustertest.ExpectContents(c.Client(2), want)
	})
}

func TestAcknowledgedWriteSurvivesKillOfAll(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for n := 1; n <= 5; n++ {
			c.Client(1+n%2).Expect(fmt.Sprint("#", n), "INCR", "n")
			c.Kill(1)
			c.Kill(2)
			c.Boot(1, 2)
		}
	})
}

func TestReplicaStaysInSyncDuringALongDiskWrite(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		const size = 48 << 20
		const perMegabyte, writesPerMegabyte = 64 * time.Millisecond, 16
		c.Client(1).Run("CONFIG SET appendfsync everysec")
		primary := c.AwaitPrimary()
		replica := 3 - primary
		long, short := c.Client(replica), c.Client(replica)
		short.Run("SET before 1")
		c.Disks[replica].SetWriteDelay(perMegabyte / writesPerMegabyte)
		var behind sync.WaitGroup
		behind.Go(func() {
			time.Sleep(time.Second)
			short.Run("SET behind 1")
		})
		began := time.Now()
		long.Expect("OK", "SET", "long", strings.Repeat("x", size))
		if took := time.Since(began); took < size>>20*perMegabyte {
			t.Errorf("the write was acknowledged after %v, before the disk could have stored it", took)
		}
		behind.Wait()
		if logged := c.Nodes[primary].Log(); strings.Contains(logged, "writes continue without") {
			t.Errorf("the primary dropped the replica:\n%s", logged)
		}
		c.Kill(1)
		c.Kill(2)
		c.Disks[replica].SetWriteDelay(0)
		c.Boot(1, 2)
		c.Client(2).Expect(fmt.Sprint("#", size), "STRLEN", "long")
		c.Client(2).Expect("1", "GET", "behind")
	})
}

func TestLogAfterADamagedSnapshotIsKeptWhole(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("RPUSH jobs a", "SADD set a b")
		purge(c)
		c.Client(1).Run("MULTI", "RPUSH jobs b", "SET job:b 1", "SREM set a", "EXEC")
		c.Stop(1)
		for path := range c.Disks[1].Files() {
			if strings.HasSuffix(path, ".snapshot") {
				c.Disks[1].Corrupt(path, 90)
			}
		}
		c.Start(1)
		clustertest.TakeOver(c, 1)
		clustertest.ExpectContents(c.Client(1), "job:b=1; jobs=[b]")
	})
}

func TestHostKeepsARegionThatOnlyOthersUse(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		clustertest.InDatabase(c, 1, "4").Run("SET kept 1")
		c.Stop(1)
		c.Restart(2)
		delete(c.Disks, 1)
		c.Boot(1)
		clustertest.ExpectContents(clustertest.InDatabase(c, 1, "4"), "kept=1")
	}, func(o *cluster.Options) {
		o.File = func(host int) string {
			return clustertest.PersistentFile + map[int]string{1: "jcs.region.Own.cacheattributes.Mode=ordered\n"}[host]
		}
		o.Map = func(host int) string { return clustertest.OrderedMap + map[int]string{1: ",4=Own"}[host] }
	})
}

func TestUnansweredWriteDoesNotReturn(t *testing.T) {
	clustertest.InBothModes(t, 3, func(c *cluster.Cluster, on func(host int) *respconn.Conn) {
		on(1).Run("RPUSH jobs a b", "SET owner first")
		time.Sleep(2 * time.Second)
		c.Isolate(1)
		lost := on(1)
		lost.Send("EVAL", "redis.call('LPOP','jobs') redis.call('SET','owner','second') redis.call('SET','lock','1')", "0")
		time.Sleep(300 * time.Millisecond) // The primary still waits for its replica.
		c.Kill(1)
		c.Heal()
		time.Sleep(5 * time.Second)
		c.AwaitPrimary()
		c.Boot(1)
		for host := range c.Nodes {
			clustertest.ExpectContents(on(host), "jobs=[a b]; owner=first")
		}
	})
}

func TestDamagedFilesAreFilledFromAPeer(t *testing.T) {
	for _, suffix := range []string{".log", ".snapshot"} {
		t.Run(suffix, func(t *testing.T) {
			clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
				c.Client(1).Run(clustertest.EveryType...)
				purge(c)
				c.Client(1).Run("SET late 1")
				want := clustertest.ContentsOf(c.Client(1))
				c.Stop(2)
				c.Stop(1)
				for path := range c.Disks[1].Files() {
					if strings.HasSuffix(path, suffix) {
						c.Disks[1].Corrupt(path, 90)
					}
				}
				c.Boot(1, 2)
				time.Sleep(time.Second)
				clustertest.ExpectContents(c.Client(1), want)
				clustertest.ExpectContents(c.Client(2), want)
				if said := fmt.Sprint(persistenceOf(c, 1).Warnings); !strings.Contains(said, suffix+": at byte") {
					t.Errorf("warnings = %s, want the damaged file and offset", said)
				}
				if files := fmt.Sprint(c.Disks[1].Files()); !strings.Contains(files, "/damaged-") {
					t.Errorf("files = %s, want a damaged-* directory", files)
				}
				time.Sleep(time.Second) // let the directory check started by Status finish
				removeDamaged(c, 1)
				persistenceOf(c, 1) // starts another directory check
				time.Sleep(time.Second)
				if said := persistenceOf(c, 1).Warnings; len(said) > 0 {
					t.Errorf("warnings after removing the damaged files = %s, want none", said)
				}
			})
		})
	}
}

func removeDamaged(c *cluster.Cluster, host int) {
	disk, dir := c.Disks[host].Mount(), ""
	for name := range c.Disks[host].Files() {
		if strings.Contains(name, "/damaged-") {
			disk.Remove(name)
			dir = path.Dir(name)
		}
	}
	if err := disk.Remove(dir); err != nil {
		c.T.Fatal(err)
	}
}

func TestFullDiskIsAFault(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET appendfsync everysec")
		disk, n := c.Disks[1], c.Nodes[1].Node
		// The write must be the first to find the disk full, so let the host's periodic writes finish.
		writeToFullDisk := func(command string) {
			clustertest.Settle()
			disk.SetCapacity(disk.Used() + 10)
			c.Client(1).Run(command)
		}
		time.Sleep(time.Second)
		writeToFullDisk("SET first 1")
		time.Sleep(2 * time.Second)
		if faults := n.Mesh().Faults; len(faults) != 2 || !strings.Contains(faults[0].Text, "no space left") {
			t.Errorf("faults = %v, want one for the full disk and one for the refused writes", faults)
		}
		disk.SetCapacity(0)
		time.Sleep(time.Second)
		if faults := n.Mesh().Faults; len(faults) > 0 {
			t.Errorf("faults after freeing disk space = %v, want none", faults)
		}
		writeToFullDisk("SET second 1")
		n.AwaitSuccessors(context.Background())
		if err := n.Close(); !errors.Is(err, cache.ErrNotPersisted) {
			t.Errorf("Close = %v, want ErrNotPersisted", err)
		}
		c.PowerFail(1)
		disk.SetCapacity(0)
		c.Boot(1)
		clustertest.ExpectContents(c.Client(1), "first=1")
	})
}

func TestCopiedDirectoryIsAnotherNode(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		c.Client(1).Run("SET kept 1", "SET gone 1")
		time.Sleep(time.Second)
		c.Disks[3] = c.Disks[1].Clone()
		c.Client(1).Run("DEL gone")
		purge(c)
		c.Boot(3)
		c.AwaitPrimary()
		c.Client(3).Run("INCR kept")
		for host := range c.Nodes {
			clustertest.ExpectContents(c.Client(host), "kept=2")
		}
		if nodes := c.Nodes[1].Mesh().Nodes; nodes != 3 {
			t.Errorf("the mesh has %d nodes, want 3", nodes)
		}
	})
}

// A power failure during a merge loses no key, even if a host has received its peer's newest writes but not yet
// the older ones.
func TestInterruptedMergeLosesNothing(t *testing.T) {
	shortLog := func(c *cluster.Options) {
		c.File = cluster.Same(clustertest.PersistentFile + "jcs.auxiliary.LTCP.attributes.LogBytes=1M\n")
	}
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		c.Client(1).Run("SELECT 3", "SET first 1")
		time.Sleep(time.Second)
		c.Isolate(2)
		writer := c.Client(1)
		writer.Run("SELECT 3", "SET missed 1")
		for range 40 { // overflow the 1 MiB replication log
			writer.Run("SET ballast " + strings.Repeat("x", 60<<10))
		}
		writer.Run("DEL ballast")
		time.Sleep(10 * time.Second)
		c.Disks[1].SetFailure(errors.New("broken")) // so that only h2 persists the following writes
		c.Delay(1, 2, 400*time.Millisecond)
		c.Heal()
		for range 10_000 {
			writer.Run("INCR busy")
			time.Sleep(10 * time.Millisecond)
			if r, _ := c.Nodes[2].Store("Rep"); node.OfStore(r).Len() > 1 {
				break
			}
		}
		c.Isolate(2)
		time.Sleep(time.Second)
		c.PowerFail(1, 2)
		c.Disks[1].SetFailure(nil)
		c.Delay(1, 2, cluster.Hop)
		c.Heal()
		c.Boot(1, 2)
		for host := range c.Nodes {
			client := c.Client(host)
			client.Run("SELECT 3", "DEL busy")
			clustertest.ExpectContents(client, "first=1; missed=1")
		}
	}, shortLog)
}

func TestFilesDoNotOutlastARunWithoutPersist(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("SET session 1")
		c.Stop(1)
		c.File = cluster.Same(clustertest.OrderedFile)
		c.Boot(1)
		c.Stop(1)
		c.File = cluster.Same(clustertest.PersistentFile)
		c.Boot(1)
		clustertest.ExpectContents(c.Client(1), "")
		if files := fmt.Sprint(c.Disks[1].Files()); !strings.Contains(files, "/unused-") {
			t.Errorf("files = %s, want an unused-* directory", files)
		}
	})
}

// Removals and renames survive a change to Mode=replicate, although an ordered region keeps no tombstones and logs
// a rename as a reference to the source key.
func TestChangeToReplicateKeepsRemovalsAndRenames(t *testing.T) {
	for _, first := range []int{1, 2} {
		for _, together := range []bool{false, true} {
			clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
				other, long := 3-first, strings.Repeat("v", 100)
				client := c.Client(other)
				client.Run("RPUSH q a b c", "SADD s x y", "HSET h f 1 g 2", "SET gone 1", "SADD lost x", "SET a "+long, "RENAME a b")
				c.Stop(first)
				client.Run("LPOP q", "SREM s x", "HDEL h f", "DEL gone lost", "RENAME b c", "SET new 1")
				want := clustertest.ContentsOf(client)
				c.File = cluster.Same(mergingFile)
				if together {
					c.Stop(other)
					c.Boot(first, other)
				} else {
					c.Boot(first)
					time.Sleep(5 * time.Second)
					clustertest.ExpectContents(c.Client(first), want)
					c.Stop(other)
					c.Boot(other)
				}
				time.Sleep(5 * time.Second)
				clustertest.ExpectContents(c.Client(1), want)
				clustertest.ExpectContents(c.Client(2), want)
			})
		}
	}
}
