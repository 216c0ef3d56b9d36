// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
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
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/bulkload"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/restore"
)

const importedKeys = 3000 // in each of two databases

func generation(value string) (entries []rdb.Entry) {
	for i := range 2 * importedKeys {
		entries = append(entries, rdb.Entry{Database: i / importedKeys, Key: fmt.Sprint("k", i%importedKeys), Value: rdb.Value{Text: value}})
	}
	return entries
}

// An importRun simulates one run of lateral import. The host defaults to 2.
type importRun struct {
	restores string
	host     int
	existing importer.Policy
	evict    bool
	scope    *restore.Scope
	force    bool
	waiting  func() // called while another import runs
	midway   func() // called once, when some keys are stored and others are not
	confirm  func(irreversible bool, effects ...string) error

	conn      net.Conn
	interrupt func()
}

func (r *importRun) load(c *cluster.Cluster, entries []rdb.Entry) (importer.Result, error) {
	f, err := os.CreateTemp(c.Dir(), "")
	if err != nil {
		c.T.Fatal(err)
	}
	defer f.Close()
	w := rdb.NewWriter(f, rdb.Redis74, 0)
	for i := range entries {
		w.Write(&entries[i])
	}
	w.Close()
	return r.loadFile(c, f)
}

func (r *importRun) loadFile(c *cluster.Cluster, f *os.File) (_ importer.Result, err error) {
	if r.host == 0 {
		r.host = 2
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.interrupt = cancel
	r.conn, err = c.Dial(ctx, r.host, cluster.TrustedPort)
	if err != nil {
		c.T.Fatal(err)
	}
	progress := func(p importer.Progress) {
		if r.waiting != nil && p.Phase == importer.Waiting {
			r.waiting()
		}
		if r.midway != nil && p.Phase == importer.Loading && p.Done > p.Total/3 && p.Done < p.Total {
			r.midway()
			r.midway = nil
		}
	}
	result, err := importer.File(ctx, importer.Config{Target: r.conn, Existing: r.existing, Evict: r.evict, Scope: r.scope, Restores: r.restores, Confirm: r.confirm, Progress: progress, Note: func(string) {}}, f)
	if r.midway != nil {
		c.T.Fatalf("the import ended without calling midway: %v", err)
	}
	return result, err
}

func (r *importRun) mustLoad(c *cluster.Cluster, entries []rdb.Entry) {
	c.T.Helper()
	if _, err := r.load(c, entries); err != nil {
		c.T.Fatal(err)
	}
}

// withOldData runs a test on two persistent hosts whose databases 0 and 1 hold keys with the value "old". The link
// between the hosts is slow, so that the test can act in the middle of an import.
func withOldData(t *testing.T, settings string, test func(c *cluster.Cluster)) {
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
		(&importRun{host: 1}).mustLoad(c, generation("old"))
		c.Delay(1, 2, 110*time.Millisecond)
		c.Delay(2, 1, 110*time.Millisecond)
		test(c)
	}, func(c *cluster.Options) {
		c.Hosts, c.Together, c.Map = 2, true, cluster.Same("0=A,1=B")
		c.File = cluster.Same(orderedFile + "jcs.default.cacheattributes.Persist=true\n" + settings)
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
	reply := client.Try(fmt.Sprint("SELECT ", database), "MULTI", "DBSIZE", fmt.Sprint("MGET k0 k", importedKeys-1), "EXEC")
	for _, value := range []string{"old", "new"} {
		if reply == fmt.Sprintf("[#%d [%s %s]]", importedKeys, value, value) {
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
					(&importRun{existing: existing}).mustLoad(c, generation("new"))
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
				taken <- fmt.Sprint(item, store.Len() >= importedKeys)
			}()
			time.Sleep(time.Second)
			queue := rdb.Entry{Database: 1, Key: "queue", Value: rdb.Value{Kind: rdb.List, Members: []rdb.Member{{Name: "job"}}}}
			(&importRun{existing: importer.Flush}).mustLoad(c, append([]rdb.Entry{queue}, generation("new")...))
			if got := <-taken; got != "[queue job]true" {
				c.T.Errorf("%s: BLPOP reply and import completeness = %s, want [queue job]true", mode, got)
			}
		})
	}
}

func TestImportInPlaceOutlastsItsCommand(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*cluster.Cluster, *importRun){
		"Ctrl-C":           func(_ *cluster.Cluster, r *importRun) { r.interrupt() },
		"kill -9":          func(_ *cluster.Cluster, r *importRun) { r.conn.Close() },
		"stop of its host": func(c *cluster.Cluster, _ *importRun) { c.Stop(2) },
		"loss of the other": func(c *cluster.Cluster, _ *importRun) {
			wasPrimary := c.AwaitPrimary() == 1
			crash(c, 1)
			time.Sleep(5 * time.Second)
			if wasPrimary {
				takeOver(c, 2)
			}
		},
		"restart of the other": func(c *cluster.Cluster, _ *importRun) { c.Kill(1); c.Start(1) },
		"cut": func(c *cluster.Cluster, _ *importRun) {
			c.Isolate(1)
			time.Sleep(bulkload.LeaseTime / 3)
			c.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOldData(t, "", func(c *cluster.Cluster) {
				crowd(c)
				defer observe(c, 1, 2)()
				r := &importRun{existing: importer.Flush}
				r.midway = func() { fault(c, r) }
				r.load(c, generation("new"))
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
		if keys := regionOn(c, host, "A").Len(); keys > 1 && keys < importedKeys { // one key is the import's own marker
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
				r := &importRun{existing: importer.Flush}
				r.midway = func() {
					awaitPartOfImport(c, 1)
					c.Kill(2)
				}
				if result, err := r.load(c, generation("new")); err == nil || !result.Changed {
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
					(&importRun{host: 1, existing: importer.Merge}).mustLoad(c, generation("new"))
					expectGeneration(c, "new")
				case "go back":
					saved, err := os.Open(filepath.Join(c.Dir(), "h2", "import", restore.PreviousFile))
					if err != nil {
						c.T.Fatal(err)
					}
					defer saved.Close()
					r.loadFile(c, saved)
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
	large := generation(strings.Repeat("v", 1000))
	for want, settings := range map[string]string{
		"the maxmemory of h1 leaves":     "",
		"MaxObjects=3000, and would get": "jcs.region.B.cacheattributes.MaxObjects=3000\n",
		"region A has MaxBytes":          "jcs.region.A.cacheattributes.MaxBytes=1M\n",
	} {
		withOldData(t, settings, func(c *cluster.Cluster) {
			c.Nodes[1].SetMaxMemory(8 << 20)
			for _, existing := range []importer.Policy{importer.Flush, importer.Merge} {
				result, err := (&importRun{existing: existing, evict: true}).load(c, append(large, rdb.Entry{Database: 1, Key: "more"}))
				if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "undone") || result.Changed {
					c.T.Errorf("import = %+v, %v; want no change and the error %s", result, err, want)
				}
				expectGeneration(c, "old")
			}
			(&importRun{existing: importer.Merge}).mustLoad(c, generation("new"))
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
		_, err := (&importRun{existing: importer.Flush}).load(c, []rdb.Entry{list})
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
			r := &importRun{existing: existing, midway: func() { c.Nodes[2].SetMaxMemory(8 << 20) }}
			result, err := r.load(c, generation(strings.Repeat("v", 1000)))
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
				shard := generation("new")[(host-1)*importedKeys:][:importedKeys]
				if _, err := (&importRun{host: host, existing: importer.Merge}).load(c, shard); err != nil {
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
		inOrderedCluster(t, 2, func(c *cluster.Cluster) {
			random := rand.New(rand.NewPCG(1, uint64(kind)))
			entries := generation("v")[:importedKeys]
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
			r, small := &importRun{existing: importer.Flush}, c.Nodes[1].Node
			makeCache(c)
			small.SetMaxMemory(1 << 30)
			r.mustLoad(c, entries)
			m := small.Memory()
			full := m.Data * m.Limit / m.DataLimit
			small.SetMaxMemory(full * 5 / 4)
			r.mustLoad(c, entries)
			small.SetMaxMemory(full * 99 / 100)
			if _, err := r.load(c, entries); !strings.HasPrefix(fmt.Sprint(err), "the data needs") {
				c.T.Errorf("kind %d: import error = %v, want a refusal for lack of memory", kind, err)
			}
			r.evict = true
			r.mustLoad(c, entries)
			if got := c.Client(1).Try(`EVAL "return #redis.call('KEYS', '*[02468]')" 0`); got != fmt.Sprint("#", importedKeys/2) {
				c.T.Errorf("kind %d: %s keys without a TTL, want %d", kind, got, importedKeys/2)
			}
		})
	}
}

func TestOnlyTheLocalSocketTakesFiles(t *testing.T) {
	inOrderedCluster(t, 1, func(c *cluster.Cluster) {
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
			r := &importRun{existing: importer.Flush}
			r.waiting = func() {
				r.interrupt()
				if killed {
					r.conn.Close()
				}
			}
			if result, err := r.load(c, generation("new")); err == nil || result.Changed {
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
	inOrderedCluster(t, 3, func(c *cluster.Cluster) {
		replicas := c.Replicas()
		c.Isolate(replicas[1])
		(&importRun{host: replicas[0]}).mustLoad(c, generation("new"))
		c.Heal()
		c.AwaitReady(replicas[1])
		expectGeneration(c, "new")
	})
}

func TestChangedGrowsWithEachWrite(t *testing.T) {
	inOrderedCluster(t, 2, func(c *cluster.Cluster) {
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
		(&importRun{host: primary}).mustLoad(c, generation("old"))
		crowd(c)
		delayLinks(c, 110*time.Millisecond)
		r := &importRun{host: primary, existing: importer.Flush, midway: func() { c.Kill(replica) }}
		r.mustLoad(c, generation("new"))
		delayLinks(c, 0)
		c.Start(replica)
		c.AwaitReady(replica)
		expectGeneration(c, "new")
		expectNoLine(c, "cannot hold the data")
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
