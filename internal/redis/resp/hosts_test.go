// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
)

func expectProblems(t *testing.T, n *lateral.Node, want ...string) {
	t.Helper()
	var got []string
	for _, f := range n.Mesh().Faults {
		got = append(got, f.Kind)
	}
	if !slices.Equal(got, want) || n.Mesh().Complete != (len(want) == 0) {
		t.Errorf("want mesh faults %v, got %+v", want, n.Mesh())
	}
}

func TestWitnessHoldsNothing(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(2, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		c.Client(2).Expect("OK", "SET", "k", "v")
		c.Boot(3)
		c.Client(2).Expect("OK", "SET", "k", "w")
		const refusal = " -> -ERR this host is a witness"
		clustertest.Dialogue(c.Client(3), "PING"+refusal, "GET k"+refusal, "SET k x"+refusal, "FLUSHALL"+refusal, "SELECT 1 -> OK", "DBSIZE"+refusal)
		if st := c.Nodes[3].Status(); st.Regions[0].Elements != 0 || strings.Contains(c.Client(3).Words("INFO persistence"), "loading:1") {
			t.Errorf("regions of the witness = %+v, want them empty and not loading", st.Regions)
		}
		time.Sleep(time.Minute)
		expectProblems(t, c.Nodes[3].Node)
		if v, err := c.Nodes[2].Verify(c.T.Context(), "", false); err != nil || v.Verdict != cache.Equal {
			t.Errorf("Verify with a witness = %+v, %v; want equal", v, err)
		}
	})
}

func TestRemovedHostTakesNoJobWithIt(t *testing.T) {
	for _, delay := range []time.Duration{0, 2, 5, 10, 15, 20, 30, 40, 60, 500} {
		cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
			primary, leaver := c.AwaitPrimary(), c.Replicas()[0]
			c.Delay(primary, leaver, 10*time.Millisecond)
			worker, producer := c.Client(leaver), c.Client(primary)
			worker.Send("BRPOP", "jobs", "0")
			time.Sleep(time.Second)
			var pushing sync.WaitGroup
			pushing.Go(func() {
				time.Sleep(delay * time.Millisecond)
				producer.Run("LPUSH jobs mail")
			})
			began := time.Now()
			if _, err := c.Nodes[primary].RemoveHost(c.T.Context(), fmt.Sprint("h", leaver)); err != nil {
				t.Fatal(err)
			}
			reply, err := worker.TryReceive()
			pushing.Wait()
			left := producer.Do("LLEN", "jobs")
			taken := reply == "[jobs mail]" && left == "#0" && delay < 500
			refused := strings.HasPrefix(reply, "-LOADING") && left == "#1"
			if took := time.Since(began); (!taken && !refused) || took > 5*time.Second {
				t.Errorf("a push after %d ms: the worker has %q, %v after %v, and %s jobs are left", delay, reply, err, took, left)
			}
		})
	}
}

func TestHostIsMissingUntilRemoved(t *testing.T) {
	lab.Slow(t)
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		c.Client(2).Expect("OK", "SET", "k", "v")
		c.Isolate(3)
		time.Sleep(5 * time.Minute)
		expectProblems(t, c.Nodes[2].Node, "host-missing")
		if v, err := c.Nodes[2].Verify(c.T.Context(), "", false); err != nil || v.Verdict != cache.Unknown {
			t.Errorf("Verify with a missing host = %+v, %v; want unknown", v, err)
		}
		expectProblems(t, c.Nodes[3].Node, "host-missing", "host-missing", "no-majority")
		if _, err := c.Nodes[3].RemoveHost(c.T.Context(), "h1"); !errors.Is(err, cache.ErrHostsUnchanged) {
			t.Errorf("RemoveHost without a quorum = %v, want ErrHostsUnchanged", err)
		}
		if _, err := c.Nodes[2].Forget("h3"); err != nil {
			t.Fatal(err)
		}
		clustertest.Dialogue(c.Client(3), "FLUSHALL -> -LOADING")
		c.Stop(3)
		c.Heal()
		c.Start(3)
		time.Sleep(time.Minute)
		expectProblems(t, c.Nodes[1].Node)
		expectProblems(t, c.Nodes[3].Node, "host-removed")
		clustertest.Dialogue(c.Client(3), "FLUSHALL -> -LOADING")
		c.Client(2).Expect("v", "GET", "k")
	})
}

// A crashed host rejoins the cluster when it restarts with the same disk at a new address, as a Kubernetes pod does.
func TestCrashedHostReturnsElsewhere(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		c.Client(2).Expect("OK", "SET", "k", "v")
		c.Isolate(3)
		c.Kill(3)
		c.Disks[4] = c.Disks[3]
		c.Boot(4)
		time.Sleep(10 * time.Second)
		for _, host := range c.Running() {
			if m := c.Nodes[host].Mesh(); !m.Complete || m.Nodes != 3 {
				t.Errorf("mesh of h%d = %+v, want 3 nodes and complete", host, m)
			}
		}
		c.Client(4).Expect("v", "GET", "k")
	})
}

func TestDeadEphemeralHostNeedsNoOperator(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Ephemeral=true"}), func(c *cluster.Cluster) {
		c.Isolate(3)
		time.Sleep(time.Minute)
		for _, host := range []int{1, 2} {
			expectProblems(t, c.Nodes[host].Node)
			if silent := c.Nodes[host].Silent(); len(silent) > 0 {
				t.Errorf("Silent = %+v, want no hosts", silent)
			}
		}
	})
}

// A host with Ephemeral=true is removed from the cluster during a long partition. Afterwards, it must rejoin with the
// current data.
func TestDroppedEphemeralHostReturns(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Ephemeral=true"}), func(c *cluster.Cluster) {
		c.Client(2).Expect("OK", "MSET", "stays", "v", "goes", "v")
		c.Isolate(3)
		time.Sleep(time.Minute)
		c.Client(2).Expect("#1", "DEL", "goes")
		time.Sleep(time.Minute)
		c.Heal()
		time.Sleep(10 * time.Second)
		c.Client(3).Expect("[v nil]", "MGET", "stays", "goes")
	})
}

func TestInviterWithoutItsDiskIsFound(t *testing.T) {
	options, dir := clustertest.WithSettings(2, nil), "/state"
	options.ConfigureNode = func(_ int, config *lateral.Config) { config.StateDir = dir }
	cluster.Run(t, options, func(c *cluster.Cluster) {
		for round := range 5 {
			c.Client(2).Expect("OK", "SET", "k", "v")
			c.Stop(1)
			time.Sleep(10*time.Second + time.Duration(round)*230*time.Millisecond)
			dir += "-new"
			c.Start(1)
			time.Sleep(300 * time.Millisecond)
			if c.Nodes[1].Mesh().Present == 0 {
				t.Errorf("round %d: the restarted inviter has no link after 300ms", round)
			}
			c.Client(1).Expect("v", "GET", "k")
		}
	})
}

func TestInvitedHostFoundsNothing(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(1, nil), func(c *cluster.Cluster) {
		c.Stop(1)
		c.Start(2)
		time.Sleep(2 * time.Minute)
		clustertest.Dialogue(c.Client(2), "SET k v -> -LOADING")
		expectProblems(t, c.Nodes[2].Node, "host-unadmitted")
		if _, err := c.Nodes[2].Takeover(c.T.Context(), true); err != nil {
			t.Fatal(err)
		}
		clustertest.Dialogue(c.Client(2), "SET k v -> OK")
	})
}

func TestRefusedWritesShowOnEveryHost(t *testing.T) {
	limit := func(host int, config *lateral.Config) { config.MaxMemory = int64(host) * 16 << 20 }
	cluster.Run(t, cluster.Options{ConfigureNode: limit}, func(c *cluster.Cluster) {
		expect := func(want bool) {
			time.Sleep(2 * time.Second)
			for host, n := range c.Nodes {
				if m := n.Memory(); m.RefusedLately != want {
					t.Errorf("host %d: want RefusedLately = %v, got %+v", host, want, m)
				}
			}
		}
		client := c.Client(2)
		for i := range 200 {
			client.Do("SET", strconv.Itoa(i), strings.Repeat("x", 60_000))
		}
		expect(true)
		client.Expect("#2", "DEL", "0", "1")
		expect(true)
		for i := range 30 { // freeing a small part of the memory must not clear RefusedLately
			client.Do("DEL", strconv.Itoa(i))
		}
		expect(true)
		client.Expect("OK", "FLUSHALL")
		expect(false)
	})
}

func TestHostWithoutItsListFoundsNothing(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(2, nil), func(c *cluster.Cluster) {
		time.Sleep(2 * time.Second)
		c.Stop(1)
		c.Client(2).Run("SET k later")
		if err := vfs.ReplaceFile(c.Disks[1].Mount(), "/state/lateral.data/view.json", []byte("damaged")); err != nil {
			t.Fatal(err)
		}
		c.Partition(1, 2)
		for range 2 {
			c.Start(1)
			time.Sleep(2 * time.Minute)
			clustertest.Dialogue(c.Client(1), "SET k v -> -LOADING")
			c.Stop(1)
		}
		c.Heal()
		c.Boot(1)
		c.Client(1).Expect("later", "GET", "k")
	})
}
