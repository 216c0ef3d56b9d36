// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/node"
)

const persistentFile = "jcs.default.cacheattributes.Persist=true\n" + orderedFile

func inPersistentCluster(t *testing.T, hosts int, test func(c *orderedCluster)) {
	inOrderedCluster(t, hosts, test, func(c *orderedCluster) { c.file = func(int) string { return persistentFile } })
}

// inBothModes runs a test on the ordered and on the replicated database.
func inBothModes(t *testing.T, hosts int, test func(c *orderedCluster, on func(host int) *conn)) {
	for mode, database := range map[string]string{"ordered": "0", "replicated": "3"} {
		t.Run(mode, func(t *testing.T) {
			inPersistentCluster(t, hosts, func(c *orderedCluster) {
				test(c, func(host int) *conn {
					client := c.client(host)
					client.expect("OK", "SELECT", database)
					return client
				})
			})
		})
	}
}

func (c *orderedCluster) powerFail(hosts ...int) {
	for _, host := range hosts {
		c.crash(host)
		c.disks[host].PowerFail(rand.New(rand.NewPCG(1, uint64(host))))
	}
}

func (c *orderedCluster) boot(hosts ...int) {
	for _, host := range hosts {
		c.start(host)
	}
	for _, host := range hosts {
		c.awaitReady(host)
	}
}

func (c *orderedCluster) persistence(host int) *cache.PersistenceStatus {
	return c.hosts[host].node.Status().Persistence
}

// purge lets the tombstones go, and has each host replace its log by a snapshot.
func (c *orderedCluster) purge() {
	time.Sleep(5 * time.Second)
	for host := range c.hosts {
		before, client := c.persistence(host).Snapshots, c.client(host)
		client.run("SELECT 2", "SET ballast "+strings.Repeat("x", 30<<10))
		for range 20 {
			client.run("APPEND ballast x")
		}
		client.run("DEL ballast")
		time.Sleep(11 * time.Second)
		if c.persistence(host).Snapshots == before {
			c.t.Fatalf("h%d has written no snapshot", host)
		}
	}
}

func (c *conn) run(requests ...string) {
	c.t.Helper()
	for _, request := range requests {
		if reply := c.words(request); strings.HasPrefix(reply, "-") {
			c.t.Fatalf("%s: %s", request, reply)
		}
	}
}

// contents describes all keys of the selected database.
func (c *conn) contents() string {
	c.t.Helper()
	sorted := func(reply string) string {
		words := strings.Fields(strings.Trim(reply, "[]{}"))
		slices.Sort(words)
		return strings.Join(words, " ")
	}
	var lines []string
	for _, key := range strings.Fields(sorted(c.words("KEYS *"))) {
		request := map[string]string{"string": "GET %s", "hash": "HGETALL %s", "set": "SMEMBERS %s", "zset": "ZRANGE %s 0 -1 WITHSCORES",
			"list": "LRANGE %s 0 -1", "stream": "XRANGE %s - +"}
		kind := c.words("TYPE " + key)
		value := c.words(fmt.Sprintf(request[kind], key))
		if kind == "hash" || kind == "set" {
			value = sorted(value)
		}
		lines = append(lines, key+"="+value)
	}
	return strings.Join(lines, "; ")
}

func (c *conn) expectContents(want string) {
	c.t.Helper()
	if got := c.contents(); got != want {
		c.t.Errorf("the database has\n%s\nand should have\n%s", got, want)
	}
}

var everyType = []string{"SET text 1", "INCRBY text 41", "SET gone 1", "DEL gone", "HSET hash a 1 b 2", "HDEL hash a", "SADD set a b c", "SREM set b",
	"ZADD zset 1 a 2 b", "ZINCRBY zset 5 a", "RPUSH list a b c", "LPOP list", "RPUSH refilled a", "LPOP refilled", "RPUSH refilled b",
	"XADD stream 1-1 f v", "RPUSH replaced a", "SET replaced text", "RPUSH emptied a", "RPOP emptied"}

func TestDataOutlastsAnyStop(t *testing.T) {
	stops := map[string]func(c *orderedCluster){
		"in turn": func(c *orderedCluster) { c.stop(1); c.stop(2) },
		"at once": func(c *orderedCluster) {
			var all sync.WaitGroup
			for _, h := range c.hosts {
				all.Go(func() {
					h.stopRESP()
					if err := h.node.Close(); err != nil {
						c.t.Error(err)
					}
				})
			}
			all.Wait()
			clear(c.hosts)
		},
		"power failure":  func(c *orderedCluster) { time.Sleep(time.Second); c.powerFail(1, 2) },
		"after snapshot": func(c *orderedCluster) { c.purge(); c.powerFail(1, 2) },
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			inPersistentCluster(t, 2, func(c *orderedCluster) {
				want := map[string]string{}
				for _, database := range []string{"0", "2", "3"} {
					client := c.client(2)
					client.run("SELECT "+database, "SET flushed 1", "FLUSHDB")
					client.run(everyType...)
					want[database] = client.contents()
				}
				stop(c)
				c.boot(2, 1)
				for database, contents := range want {
					for host := 2; host > 0 && (host == 2 || database != "2"); host-- {
						client := c.client(host)
						client.run("SELECT " + database)
						client.expectContents(contents)
					}
				}
			})
		})
	}
}

func TestLifetimesCountTheTimeOff(t *testing.T) {
	inBothModes(t, 1, func(c *orderedCluster, on func(int) *conn) {
		on(1).run("SET short 1 EX 100", "SET long 1 EX 1000", "SADD prolonged a", "EXPIRE prolonged 2", "EXPIRE prolonged 1000",
			"HSET h short 1 long 2", "HEXPIRE h 100 FIELDS 1 short", "SET eternal 1")
		c.stop(1)
		time.Sleep(400 * time.Second)
		c.boot(1)
		client := on(1)
		client.expect("#4", "DBSIZE")
		client.expectContents("eternal=1; h=2 long; long=1; prolonged=a")
		if left, _ := number(client.words("TTL long")); left < 595 || left > 600 {
			t.Errorf("%d s are left", left)
		}
		c.stop(1)
		time.Sleep(200 * 24 * time.Hour)
		c.boot(1)
		time.Sleep(2 * time.Minute)
		on(1).expectContents("eternal=1; h=2 long")
	})
}

// A week in which one host is off, and the other purges its tombstones.
func weekWithout(c *orderedCluster, on func(int) *conn, off int) (want string) {
	stays := 3 - off
	on(stays).run("SET session 1 EX 9000000", "HSET profile a 1 b 2", "HSET cart a 1", "SADD set a b", "RPUSH jobs a b", "RPUSH done a",
		"SET kept 1", "SET prolonged 1 EX 60")
	time.Sleep(time.Second)
	c.stop(off)
	on(stays).run("DEL session cart", "HDEL profile a", "SREM set a", "LPOP jobs", "LPOP done", "SET new 1", "EXPIRE prolonged 9000000")
	c.purge()
	c.stop(stays)
	time.Sleep(7 * 24 * time.Hour)
	c.boot(stays)
	on(stays).run("HSET profile c 3") // a small hash forgets old removals when it is written
	return "jobs=[b]; kept=1; new=1; profile=2 3 b c; prolonged=1; set=b"
}

func TestStaleHostUndoesNoRemoval(t *testing.T) {
	returns := map[string]func(c *orderedCluster){
		"to a running cluster": func(c *orderedCluster) { c.boot(2) },
		"first": func(c *orderedCluster) {
			c.stop(1)
			c.start(2)
			time.Sleep(20 * time.Second)
			if c.hosts[2].node.Ready() == nil {
				c.t.Error("it does not wait for the other host")
			}
			c.boot(1)
			c.awaitReady(2)
		},
		"to a successor": func(c *orderedCluster) { c.boot(3); c.stop(1); c.boot(2) },
		"behind a partition": func(c *orderedCluster) {
			c.net.Partition(orderedAddr(1), orderedAddr(2))
			c.boot(2)
			c.net.HealAll()
			time.Sleep(30 * time.Second)
		},
	}
	for name, comeBack := range returns {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, 2, func(c *orderedCluster, on func(int) *conn) {
				want := weekWithout(c, on, 2)
				c.purge()
				comeBack(c)
				for host := range c.hosts {
					on(host).expectContents(want)
				}
			})
		})
	}
}

func TestHostGoesOnWithoutAnother(t *testing.T) {
	inBothModes(t, 2, func(c *orderedCluster, on func(int) *conn) {
		weekWithout(c, on, 2)
		c.stop(1)
		began := time.Now()
		c.boot(2)
		if waited := time.Since(began); waited < 30*time.Second || waited > 32*time.Second {
			t.Errorf("it has waited for %v", waited)
		}
		if said := fmt.Sprint(c.persistence(2).Warnings); !strings.Contains(said, "h1/web") {
			t.Errorf("it says %s", said)
		}
		on(2).run("DEL kept", "RPUSH jobs c", "SET later 1")
		c.purge()
		c.boot(1)
		time.Sleep(3 * time.Second)
		for host := range c.hosts {
			on(host).expectContents("jobs=[b c]; later=1; new=1; profile=2 3 b c; prolonged=1; set=b")
			if said := c.persistence(host).Warnings; len(said) > 0 {
				t.Errorf("h%d still says %s", host, said)
			}
		}
	})
}

func TestUnansweredWriteDoesNotReturn(t *testing.T) {
	inPersistentCluster(t, 2, func(c *orderedCluster) {
		c.client(1).run("RPUSH jobs a b", "SET owner first")
		c.isolate(1)
		lost := c.client(1)
		lost.send("EVAL", "redis.call('LPOP','jobs') redis.call('SET','owner','second') redis.call('SET','lock','1')", "0")
		time.Sleep(time.Second)
		c.crash(1)
		c.net.HealAll()
		c.awaitOnePrimary()
		c.boot(1)
		for host := range c.hosts {
			c.client(host).expectContents("jobs=[a b]; owner=first")
		}
	})
}

func TestDamagedFilesAreFilledFromAPeer(t *testing.T) {
	for _, suffix := range []string{".log", ".snapshot"} {
		t.Run(suffix, func(t *testing.T) {
			inPersistentCluster(t, 2, func(c *orderedCluster) {
				c.client(1).run(everyType...)
				c.purge()
				c.client(1).run("SET late 1")
				want := c.client(1).contents()
				c.stop(2)
				c.stop(1)
				for path := range c.disks[1].Files() {
					if strings.HasSuffix(path, suffix) {
						c.disks[1].Corrupt(path, 90)
					}
				}
				c.boot(1, 2)
				time.Sleep(time.Second)
				c.client(1).expectContents(want)
				c.client(2).expectContents(want)
				if said := fmt.Sprint(c.persistence(1).Warnings); !strings.Contains(said, suffix+": at byte") {
					t.Errorf("it says %s", said)
				}
				if files := fmt.Sprint(c.disks[1].Files()); !strings.Contains(files, "/damaged-") {
					t.Errorf("the files are %s", files)
				}
			})
		})
	}
}

func TestFullDiskIsAFault(t *testing.T) {
	inPersistentCluster(t, 1, func(c *orderedCluster) {
		disk, n := c.disks[1], c.hosts[1].node
		time.Sleep(time.Second)
		disk.SetCapacity(disk.Used() + 10)
		c.client(1).run("SET first 1")
		time.Sleep(2 * time.Second)
		if faults := n.Mesh().Faults; len(faults) != 1 || !strings.Contains(faults[0].Text, "no space left") {
			t.Errorf("the faults are %v", faults)
		}
		disk.SetCapacity(0)
		time.Sleep(time.Second)
		if faults := n.Mesh().Faults; len(faults) > 0 {
			t.Errorf("the faults are %v", faults)
		}
		disk.SetCapacity(disk.Used() + 10)
		c.client(1).run("SET second 1")
		n.AwaitSuccessors(context.Background())
		if err := n.Close(); !errors.Is(err, cache.ErrNotPersisted) {
			t.Errorf("the stop returns %v", err)
		}
		c.powerFail(1)
		disk.SetCapacity(0)
		c.boot(1)
		c.client(1).expectContents("first=1")
	})
}

func TestCopiedDirectoryIsAnotherNode(t *testing.T) {
	inPersistentCluster(t, 2, func(c *orderedCluster) {
		c.client(1).run("SET kept 1", "SET gone 1")
		time.Sleep(time.Second)
		c.disks[3] = c.disks[1].Clone()
		c.client(1).run("DEL gone")
		c.purge()
		c.boot(3)
		c.awaitOnePrimary()
		c.client(3).run("INCR kept")
		for host := range c.hosts {
			c.client(host).expectContents("kept=2")
		}
		if nodes := c.hosts[1].node.Mesh().Nodes; nodes != 3 {
			t.Errorf("%d nodes", nodes)
		}
	})
}

// The log of a running peer arrives before the comparison has brought what was written earlier.
func TestInterruptedMergeLosesNothing(t *testing.T) {
	shortLog := func(c *orderedCluster) {
		c.file = func(int) string { return persistentFile + "jcs.auxiliary.LTCP.attributes.LogBytes=1M\n" }
	}
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		c.client(1).run("SELECT 3", "SET first 1")
		time.Sleep(time.Second)
		c.isolate(2)
		writer := c.client(1)
		writer.run("SELECT 3", "SET missed 1")
		for range 40 { // more than the log holds
			writer.run("SET ballast " + strings.Repeat("x", 60<<10))
		}
		writer.run("DEL ballast")
		time.Sleep(10 * time.Second)
		c.disks[1].SetFailure(errors.New("broken")) // so that the files of h2 have the last writes
		c.delay(1, 2, 400*time.Millisecond)
		c.net.HealAll()
		for range 10_000 {
			writer.run("INCR busy")
			time.Sleep(10 * time.Millisecond)
			if r, _ := c.hosts[2].node.Store("Rep"); node.OfStore(r).Len() > 1 {
				break
			}
		}
		c.isolate(2)
		time.Sleep(time.Second)
		c.powerFail(1, 2)
		c.disks[1].SetFailure(nil)
		c.delay(1, 2, hop)
		c.net.HealAll()
		c.boot(1, 2)
		for host := range c.hosts {
			client := c.client(host)
			client.run("SELECT 3", "DEL busy")
			client.expectContents("first=1; missed=1")
		}
	}, shortLog)
}

func TestFilesDoNotOutlastARunWithoutPersist(t *testing.T) {
	inPersistentCluster(t, 1, func(c *orderedCluster) {
		c.client(1).run("SET session 1")
		c.stop(1)
		c.file = func(int) string { return orderedFile }
		c.boot(1)
		c.stop(1)
		c.file = func(int) string { return persistentFile }
		c.boot(1)
		c.client(1).expectContents("")
		if files := fmt.Sprint(c.disks[1].Files()); !strings.Contains(files, "/unused-") {
			t.Errorf("the files are %s", files)
		}
	})
}
