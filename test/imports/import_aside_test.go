// SPDX-License-Identifier: Apache-2.0

//go:build ci

package imports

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

	"lateral/internal/db"
	"lateral/internal/storage/journal"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/transfer/bulkload"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/restore"
)

// stringsFile returns the keys k0, k1 and so on of database 0.
func stringsFile(keys int, value string) (entries []rdb.Entry) {
	for i := range keys {
		entries = append(entries, rdb.Entry{Key: fmt.Sprint("k", i), Value: rdb.Value{Text: value}})
	}
	return entries
}

func delayLinks(c *cluster.Cluster, delay time.Duration) {
	for from := range c.Nodes {
		for to := range c.Nodes {
			if from != to {
				c.Delay(from, to, delay)
			}
		}
	}
}

// keepWriting stores new keys through one host until stop is called, and keeps asking for snapshots of the files. stop
// returns the keys whose writes were acknowledged.
func keepWriting(c *cluster.Cluster, host int) (stop func() []string) {
	ctx, cancel := context.WithCancel(context.Background())
	var acknowledged []string
	var writing sync.WaitGroup
	client := c.Client(host)
	writing.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if key := fmt.Sprint("w", host, "-", i); client.Try("BGREWRITEAOF", "APPEND "+key+" 1") == "#1" {
				acknowledged = append(acknowledged, key)
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	return func() []string {
		cancel()
		writing.Wait()
		return acknowledged
	}
}

func missingKeys(c *cluster.Cluster, keys []string) []string {
	client := c.Client(1)
	return slices.DeleteFunc(keys, func(key string) bool { return client.Words("EXISTS "+key) == "#1" })
}

// Whenever a fault hits an import, all hosts end up with either the old or the new data of all databases, and have it
// on disk. A write that was acknowledged meanwhile is in the data, or in a restore point if the import replaced it.
func TestImportIsAtomicUnderFaults(t *testing.T) {
	t.Parallel()
	faults := map[string]func(c *cluster.Cluster, primary, replica int){
		"power failure": func(c *cluster.Cluster, _, _ int) { clustertest.PowerCycle(c) },
		"loss of the primary": func(c *cluster.Cluster, primary, _ int) {
			c.PowerFail(primary)
			time.Sleep(3 * time.Second)
			c.Start(primary)
		},
		"restart of a replica": func(c *cluster.Cluster, _, replica int) {
			c.Kill(replica)
			c.Start(replica)
		},
		"partition of the primary": func(c *cluster.Cluster, primary, _ int) {
			c.Isolate(primary)
			time.Sleep(3 * time.Second)
			c.Heal()
		},
	}
	// An import takes about eight round trips of 20 ms.
	const oneWay, span = 10 * time.Millisecond, 200 * time.Millisecond
	outcomes := map[string]int{}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			steps := lab.Count(10, 80)
			for step := range steps {
				cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
					(&clustertest.ImportRun{Host: 1}).MustLoad(c, clustertest.Generation("old")[clustertest.ImportedKeys-300:clustertest.ImportedKeys+300])
					primary, replica := c.AwaitPrimary(), c.Replicas()[0]
					r := &clustertest.ImportRun{Host: []int{primary, replica}[step%2], Existing: importer.Flush}
					if step%5 == 2 {
						r.Existing = importer.Merge
					}
					delayLinks(c, oneWay)
					stopWriting := keepWriting(c, c.Replicas()[1])
					var importErr error
					var importing sync.WaitGroup
					importing.Go(func() {
						_, importErr = r.Load(c, clustertest.Generation("new")[clustertest.ImportedKeys-600:clustertest.ImportedKeys+600])
					})
					time.Sleep(span * time.Duration(step+1) / time.Duration(steps))
					fault(c, primary, replica)
					importing.Wait()
					acknowledged := stopWriting()
					delayLinks(c, 0)
					time.Sleep(bulkload.LeaseTime + time.Second)

					outcome := wholeGeneration(c)
					outcomes[outcome]++
					if outcome != "new" && (outcome != "old" || importErr == nil) {
						c.T.Fatalf("step %d: the data is %s after the import has returned %v", step, outcome, importErr)
					}
					clustertest.PowerCycle(c)
					if again := wholeGeneration(c); again != outcome {
						c.T.Fatalf("step %d: the data is %s after a power failure, want %s", step, again, outcome)
					}
					lost := missingKeys(c, acknowledged)
					if len(lost) > 0 && outcome == "new" && r.Existing == importer.Flush {
						points, _, _ := clustertest.RecallOn(c, 1).List()
						if len(points) == 0 {
							c.T.Fatalf("step %d: there is no restore point; the import has returned %v", step, importErr)
						}
						clustertest.RestoreOn(c, 1, points[0].Name)
						lost = missingKeys(c, lost)
					}
					if len(lost) > 0 {
						c.T.Errorf("step %d: acknowledged writes are lost: %v", step, lost)
					}
				})
			}
		})
	}
	if outcomes["old"] == 0 || outcomes["new"] == 0 {
		t.Errorf("outcomes = %v, want faults both before and after the switch", outcomes)
	}
}

// wholeGeneration returns "old" or "new" if both databases of TestImportIsAtomicUnderFaults have that data on all
// hosts. Otherwise it describes what it has found.
func wholeGeneration(c *cluster.Cluster) string {
	var found []string
	for _, host := range c.Running() {
		c.AwaitReady(host)
		client := c.Client(host)
		found = append(found, client.Try("SELECT 0", "MGET k2999 k2700 k2400"), client.Try("SELECT 1", "MGET k0 k299 k599"))
	}
	switch found = slices.Compact(found); {
	case len(found) == 1 && found[0] == "[new new new]":
		return "new"
	case len(found) == 1 && strings.HasPrefix(found[0], "[old old ") && !strings.Contains(found[0], "new"):
		return "old"
	}
	return fmt.Sprint(found)
}

// Clients use the old data while an import builds the new data. The switch then reaches everything that depends on a key.
func TestClientsNoticeTheSwitch(t *testing.T) {
	for _, keys := range []int{6000, journal.MaxReportedKeys + 1} {
		for _, existing := range []importer.Policy{importer.Flush, importer.Merge} {
			clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
				c.Client(1).Run("SET k0 old")
				var checks []func()
				watchAndBlock := func(host int) {
					watcher, tracker, worker := c.Client(host), c.Client(host), c.Client(host)
					watcher.Run("WATCH k0")
					tracker.Run("HELLO 3", "CLIENT TRACKING ON")
					tracker.Expect("old", "GET", "k0")
					worker.Send("BLPOP", "queue", "0")
					checks = append(checks, func() {
						if got := tracker.Receive(); !strings.Contains(got, "invalidate") {
							t.Errorf("a tracking client of h%d got %s, want an invalidation", host, got)
						}
						c.Client(host).Expect("new", "GET", "k0")
						watcher.Try("MULTI", "SET watched 1", "EXEC")
						watcher.Expect("#0", "EXISTS", "watched")
						if got := worker.Receive(); got != "[queue job]" {
							t.Errorf("BLPOP on h%d = %s, want [queue job]", host, got)
						}
					})
				}
				for host := range c.Nodes {
					watchAndBlock(host)
				}
				delayLinks(c, 110*time.Millisecond)
				r := &clustertest.ImportRun{Existing: existing}
				r.Midway = func() {
					began := time.Now()
					if got := c.Client(2).Words("GET k0"); got != "old" || time.Since(began) > 0 {
						t.Errorf("GET during the import = %s after %v, want old at once", got, time.Since(began))
					}
				}
				queue := rdb.Entry{Key: "queue", Value: rdb.Value{Kind: rdb.List, Members: slices.Repeat([]rdb.Member{{Name: "job"}}, 3)}}
				r.MustLoad(c, append(stringsFile(keys, "new"), queue))
				for _, check := range checks {
					check()
				}
			})
		}
	}
}

// A merge keeps the keys that the file lacks, and those that clients write during the build, whichever of the two
// tables is larger. A restart arrives at the same result.
func TestMergeKeepsWritesDuringTheBuild(t *testing.T) {
	for _, keys := range []int{20_000, 2 * journal.MaxReportedKeys} {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			client := c.Client(c.AwaitPrimary())
			client.Run("SET k0 old", "SET k1 old", "HSET other f v")
			delayLinks(c, 110*time.Millisecond)
			r := &clustertest.ImportRun{Existing: importer.Merge, Scope: &restore.Scope{Prefix: []byte("k")}}
			r.Midway = func() { client.Try("MULTI", "SET k1 written", "SET k-new written", "SET k2 expired PX 1", "EXEC") }
			result, err := r.Load(c, stringsFile(keys, "new"))
			if err != nil || result.Keys != keys-2 || !strings.Contains(fmt.Sprint(result.Notes), "clients have written or deleted keys of the same names meanwhile: 2 keys") {
				t.Errorf("restore = %+v, %v; want %d keys, and a note about two more", result, err, keys-2)
			}
			for range 2 {
				for host := range c.Nodes {
					clustertest.Dialogue(c.Client(host), "MGET k0 k1 k2 k-new -> [new written nil written]", "HGET other f -> v", fmt.Sprint("DBSIZE -> #", keys+1))
				}
				clustertest.PowerCycle(c)
			}
		})
	}
}

// A merge does not bring back the keys that clients remove during its build, on any host or after a restart.
func TestMergeKeepsRemovalsDuringTheBuild(t *testing.T) {
	const keys = 20_000
	for _, scope := range []*restore.Scope{nil, {Prefix: []byte("k")}, {Missing: true}} {
		for _, flushes := range []bool{false, true} {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				client := c.Client(c.AwaitPrimary())
				client.Run("SET k0 old", "RPUSH k1 old", "SET k19999 old")
				delayLinks(c, 110*time.Millisecond)
				commands, want := []string{"MULTI", "DEL k0 k19999", "LPOP k1", "SET k2 written", "DEL k2", "EXEC"}, keys-4
				if flushes {
					commands, want = []string{"FLUSHDB"}, 0
				}
				r := &clustertest.ImportRun{Existing: importer.Merge, Scope: scope, Midway: func() { client.Try(commands...) }}
				if result, err := r.Load(c, stringsFile(keys, "new")); err != nil || result.Keys != want {
					t.Errorf("load with %+v and %q = %+v, %v; want %d keys", scope, commands, result, err, want)
				}
				for range 2 {
					for host := range c.Nodes {
						clustertest.Dialogue(c.Client(host), "EXISTS k0 k1 k2 k19999 -> #0", fmt.Sprint("DBSIZE -> #", want))
					}
					clustertest.PowerCycle(c)
				}
			})
		}
	}
}

// An import that ends before its switch changes nothing, and its keys are freed.
func TestImportThatStopsBeforeTheSwitchChangesNothing(t *testing.T) {
	for name, fault := range map[string]func(*cluster.Cluster, *clustertest.ImportRun){
		"Ctrl-C":            func(_ *cluster.Cluster, r *clustertest.ImportRun) { r.Interrupt() },
		"crash of its host": func(c *cluster.Cluster, _ *clustertest.ImportRun) { c.Kill(2); c.Start(2) },
		"memory runs short": func(c *cluster.Cluster, _ *clustertest.ImportRun) { c.Nodes[2].SetMaxMemory(8 << 20) },
	} {
		t.Run(name, func(t *testing.T) {
			withOldData(t, "", func(c *cluster.Cluster) {
				r := &clustertest.ImportRun{Existing: importer.Flush}
				r.Midway = func() { fault(c, r) }
				// lateral restore chooses its advice by Result.Aside.
				if result, err := r.Load(c, clustertest.Generation(strings.Repeat("v", 1000))); err == nil || !result.Aside {
					t.Errorf("import = %+v, %v; want an error of a load that builds its keys aside", result, err)
				}
				expectGeneration(c, "old")
				time.Sleep(2 * db.StageTimeout)
				if stage := clustertest.RegionOn(c, 1, "A").Database().Dataset().Stage(); stage != 0 {
					t.Errorf("h1 still has the stage %d", stage)
				}
			})
		})
	}
}

func TestImportStatesItsPauseBeforeItAsks(t *testing.T) {
	withOldData(t, "", func(c *cluster.Cluster) {
		var question string
		declined := errors.New("declined")
		r := &clustertest.ImportRun{Existing: importer.Flush, Confirm: func(_ bool, effects ...string) error {
			question = strings.Join(effects, " ")
			expectGeneration(c, "old")
			return declined
		}}
		const pause = "Clients wait for about 1s, because the present and the new keys do not fit in memory together."
		for _, fits := range []bool{true, false} {
			if _, err := r.Load(c, clustertest.Generation("new")); err != declined || strings.Contains(question, pause) == fits {
				t.Errorf("import = %v with the question %q; want it declined, and a pause only if the memory is short", err, question)
			}
			expectGeneration(c, "old")
			crowd(c)
		}
	})
}

// An import sends no faster than the replica acknowledges. On a slow link, clients' writes stay quick and
// the replica stays in sync. The import still uses most of the bandwidth of any link.
func TestImportPacesItselfByTheLink(t *testing.T) {
	const total = 4 << 20
	for _, link := range []struct{ bytesPerSecond, valueSize, host int }{
		{750_000, 400, 1}, {750_000, 400, 2}, {750_000, 1 << 20, 1}, {12_000_000, 400, 1},
	} {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			hosts := []int{c.AwaitPrimary(), c.Replicas()[0]}
			delayLinks(c, time.Millisecond)
			c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), link.bytesPerSecond)
			c.Net.SetRate(cluster.Addr(2), cluster.Addr(1), link.bytesPerSecond)
			value := make([]byte, link.valueSize)
			rand.NewChaCha8([32]byte{}).Read(value)
			ctx, stop := context.WithCancel(context.Background())
			var slowest time.Duration
			var writing sync.WaitGroup
			client := c.Client(hosts[0])
			writing.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
					began := time.Now()
					client.Try("SET written 1")
					slowest = max(slowest, time.Since(began))
				}
			})
			began := time.Now()
			_, err := (&clustertest.ImportRun{Host: hosts[link.host-1], Existing: importer.Flush}).Load(c, stringsFile(total/link.valueSize, string(value)))
			took := time.Since(began)
			stop()
			writing.Wait()
			if err != nil {
				t.Fatal(err)
			}
			if slowest > 400*time.Millisecond {
				t.Errorf("%+v: the slowest SET took %v, want at most 400ms", link, slowest)
			}
			if limit := time.Second/2 + 3*total*time.Second/time.Duration(2*link.bytesPerSecond); took > limit {
				t.Errorf("%+v: the import took %v, want at most %v", link, took, limit)
			}
			c.Client(hosts[1]).Expect(fmt.Sprint("#", link.valueSize), "STRLEN", "k3")
		})
	}
}

// A merge keeps what clients write and delete before its load begins, here at the prompt. That holds for imports and
// restores, on the primary and on a replica, and for a load in place.
func TestMergeKeepsChangesSinceItsStart(t *testing.T) {
	for _, scope := range []*restore.Scope{nil, {}, {Prefix: []byte("k")}} {
		for _, settings := range []string{"", withCacheRegion} {
			for host := 1; host <= 2; host++ {
				withOldData(t, settings, func(c *cluster.Cluster) {
					delayLinks(c, 0)
					c.Client(1).Run("DEL k3")
					r := &clustertest.ImportRun{Host: host, Existing: importer.Merge, Scope: scope, Confirm: func(bool, ...string) error {
						c.Client(3-host).Run("DEL k1", "SET k2 mine")
						return nil
					}}
					result, err := r.Load(c, clustertest.Generation("new"))
					if err != nil || result.Skipped != 2 || result.Aside != (settings == "") {
						t.Errorf("load on h%d with %+v and %q = %+v, %v; want 2 skipped keys", host, scope, settings, result, err)
					}
					for host := range c.Nodes {
						clustertest.Dialogue(c.Client(host), "EXISTS k1 -> #0", "MGET k0 k2 k3 -> [new mine new]")
					}
				})
			}
		}
	}
}
