// SPDX-License-Identifier: Apache-2.0

//go:build ci

package imports

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/engine"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/bulkload"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/restore"
)

// withOldData runs a test on two persistent hosts whose databases 0 and 1 hold keys with the value "old". The link
// between the hosts is slow, so that the test can act in the middle of an import.
func withOldData(t *testing.T, settings string, test func(c *cluster.Cluster)) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		(&clustertest.ImportRun{Host: 1}).MustLoad(c, clustertest.Generation("old"))
		c.Delay(1, 2, 110*time.Millisecond)
		c.Delay(2, 1, 110*time.Millisecond)
		test(c)
	}, func(c *cluster.Options) {
		c.Hosts, c.Together, c.Map = 2, true, cluster.Same("0=A,1=B")
		c.File = cluster.Same(clustertest.OrderedFile + "jcs.default.cacheattributes.Persist=true\n" + settings)
	})
}

// crowd lowers the memory limit of host 1, so that two copies of the present data do not fit. An import then
// loads in place.
func crowd(c *cluster.Cluster) {
	n := c.Nodes[1]
	n.SetMaxMemory(1 << 30)
	m := n.Memory()
	n.SetMaxMemory(m.Data * 11 / 8 * m.Limit / m.DataLimit)
}

// withCacheRegion makes database 1 a cache region, so that an import loads in place.
const withCacheRegion = "jcs.region.B.cacheattributes.Mode=replicate\n"

// seenIn returns "old" or "new" if a database has the full number of keys, and its first and last keys have that
// value. Otherwise it returns "-LOADING" or the unexpected reply.
func seenIn(client *respconn.Conn, database int) string {
	reply := client.Try(fmt.Sprint("SELECT ", database), "MULTI", "DBSIZE", fmt.Sprint("MGET k0 k", clustertest.ImportedKeys-1), "EXEC")
	for _, value := range []string{"old", "new"} {
		if reply == fmt.Sprintf("[#%d [%s %s]]", clustertest.ImportedKeys, value, value) {
			return value
		}
	}
	if strings.HasPrefix(reply, "-LOADING") {
		return "-LOADING"
	}
	return reply
}

func expectGeneration(c *cluster.Cluster, want string) {
	c.T.Helper()
	for host := range c.Nodes {
		for database := range 2 {
			if got := seenIn(c.Client(host), database); got != want {
				c.T.Errorf("h%d has %.80q in database %d, want %s", host, got, database, want)
			}
		}
	}
}

// observe reads through RESP and the Go API until stop is called. It fails the test on a partial import, or on old
// data after new data.
func observe(c *cluster.Cluster, hosts ...int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	repeat := func(host int, read func() string) {
		running.Go(func() {
			for sawNew := false; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				switch got := read(); {
				case got == "new":
					sawNew = true
				case got == "", got == "-LOADING", got == "old" && !sawNew:
				default:
					c.T.Errorf("a client of h%d saw partial or stale data: %.80q", host, got)
					return
				}
			}
		})
	}
	for _, host := range hosts {
		for database := range 2 {
			client := c.Client(host)
			repeat(host, func() string { return seenIn(client, database) })
		}
		n := c.Nodes[host]
		repeat(host, func() string {
			reply, err := n.Do(ctx, cache.Command{Op: cache.Get, Region: "B", Key: "k1"})
			if err == nil && !reply.Found {
				return "a miss"
			}
			return reply.Element.Value.Bytes
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func TestImportShowsOldOrNewData(t *testing.T) {
	for _, mode := range []string{"ordered", "replicate", "exact\njcs.region.B.cacheattributes.Founders=2"} {
		for name, existing := range map[string]importer.Policy{"flush": importer.Flush, "merge": importer.Merge} {
			t.Run(strings.Fields(mode)[0]+" "+name, func(t *testing.T) {
				withOldData(t, "jcs.region.B.cacheattributes.Mode="+mode+"\n", func(c *cluster.Cluster) {
					defer observe(c, 1, 2)()
					(&clustertest.ImportRun{Existing: existing}).MustLoad(c, clustertest.Generation("new"))
					expectGeneration(c, "new")
				})
			})
		}
	}
}

func TestBlockedPopWaitsForTheWholeImport(t *testing.T) {
	for _, mode := range []string{"ordered", "exact\njcs.region.B.cacheattributes.Founders=2"} {
		withOldData(t, "jcs.region.B.cacheattributes.Mode="+mode+"\n", func(c *cluster.Cluster) {
			worker, taken := c.Client(1), make(chan string)
			go func() {
				item := worker.Try("SELECT 1", "BLPOP queue 0")
				store, _ := c.Nodes[1].Store("B")
				taken <- fmt.Sprint(item, store.Len() >= clustertest.ImportedKeys)
			}()
			time.Sleep(time.Second)
			queue := rdb.Entry{Database: 1, Key: "queue", Value: rdb.Value{Kind: rdb.List, Members: []rdb.Member{{Name: "job"}}}}
			(&clustertest.ImportRun{Existing: importer.Flush}).MustLoad(c, append([]rdb.Entry{queue}, clustertest.Generation("new")...))
			if got := <-taken; got != "[queue job]true" {
				c.T.Errorf("%s: BLPOP reply and import completeness = %s, want [queue job]true", mode, got)
			}
		})
	}
}

func TestImportInPlaceOutlastsItsCommand(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*cluster.Cluster, *clustertest.ImportRun){
		"Ctrl-C":           func(_ *cluster.Cluster, r *clustertest.ImportRun) { r.Interrupt() },
		"kill -9":          func(_ *cluster.Cluster, r *clustertest.ImportRun) { r.Conn.Close() },
		"stop of its host": func(c *cluster.Cluster, _ *clustertest.ImportRun) { c.Stop(2) },
		"loss of the other": func(c *cluster.Cluster, _ *clustertest.ImportRun) {
			wasPrimary := c.AwaitPrimary() == 1
			clustertest.Crash(c, 1)
			time.Sleep(5 * time.Second)
			if wasPrimary {
				clustertest.TakeOver(c, 2)
			}
		},
		"restart of the other": func(c *cluster.Cluster, _ *clustertest.ImportRun) { c.Kill(1); c.Start(1) },
		"cut": func(c *cluster.Cluster, _ *clustertest.ImportRun) {
			c.Isolate(1)
			time.Sleep(bulkload.LeaseTime / 3)
			c.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOldData(t, "", func(c *cluster.Cluster) {
				crowd(c)
				defer observe(c, 1, 2)()
				r := &clustertest.ImportRun{Existing: importer.Flush}
				r.Midway = func() { fault(c, r) }
				r.Load(c, clustertest.Generation("new"))
				// The load takes two round trips for each small piece, and their number varies.
				time.Sleep(3 * bulkload.LeaseTime)
				for waits := 0; waits < 10 && seenIn(c.Client(c.Running()[0]), 0) == "-LOADING"; waits++ {
					time.Sleep(bulkload.LeaseTime)
				}
				time.Sleep(time.Second) // the hosts resume one after the other
				expectGeneration(c, "new")
			})
		})
	}
}

// awaitPartOfImport waits until a host holds some, but not all, of the imported keys. The importer's progress
// callback is not enough, because it does not wait for replication.
func awaitPartOfImport(c *cluster.Cluster, host int) {
	for range 1000 {
		if keys := clustertest.RegionOn(c, host, "A").Len(); keys > 1 && keys < clustertest.ImportedKeys { // one key is the import's own marker
			return
		}
		time.Sleep(time.Millisecond)
	}
	c.T.Errorf("h%d has no part of the import", host)
}

func TestCrashDuringAnImportInPlace(t *testing.T) {
	for _, remedy := range []string{"repeat", "go back", "abandon"} {
		t.Run(remedy, func(t *testing.T) {
			withOldData(t, "", func(c *cluster.Cluster) {
				crowd(c)
				r := &clustertest.ImportRun{Existing: importer.Flush}
				r.Midway = func() {
					awaitPartOfImport(c, 1)
					c.Kill(2)
				}
				if result, err := r.Load(c, clustertest.Generation("new")); err == nil || !result.Changed {
					c.T.Fatalf("import = %+v, %v; want an error and Changed", result, err)
				}
				time.Sleep(2 * bulkload.LeaseTime)
				expectGeneration(c, "-LOADING")
				c.Kill(1)
				c.Start(1)
				c.Start(2)
				c.AwaitPrimary()
				expectGeneration(c, "-LOADING")
				if why := c.Nodes[1].Status().Regions[0].Unwritable; !strings.Contains(why, "an interrupted import") {
					c.T.Errorf("Unwritable = %q, want an interrupted import", why)
				}
				isAdvice := func(p health.Problem) bool {
					return strings.Contains(p.Text, "refuses reads and writes") && strings.Contains(p.Remedy, "before-restore")
				}
				if problems := health.Of(c.Nodes[1].Status()).Problems(); !slices.ContainsFunc(problems, isAdvice) {
					c.T.Errorf("problems = %+v, want one that mentions reads and before-restore", problems)
				}
				switch remedy {
				case "repeat":
					(&clustertest.ImportRun{Host: 1, Existing: importer.Merge}).MustLoad(c, clustertest.Generation("new"))
					expectGeneration(c, "new")
				case "go back":
					saved, err := os.Open(filepath.Join(c.Dir(), "h2", "import", restore.PreviousFile))
					if err != nil {
						c.T.Fatal(err)
					}
					defer saved.Close()
					r.LoadFile(c, saved)
					expectGeneration(c, "old")
				default:
					if got := c.Client(1).Try("LATERAL.IMPORT ABANDON", "GET k0"); got != "new" {
						c.T.Errorf("GET after ABANDON = %s, want new", got)
					}
				}
			})
		})
	}
}

func TestImportThatDoesNotFitChangesNothing(t *testing.T) {
	large := clustertest.Generation(strings.Repeat("v", 1000))
	for want, settings := range map[string]string{
		"the maxmemory of h1 leaves":     "",
		"MaxObjects=3000, and would get": "jcs.region.B.cacheattributes.MaxObjects=3000\n",
		"region A has MaxBytes":          "jcs.region.A.cacheattributes.MaxBytes=1M\n",
	} {
		withOldData(t, settings, func(c *cluster.Cluster) {
			c.Nodes[1].SetMaxMemory(8 << 20)
			for _, existing := range []importer.Policy{importer.Flush, importer.Merge} {
				result, err := (&clustertest.ImportRun{Existing: existing, Evict: true}).Load(c, append(large, rdb.Entry{Database: 1, Key: "more"}))
				if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "undone") || result.Changed {
					c.T.Errorf("import = %+v, %v; want no change and the error %s", result, err, want)
				}
				expectGeneration(c, "old")
			}
			(&clustertest.ImportRun{Existing: importer.Merge}).MustLoad(c, clustertest.Generation("new"))
			expectGeneration(c, "new")
		})
	}
}

// An import refuses a list that is too large for a replicated region, even though the RDB reader counts fewer
// bytes per item and accepts it.
func TestImportRefusesAListOverTheLimit(t *testing.T) {
	lab.Long(t)
	withOldData(t, "jcs.region.B.cacheattributes.Mode=replicate\n", func(c *cluster.Cluster) {
		list := rdb.Entry{Database: 1, Key: "list", Value: rdb.Value{Kind: rdb.List, Members: make([]rdb.Member, 1_800_000)}}
		_, err := (&clustertest.ImportRun{Existing: importer.Flush}).Load(c, []rdb.Entry{list})
		if want := `key "list" of database 1: `; !strings.HasPrefix(fmt.Sprint(err), want) {
			c.T.Errorf("import error = %v, want prefix %q", err, want)
		}
		expectGeneration(c, "old")
	})
}

func TestImportThatFailsMidwayIsUndone(t *testing.T) {
	for _, existing := range []importer.Policy{importer.Flush, importer.Merge} {
		withOldData(t, withCacheRegion, func(c *cluster.Cluster) {
			defer observe(c, 1, 2)()
			r := &clustertest.ImportRun{Existing: existing, Midway: func() { c.Nodes[2].SetMaxMemory(8 << 20) }}
			result, err := r.Load(c, clustertest.Generation(strings.Repeat("v", 1000)))
			if !strings.Contains(fmt.Sprint(err), "undone") || result.Changed {
				c.T.Errorf("import = %+v, %v; want it to be undone", result, err)
			}
			expectGeneration(c, "old")
		})
	}
}

//ci:race
func TestImportsTakeTurnsDuringWrites(t *testing.T) {
	withOldData(t, "", func(c *cluster.Cluster) {
		var running sync.WaitGroup
		for host := 1; host <= 2; host++ {
			client := c.Client(host)
			running.Go(func() {
				for n := 0; n < 40; time.Sleep(50 * time.Millisecond) {
					if !strings.HasPrefix(client.Try("INCR n"), "-LOADING") {
						n++
					}
				}
			})
			running.Go(func() {
				shard := clustertest.Generation("new")[(host-1)*clustertest.ImportedKeys:][:clustertest.ImportedKeys]
				if _, err := (&clustertest.ImportRun{Host: host, Existing: importer.Merge}).Load(c, shard); err != nil {
					c.T.Error(err)
				}
			})
		}
		running.Wait()
		if got := c.Client(1).Try("GETDEL n"); got != "80" {
			c.T.Errorf("counter = %s, want 80", got)
		}
		expectGeneration(c, "new")
	})
}

// The size check of an import refuses data that is 1% over the memory limit, and accepts data that is 20% under
// it.
func TestImportMeasuresAsTheRegionDoes(t *testing.T) {
	t.Parallel()
	kinds := []rdb.Kind{rdb.String, rdb.Hash, rdb.List, rdb.Set, rdb.SortedSet}
	for _, kind := range kinds[:lab.Count(2, len(kinds))] {
		clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
			random := rand.New(rand.NewPCG(1, uint64(kind)))
			entries := clustertest.Generation("v")[:clustertest.ImportedKeys]
			for i := range entries {
				e := &entries[i]
				e.Kind, e.Text = kind, strings.Repeat("v", random.IntN(300))
				for n := range 1 + random.IntN(6) {
					e.Members = append(e.Members, rdb.Member{Name: fmt.Sprint("member", n), Value: e.Text[:len(e.Text)/8]})
				}
				if i%2 == 1 {
					e.Expires = time.Now().Add(time.Hour).UnixMilli() + 1000*int64(i)
				}
			}
			r, small := &clustertest.ImportRun{Existing: importer.Flush}, c.Nodes[1].Node
			clustertest.MakeCache(c)
			small.SetMaxMemory(1 << 30)
			r.MustLoad(c, entries)
			m := small.Memory()
			full := m.Data * m.Limit / m.DataLimit
			small.SetMaxMemory(full * 5 / 4)
			r.MustLoad(c, entries)
			small.SetMaxMemory(full * 99 / 100)
			if _, err := r.Load(c, entries); !strings.HasPrefix(fmt.Sprint(err), "the data needs") {
				c.T.Errorf("kind %d: import error = %v, want a refusal for lack of memory", kind, err)
			}
			r.Evict = true
			r.MustLoad(c, entries)
			if got := c.Client(1).Try(`EVAL "return #redis.call('KEYS', '*[02468]')" 0`); got != fmt.Sprint("#", clustertest.ImportedKeys/2) {
				c.T.Errorf("kind %d: %s keys without a TTL, want %d", kind, got, clustertest.ImportedKeys/2)
			}
		})
	}
}

func TestOnlyTheLocalSocketTakesFiles(t *testing.T) {
	clustertest.InOrderedCluster(t, 1, func(c *cluster.Cluster) {
		if got := c.Client(1).Try("LATERAL.IMPORT PART x"); !strings.Contains(got, "only lateral import") {
			c.T.Errorf("LATERAL.IMPORT PART from an ordinary client = %s, want a refusal", got)
		}
	})
}

func TestImportThatIsInterruptedEarlyChangesNothing(t *testing.T) {
	for _, killed := range []bool{false, true} {
		withOldData(t, "", func(c *cluster.Cluster) {
			other, err := node.OfNode(c.Nodes[1].Node).Bulk().Holds().Acquire(context.Background(), []string{"A"}, true)
			if err != nil {
				c.T.Fatal(err)
			}
			r := &clustertest.ImportRun{Existing: importer.Flush}
			r.Waiting = func() {
				r.Interrupt()
				if killed {
					r.Conn.Close()
				}
			}
			if result, err := r.Load(c, clustertest.Generation("new")); err == nil || result.Changed {
				c.T.Errorf("import = %+v, %v; want an error and no change", result, err)
			}
			other.Release()
			time.Sleep(bulkload.LeaseTime)
			expectGeneration(c, "old")
		})
	}
}

func TestImporterOutwaitsAnotherImport(t *testing.T) {
	withOldData(t, "", func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Try("LATERAL.IMPORT ABANDON")
		other, err := node.OfNode(c.Nodes[1].Node).Bulk().Holds().Acquire(context.Background(), []string{"A"}, true)
		if err != nil {
			c.T.Fatal(err)
		}
		var releasing sync.WaitGroup
		defer releasing.Wait()
		releasing.Go(func() {
			time.Sleep(3 * engine.LoadTimeout)
			other.Release()
		})
		if held, free := seenIn(c.Client(2), 0), seenIn(c.Client(2), 1); held != "-LOADING" || free != "old" {
			c.T.Errorf("another client sees %s and %s, want -LOADING and old", held, free)
		}
		if got := client.Try("INCR n"); got != "#1" {
			c.T.Errorf("INCR by the importer = %s, want #1", got)
		}
	})
}

func TestImportContinuesWithoutAFailedHost(t *testing.T) {
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		replicas := c.Replicas()
		c.Isolate(replicas[1])
		(&clustertest.ImportRun{Host: replicas[0]}).MustLoad(c, clustertest.Generation("new"))
		c.Heal()
		c.AwaitReady(replicas[1])
		expectGeneration(c, "new")
	})
}

func TestChangedGrowsWithEachWrite(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client, last := c.Client(2), ""
		for _, write := range []string{"SET k 1", "INCR k", "EXPIRE k 100", "PERSIST k", "DEL k; HSET k a 1", "EXPIRE k 100", "PERSIST k",
			"HEXPIRE k 100 FIELDS 1 a", "HPERSIST k FIELDS 1 a", "EXPIRE k 100", "HSET k b 1", "PERSIST k"} {
			got := client.Try(append(strings.Split(write, "; "), "LATERAL.CHANGED k")...)
			if again := c.Client(1).Try("LATERAL.CHANGED k"); got <= last || again != got {
				c.T.Errorf("%s: LATERAL.CHANGED on the two hosts = %s and %s, want equal values above %s", write, got, again, last)
			}
			last = got
		}
	})
}

// A replica that misses some pieces of a load in place gets a full sync, and does not report that it cannot hold the data.
func TestReplicaThatMissedAnImportInPlaceIsNotRefused(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		(&clustertest.ImportRun{Host: primary}).MustLoad(c, clustertest.Generation("old"))
		crowd(c)
		delayLinks(c, 110*time.Millisecond)
		r := &clustertest.ImportRun{Host: primary, Existing: importer.Flush, Midway: func() { c.Kill(replica) }}
		r.MustLoad(c, clustertest.Generation("new"))
		delayLinks(c, 0)
		c.Start(replica)
		c.AwaitReady(replica)
		expectGeneration(c, "new")
		clustertest.ExpectNoLine(c, "cannot hold the data")
		if log := c.Nodes[replica].Log(); !strings.Contains(log, "has missed keys of an import") {
			t.Errorf("the replica's log does not show that it lacked the stage:\n%s", log)
		}
	})
}

// A command that is on its way to the primary when an import blocks its database fails with LOADING, as a command that
// waits on its own host does. Only an importer's command waits until the import has ended.
func TestForwardedCommandDoesNotOutwaitAnImport(t *testing.T) {
	withOldData(t, "", func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		client, importing := c.Client(replica), c.Client(replica)
		importing.Try("LATERAL.IMPORT ABANDON")
		// The replica forwards both commands before the request for the hold has crossed the slow link.
		client.Send("SET", "k0", "late")
		importing.Send("INCR", "n")
		hold, err := node.OfNode(c.Nodes[primary].Node).Bulk().Holds().Acquire(context.Background(), []string{"A"}, true)
		if err != nil {
			t.Fatal(err)
		}
		released := make(chan struct{})
		time.AfterFunc(3*engine.LoadTimeout, func() {
			hold.Release()
			close(released)
		})
		if got := client.Receive(); !strings.HasPrefix(got, "-LOADING") {
			t.Errorf("forwarded SET = %s, want -LOADING", got)
		}
		<-released
		if got := importing.Receive(); got != "#1" {
			t.Errorf("INCR by the importer = %s, want #1", got)
		}
		client.Expect("old", "GET", "k0")
	})
}
