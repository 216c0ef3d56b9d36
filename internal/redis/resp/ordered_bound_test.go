// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/testutil/resptest"
)

// withPrefixes makes the keys loc:* local, and rep:* replicated.
func withPrefixes(o *cluster.Options) {
	o.Map = cluster.Same(clustertest.OrderedMap + ",loc:*=Loc,rep:*=Rep")
}

func TestBoundCommandsOfTheConnection(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		two := c.Client(2)
		clustertest.ExpectLast(two, "[nil #1 OK #2 me]", "MULTI", "CLIENT GETNAME", "INCR n", "CLIENT SETNAME me", "INCR n", "CLIENT GETNAME", "EXEC")
		clustertest.ExpectLast(two, "me", "WATCH n", "INCR n", "MULTI", "CLIENT SETNAME other", "INCR n", "EXEC", "CLIENT GETNAME")
		sum := c.Client(1).Do("SCRIPT", "LOAD", "return 7")
		clustertest.ExpectLast(two, "["+sum+" #7]", "MULTI", `SCRIPT LOAD "return 7"`, "EVALSHA "+sum+" 0", "EXEC")

		var hashes [2]string
		for i := range hashes {
			reply := c.Client(i+1).Try("MULTI", "HSET h f v", "HELLO 3", "ECHO cut", "HGETALL h", "EXEC")
			_, hashes[i], _ = strings.Cut(reply, "cut")
		}
		if hashes[0] != hashes[1] || hashes[0] == "" {
			t.Errorf("HGETALL after HELLO 3 on primary and replica = %q, want equal replies", hashes)
		}
		clustertest.ExpectPrimary(c, 1)
	})
}

func TestBoundCommandsSpanRegions(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		one, two := c.Client(1), c.Client(2)
		one.Run("SET loc:a theirs")
		clustertest.Dialogue(two, "MSET a 1 loc:a 2 rep:a 3 -> OK", "MGET a loc:a rep:a -> [1 2 3]", "EXPIRE loc:a 100 -> #1", "RENAME loc:a b -> OK",
			"TTL b -> #100", "RPUSH l x y -> #2", "LMOVE l loc:l LEFT LEFT -> x", "MOVE l 2 -> #1", "MSET loc:1 loc:2 loc:2 end -> OK")
		two.Expect("end", "EVAL", "redis.call('INCR', 'a') return redis.call('GET', redis.call('GET', 'loc:1'))", "0")
		clustertest.Dialogue(one, "MGET a b loc:a rep:a -> [2 2 theirs 3]", "EXISTS l loc:l -> #0")
		clustertest.ExpectLast(two, "nil", "WATCH loc:1", "DEL loc:1", "MULTI", "INCR a", "EXEC")

		two.Send("BLMOVE", "jobs", "loc:jobs", "LEFT", "LEFT", "0")
		time.Sleep(time.Second)
		one.Run("RPUSH jobs j")
		clustertest.ExpectReplies(two, "j")
		clustertest.Dialogue(two, "BLPOP jobs loc:jobs 1 -> [loc:jobs j]", "BLPOP jobs loc:jobs 1 -> nil", "FLUSHALL -> OK", "DBSIZE -> #0")
		clustertest.Settle()
		clustertest.Dialogue(one, "KEYS * -> [loc:a]")
		clustertest.ExpectPrimary(c, 1)
	}, withPrefixes)
}

func TestBoundRequestIsWholeOrNothing(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		two := c.Client(2)
		for _, script := range []string{
			"redis.call('SET', 'loc:' .. string.rep('k', 70000), 1)",
			"local k = 1 while redis.call('EXISTS', 'loc:' .. k) == 1 do k = k + 1 end",
		} {
			two.Do("EVAL", "for k = 1, 150 do redis.call('SET', 'loc:' .. k, 1) end", "1", "loc:1")
			reply := two.Do("EVAL", "redis.call('MSET', 'n', 1, 'loc:n', 1) "+script, "0")
			if !strings.HasSuffix(reply, "(nothing was written)") {
				t.Errorf("script %s = %.200s, want an error saying that nothing was written", script, reply)
			}
			two.Expect("#0", "EXISTS", "n", "loc:n")
		}
	}, withPrefixes)
}

func TestBoundTransactionsAreIsolated(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		var racing sync.WaitGroup
		for range 3 {
			mixed, local := c.Client(2), c.Client(2)
			racing.Go(func() {
				for range 10 {
					mixed.Try("MULTI", "INCR n", "INCR loc:n", "EXEC")
				}
			})
			racing.Go(func() {
				for range 10 {
					local.Do("INCR", "loc:n")
					time.Sleep(cluster.Hop)
				}
			})
		}
		racing.Wait()
		c.Client(2).Expect("[30 60]", "MGET", "n", "loc:n")
	}, withPrefixes)
}

// Each command scenario runs on host-local keys, inside a transaction that also writes a cluster-wide key. The
// replica has to forward such a transaction, and must give the same replies as the primary.
func TestBoundScenarios(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		c.Delay(1, 2, 0)
		c.Delay(2, 1, 0)
		run := func(conn *respconn.Conn, args []string) string {
			conn.Run("MULTI", "SELECT 9", "SET n 1", "SELECT 0")
			conn.Do(args...)
			return strings.TrimSuffix(strings.TrimPrefix(conn.Do("EXEC"), "[OK OK OK "), "]")
		}
		for _, scenario := range resptest.ReadScenarios(t, "../command/testdata/*.txt") {
			one, two := c.Client(1), c.Client(2)
			one.Run("FLUSHALL")
			two.Run("FLUSHALL")
			for _, step := range scenario {
				var args []string
				for _, word := range resptest.Words(step.Request) {
					args = append(args, string(word))
				}
				// Function libraries are cluster-wide, so running the command on both hosts would apply it twice.
				if args[0] == "FUNCTION" {
					two.Do(args...)
					continue
				}
				if a, b := run(one, args), run(two, args); !alike(args, a, b) && !varies(args) && args[0] != "WAIT" {
					t.Errorf("%s: %s\nprimary: %s\nreplica: %s", step.Where, step.Request, a, b)
				}
			}
		}
		clustertest.ExpectPrimary(c, 1)
	}, func(o *cluster.Options) {
		o.File = cluster.Same(clustertest.OrderedFile + "jcs.region.Loc2.cacheattributes.Mode=local\n")
		o.Map = cluster.Same("0=Loc,1=Loc2,7=Loc2,9=A")
	})
}

func TestBoundScriptIsInvalidatedByItsOwnWrite(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		two := c.Client(2)
		clustertest.ExpectLast(two, "#1", "HELLO 3", "CLIENT TRACKING on", `EVAL "redis.call('GET', 'n') return redis.call('INCR', 'n')" 0`)
		clustertest.ExpectReplies(two, ">invalidate [n]<")
		clustertest.ExpectPrimary(c, 1)
	})
}

func TestSlowTransactionStartsAgainOnThePrimary(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		two := c.Client(2)
		two.Run("SET k v", "SET loc:k mine", "MULTI", "GET loc:k")
		two.Do("EVAL_RO", withNap+"nap(300) return redis.call('GET', 'k')", "0")
		two.Expect("[mine v]", "EXEC")
		clustertest.ExpectPrimary(c, 1)
	}, withPrefixes)
}

func TestRegionThatThePrimaryHasInAnotherMode(t *testing.T) {
	for _, mode := range []string{"replicate", "unknown", "local"} {
		t.Run(mode, func(t *testing.T) {
			clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
				two := c.Client(2)
				reply := two.Try("SELECT 1", "INCR n")
				if want, refused := map[string]string{"local": "Mode=local on the primary", "replicate": "LOADING"}[mode]; refused {
					if !strings.Contains(reply, want) {
						t.Errorf("INCR = %s, want an error with %q", reply, want)
					}
					return
				}
				clustertest.Dialogue(two, "INCR n -> #2", "GET n -> 2")
				clustertest.ExpectLast(two, "[#3]", "WATCH n", "MULTI", "INCR n", "EXEC")
				if err := textRegion(c, 2, "C").Put(c.T.Context(), "n", "4"); err != nil {
					t.Error(err)
				}
				two.Expect("4", "GET", "n")
				clustertest.ExpectPrimary(c, 1)
			}, func(o *cluster.Options) {
				const key = "jcs.region.C.cacheattributes.Mode="
				files := map[int]string{1: clustertest.OrderedFile + key + mode, 2: clustertest.OrderedFile + key + "ordered"}
				if mode == "unknown" {
					files[1] = clustertest.OrderedFile
				}
				o.File = func(host int) string { return files[host] }
				o.Map = func(host int) string { return map[int]string{1: "0=A", 2: "0=A,1=C"}[host] }
			})
		})
	}
}

func textRegion(c *cluster.Cluster, host int, name string) *lateral.Region[string] {
	r, err := lateral.In(c.Nodes[host].Node, name, lateral.Text)
	if err != nil {
		c.T.Fatal(err)
	}
	return r
}

func TestRequestLargerThanAFrame(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		two, padding := c.Client(2), strings.Repeat("x", 9<<20)
		two.Run("MULTI")
		for range lab.Count(2, 8) {
			two.Do("EVAL", "return redis.call('INCRBY', 'n', #ARGV[1])", "0", padding)
		}
		two.Run("EXEC")
		c.Client(1).Expect(fmt.Sprint(lab.Count(2, 8)*len(padding)), "GET", "n")
		clustertest.ExpectPrimary(c, 1)
	})
}

func TestCommandsWithAPeerWithoutAListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Uninvited: true, File: cluster.Same(clustertest.OrderedFile), Map: cluster.Same(clustertest.OrderedMap)})
		settings, _, _ := c.Settings(1)
		program, err := c.Open(cluster.Machine{Addr: cluster.Addr(1)}, lateral.Config{Host: "h1", CCF: settings})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := program.Do(t.Context(), cache.Command{Op: cache.Put, Region: "A", Key: "n", Value: cache.Value{Bytes: "1"}}); err != nil {
			t.Fatal(err)
		}
		c.Start(2)
		c.Client(2).Expect("#2", "INCR", "n")
	})
}

func TestBoundRequestWaitsForAPrimaryAlone(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		bound, other := c.Client(2), c.Client(2)
		other.Run("SELECT 2", "SET k 0")
		c.Partition(1, 2)
		bound.Send("MSET", "a", "1", "loc:a", "2")
		for range 5 {
			time.Sleep(time.Second)
			began := time.Now()
			other.Run("INCR k")
			if took := time.Since(began); took > time.Second {
				t.Fatalf("INCR in a local database took %v, want at most 1s", took)
			}
		}
		c.Heal()
		clustertest.ExpectReplies(bound, "OK")
		clustertest.Dialogue(bound, "MGET a loc:a -> [1 2]")
	}, withPrefixes)
}
