// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
)

// openCacheNode adds a node with the given cache regions to the cluster. The node serves no Redis databases.
func openCacheNode(c *cluster.Cluster, regions string) *cluster.Node {
	o := c.Options
	o.File = func(int) string { return "jcs.default=LTCP\n" + regions }
	settings, _, err := o.Settings(9)
	if err != nil {
		c.T.Fatal(err)
	}
	settings.Databases, settings.OnDemand = nil, nil
	settings.Regions = slices.DeleteFunc(settings.Regions, func(r ccf.Region) bool { return !strings.Contains(regions, r.Name) })
	n, err := c.Open(cluster.Machine{Addr: cluster.Addr(9)}, lateral.Config{Host: "ox", Service: "groupware", CCF: settings})
	if err == nil {
		err = n.WaitComplete(c.T.Context(), 3)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return n
}

// withLayer lists the databases, on all hosts, that have lent their table to a cache region.
func withLayer(c *cluster.Cluster) (list []string) {
	for _, host := range c.Running() {
		for _, st := range c.Nodes[host].Status().Regions {
			r, _ := node.OfNode(c.Nodes[host].Node).Region(st.Region)
			if strings.HasPrefix(st.Region, ccf.DatabasePrefix) && r.Replica.Layer() != nil {
				list = append(list, st.Region)
			}
		}
	}
	return list
}

//ci:race
func TestDefaultClusterBuildsNoMergeLayer(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		work := func(when string) {
			client := c.Client(c.Replicas()[0])
			client.Run("SET a 1", "FLUSHDB", "SET brief 1 PX 10", "HSET h f 1 g 2", "HPEXPIRE h 10 FIELDS 1 f", "RPUSH l 1 2", "SETBIT b 9 1",
				"WATCH b", "MULTI", "DEL b", "RENAME l m", "EXEC", "KEYS *", "SCAN 0", "INFO", "SET long 1 EX 9999", "SELECT 1", "SET a 1")
			time.Sleep(time.Minute)
			if got := withLayer(c); got != nil {
				t.Fatalf("%s there are merge layers in %q", when, got)
			}
		}
		work("at first")
		c.Restart(c.AwaitPrimary())
		work("after a restart")
		c.PowerFail(1, 2)
		c.Boot(1, 2)
		work("after a power failure")
		c.Boot(3)
		work("after a refill")
		openCacheNode(c, "jcs.region.Users=LTCP\njcs.region.Users.cacheattributes.Mode=invalidate\n")
		work("beside a node with a cache region")
	})
}

// While a node gives a database another mode, that database alone refuses commands, and status says why. It
// serves again when the node has left.
func TestDatabaseRefusesBesideAnotherMode(t *testing.T) {
	for _, mode := range []string{"replicate", "invalidate"} {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			c.Client(c.Replicas()[0]).Run("SET a 1", "SELECT 1", "SET lock held")
			peer := openCacheNode(c, "jcs.region.RespDB1=LTCP\njcs.region.RespDB1.cacheattributes.Mode="+mode+"\n")
			time.Sleep(5 * time.Second)
			for _, host := range c.Running() {
				client := c.Client(host)
				client.Expect("1", "GET", "a")
				client.Run("SELECT 1")
				for _, request := range [][]string{{"GET", "lock"}, {"SET", "other", "v", "NX"}} {
					if got := client.Do(request...); !strings.Contains(got, "LOADING") || !strings.Contains(got, "ox/groupware") {
						t.Errorf("%s: %v on host %d = %q, want a refusal that names the other node", mode, request, host, got)
					}
				}
				if got := faultsOf(c.Nodes[host].Node, cache.FaultSettings); !strings.Contains(got, "Mode") {
					t.Errorf("%s: the faults on host %d are %q, want the differing mode", mode, host, got)
				}
			}
			// A replicated region has the database's locks. The removals of an invalidated region are no
			// writes of the database.
			command := cache.Command{Op: cache.PutIfAbsent, Region: "RespDB1", Key: "lock", Value: cache.Value{Bytes: "twice"}}
			if mode == "invalidate" {
				command = cache.Command{Op: cache.RemoveAll, Region: "RespDB1"}
			}
			if _, err := peer.Do(c.T.Context(), command); err != nil {
				t.Fatal(err)
			}
			peer.Close()
			time.Sleep(5 * time.Second)
			for _, host := range c.Running() {
				client := c.Client(host)
				client.Run("SELECT 1", "SET other v")
				client.Expect("held", "GET", "lock")
			}
			if got := withLayer(c); got != nil {
				t.Errorf("%s: %q still lend their tables", mode, got)
			}
		})
	}
}

func databaseWithMode(mode string) func(int) string {
	return cluster.Same(invitation.Regions + "jcs.region.RespDB0.cacheattributes.Mode=" + mode + "\n")
}

// A region changes its mode after a power failure of all hosts. One host has missed the last write, although both
// have the same position in the log, which another region has kept going.
func TestModeChangeOfStoppedHostsLeavesEqualCopies(t *testing.T) {
	cluster.Run(t, cluster.Options{File: databaseWithMode("replicate")}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET k early", "SELECT 1", "SET other 1")
		time.Sleep(5 * time.Second)
		c.Isolate(2)
		c.Client(1).Run("SET k late")
		time.Sleep(1100 * time.Millisecond) // long enough for the disk, but the link has not timed out
		c.PowerFail(1, 2)
		c.Heal()
		c.File = databaseWithMode("ordered")
		for range 2 {
			c.Start(1)
			c.Start(2)
			served := map[string]bool{}
			for range 100 {
				for host := 1; host <= 2; host++ {
					if got := c.Client(host).Words("GET k"); !strings.HasPrefix(got, "-LOADING") {
						served[got] = true
					}
				}
				time.Sleep(50 * time.Millisecond)
			}
			if len(served) != 1 {
				t.Fatalf("the hosts have served %v, want one value", served)
			}
			c.PowerFail(1, 2)
		}
	})
}

// A host that has taken replicated writes alone becomes ordered only after the other host has merged them.
func TestUnmergedWritesRefuseTheChangeToOrdered(t *testing.T) {
	cluster.Run(t, cluster.Options{File: databaseWithMode("replicate")}, func(c *cluster.Cluster) {
		c.Client(1).Run("MSET kept 1 deleted 1")
		time.Sleep(5 * time.Second)
		c.Kill(1)
		c.Client(2).Run("SET alone 2", "DEL deleted")
		time.Sleep(5 * time.Second)
		c.Kill(2)
		c.File = databaseWithMode("ordered")
		c.Start(1)
		if err := c.TryStart(2); err == nil || !strings.Contains(err.Error(), "run this host with Mode=replicate") {
			t.Fatalf("the start with unmerged writes gave %v, want a refusal with its remedy", err)
		}
		c.File = databaseWithMode("replicate")
		c.Boot(2)
		c.File = databaseWithMode("ordered")
		c.Restart(2)
		for host := 1; host <= 2; host++ {
			c.Client(host).Expect("[1 2 nil]", "MGET", "kept", "alone", "deleted")
		}
	})
}

// A replicated host that has seen an ordered peer does not start alone, because that peer may be granting locks.
func TestRestartInTheMiddleOfAModeChangeWaits(t *testing.T) {
	cluster.Run(t, cluster.Options{File: databaseWithMode("ordered")}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET a 1")
		c.File = databaseWithMode("replicate")
		c.Restart(2)
		time.Sleep(5 * time.Second)
		c.Stop(2)
		c.Partition(1, 2)
		c.Client(1).Expect("OK", "SET", "lock", "A", "NX")
		c.Start(2)
		time.Sleep(5 * time.Minute)
		if got := c.Client(2).Words("SET lock B NX"); !strings.HasPrefix(got, "-LOADING") {
			t.Errorf("SET NX behind the partition = %s, want -LOADING", got)
		}
		c.Heal()
		c.AwaitReady(2)
		c.Client(2).Expect("A", "GET", "lock")
	})
}

// A host that restarts with Mode=replicate serves nothing before it has the writes of the database that it has left,
// however long the primary stays down.
func TestFormerDatabaseWaitsForItsPrimary(t *testing.T) {
	file := func(mode string) func(int) string {
		return func(host int) string {
			if host == 3 {
				return invitation.Regions + invitation.Endpoint + "Witness=true\n"
			}
			return invitation.Regions + "jcs.region.RespDB0.cacheattributes.Mode=" + mode + "\n"
		}
	}
	cluster.Run(t, cluster.Options{Hosts: 3, File: file("ordered")}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET session v")
		time.Sleep(5 * time.Second)
		c.Stop(2)
		c.Client(1).Run("SET lock A NX", "DEL session")
		c.Kill(1)
		c.File = file("replicate")
		for range 2 {
			c.Start(2)
			time.Sleep(5 * time.Minute)
			if got := c.Client(2).Words("SET lock B NX"); !strings.HasPrefix(got, "-LOADING") {
				t.Errorf("SET NX without the primary's writes = %s, want -LOADING", got)
			}
			c.Kill(2)
		}
		c.Boot(2, 1)
		time.Sleep(5 * time.Second)
		for host := 1; host <= 2; host++ {
			c.Client(host).Expect("[A nil]", "MGET", "lock", "session")
		}
	})
}
