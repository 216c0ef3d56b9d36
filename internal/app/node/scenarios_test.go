// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// Services that start simultaneously form one mesh, whatever the order and network delays.
func TestSameInstant(t *testing.T) {
	names := []string{"1/groupware", "2/groupware", "1/admindaemon", "2/admindaemon"}
	for seed := range lab.Count[uint64](6, 100) {
		inBubble(t, func(c *services) {
			c.Net.Seed(seed)
			rnd := rand.New(rand.NewPCG(seed, 2))
			services, links := names[:2], 2 // two groupware nodes have one link for caches and one for sessions
			if seed%2 == 1 {
				services, links = names, 7
			}
			for _, way := range [][2]int{{1, 2}, {2, 1}} {
				c.Net.SetDelay(hostAddr(way[0]), hostAddr(way[1]), time.Duration(rnd.IntN(2000))*time.Microsecond)
			}
			for _, i := range rnd.Perm(len(services)) {
				c.start(services[i])
			}
			c.within(time.Second, len(services))
			time.Sleep(3 * time.Second)
			c.within(0, len(services))
			c.onePerPair(links)
			if c.T.Failed() {
				t.Fatalf("seed %d", seed)
			}
		})
	}
}

// A node that starts late finds the others within a second, or within 35 seconds at 50% packet loss.
func TestLateStarter(t *testing.T) {
	for _, loss := range []float64{0, 0.5} {
		inBubble(t, func(c *services) {
			for i := 1; i <= 3; i++ {
				for j := 1; j <= 3; j++ {
					c.Net.SetLoss(hostAddr(i), hostAddr(j), loss)
				}
			}
			c.own(1)
			c.own(2)
			most := time.Second
			if loss > 0 {
				most = 35 * time.Second
			}
			c.within(most, 2)
			time.Sleep(5 * time.Minute)
			c.own(3)
			c.T.Logf("loss %v: complete after %v", loss, c.within(most, 3))
			c.onePerPair(3)
		})
	}
}

// After a clean restart or a crash, peers link with the new process within a second and forget the old
// one.
//
//ci:race
func TestRestart(t *testing.T) {
	for _, killed := range []bool{false, true} {
		inBubble(t, func(c *services) {
			for i := 1; i <= 3; i++ {
				c.own(i)
			}
			c.within(time.Second, 3)
			c.put("1", "Rep", "k", "v")
			time.Sleep(time.Second)
			if killed {
				c.kill("2")
			} else {
				c.stop("2")
				if took := c.within(time.Second, 2); took != 0 {
					c.T.Errorf("the mesh was incomplete for %v after a clean shutdown, want 0", took)
				}
			}
			time.Sleep(10 * time.Millisecond)
			c.own(2)
			c.T.Logf("killed %v: complete after %v", killed, c.within(time.Second, 3))
			c.onePerPair(3)
			time.Sleep(100 * time.Millisecond)
			c.expect("2", "Rep", "k", "v")
		})
	}
}

// A crash is detected immediately, and packet loss in either direction within LinkTimeout. Missed
// changes arrive after the network recovers.
func TestLossAndReturn(t *testing.T) {
	lab.Slow(t)
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i)
		}
		c.within(time.Second, 3)
		for i, cut := range []func(){
			func() { c.Net.Block(hostAddr(1), hostAddr(2)) },
			func() { c.Net.Block(hostAddr(2), hostAddr(1)) },
			func() { c.Net.Partition(hostAddr(1), hostAddr(2)) },
		} {
			c.local("2", "Inv", "stale", "old")
			cut()
			key := fmt.Sprint("k", i)
			c.put("1", "Rep", key, "there")
			c.put("2", "Rep", key+"b", "back")
			c.remove("1", "Inv", "stale")
			began := time.Now()
			c.until(6*time.Second, "the link failure is detected", func() bool { return !c.nodes["1"].Mesh().Complete || !c.nodes["2"].Mesh().Complete })
			c.T.Logf("noticed after %v", time.Since(began))
			time.Sleep(10 * time.Second)
			for name, n := range c.nodes {
				st := n.Mesh()
				if st.Complete || len(st.Missing) != 1 || st.Missing[0].Reason == "" {
					c.T.Errorf("%s does not see what is missing: %+v", name, st)
				} else if m := st.Missing[0]; m.From.Host+m.To.Host != "h1h2" {
					c.T.Errorf("%s reports the missing link %+v, want h1 to h2", name, m)
				}
			}
			c.Net.HealAll()
			c.T.Logf("linked after %v", c.within(5*time.Second, 3))
			time.Sleep(50 * time.Millisecond)
			c.expect("2", "Rep", key, "there")
			c.expect("1", "Rep", key+"b", "back")
			c.expect("2", "Inv", "stale", "")
		}
		for name := range c.nodes {
			if n := c.counters(name); n["gaps"] != 0 || c.region(name, "Inv").Stats.GapDrops != 0 {
				c.T.Errorf("counters of %s = %v, want a log replay without gaps or drops", name, n)
			}
		}
		c.die("3")
		synctest.Wait()
		if c.nodes["1"].Mesh().Complete {
			c.T.Error("the mesh is still complete after a crash")
		}
		c.local("2", "Inv", "k", "v")
		c.remove("1", "Inv", "k")
		time.Sleep(time.Millisecond)
		c.expect("2", "Inv", "k", "")
	})
}

// If the log overflows during a partition, replicated regions converge through a sync, and invalidated
// regions that may have missed a removal are emptied.
func TestGapIsHealed(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, "LogBytes=64K")
		c.own(2, "LogBytes=64K")
		c.within(time.Second, 2)
		c.put("1", "Rep", "gone", "1")
		c.put("1", "Rep", "g:1", "1")
		c.put("1", "Rep", "g:2", "1")
		time.Sleep(time.Second)
		c.expect("2", "Rep", "g:2", "1")
		c.local("2", "Inv", "kept?", "x")
		c.local("1", "Inv", "kept", "x")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.remove("1", "Rep", "gone")
		c.removePrefix("1", "Rep", "g:") // a prefix removal
		for i := range 500 {
			c.put("1", "Rep", fmt.Sprint("k", i), strings.Repeat("v", 1000))
		}
		c.put("2", "Rep", "other", "side")
		time.Sleep(20 * time.Second)
		c.Net.HealAll()
		c.within(5*time.Second, 2)
		time.Sleep(time.Second)
		c.expect("2", "Rep", "gone", "")
		c.expect("2", "Rep", "g:1", "")
		c.expect("2", "Rep", "k499", strings.Repeat("v", 1000))
		c.expect("1", "Rep", "other", "side")
		time.Sleep(2 * time.Second) // after StaleMax, memory is bypassed until the node has caught up
		c.expect("2", "Inv", "kept?", "")
		// Digests include tombstones, so wait until both nodes have purged theirs before comparing.
		c.until(10*time.Second, "purged", func() bool { return c.region("1", "Rep").Tombstones+c.region("2", "Rep").Tombstones == 0 })
		if one, two := c.region("1", "Rep"), c.region("2", "Rep"); one.Digest != two.Digest {
			t.Errorf("the replicas differ, with %d and %d elements", one.Elements, two.Elements)
		}
		c.expect("1", "Inv", "kept", "x")
		if a, b := c.region("1", "Rep"), c.region("2", "Rep"); a.Elements != b.Elements || a.Elements != 501 {
			c.T.Errorf("replicas = %+v and %+v, want 501 elements each", a, b)
		}
	})
}

// A new node gets a full sync from a running peer, even after the original writer has stopped.
func TestJoinerIsFilled(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.within(time.Second, 2)
		for i := range 3000 {
			c.put("1", "Rep", fmt.Sprint("k", i), "v")
		}
		c.put("1", "Rep", "p:1", "v")
		c.remove("1", "Rep", "k7")
		c.removePrefix("1", "Rep", "p:")
		time.Sleep(time.Second)
		c.stop("1")
		c.own(3)
		c.within(time.Second, 2)
		took := c.until(time.Second, "equal", func() bool { return c.region("2", "Rep").Digest == c.region("3", "Rep").Digest })
		c.T.Logf("filled after %v", took)
		if r := c.region("3", "Rep"); r.Elements != 2999 || r.Stats.SyncIn < 2999 {
			c.T.Errorf("region = %+v, want 2999 synced elements", r)
		}
		c.expect("3", "Rep", "k7", "")
		// A key written before a prefix removal stays removed.
		c.expect("3", "Rep", "p:1", "")
	})
}

// Each peer receives a change exactly once and does not forward it.
func TestNoEcho(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 4; i++ {
			c.own(i)
		}
		c.within(time.Second, 4)
		for i := 1; i <= 4; i++ {
			c.local(fmt.Sprint(i), "Inv", "k", "v")
		}
		c.remove("1", "Inv", "k")
		c.put("1", "Rep", "k", "v")
		time.Sleep(2 * time.Minute)
		for name, n := range c.nodes {
			want := uint64(0)
			if name == "1" {
				want = 2
			}
			if st := n.Status().Endpoints[0].Log; st.Next-1 != want {
				c.T.Errorf("%s has written %d changes, want %d", name, st.Next-1, want)
			}
			for _, region := range []string{"Inv", "Rep"} {
				if got := c.region(name, region).Stats.Received; name != "1" && got != 1 || name == "1" && got != 0 {
					c.T.Errorf("%s received %d changes of %s", name, got, region)
				}
			}
			c.expect(name, "Inv", "k", "")
		}
	})
}

// With IsLateral=false, values are never sent. A region without an auxiliary is unaffected by a peer's
// region of the same name.
func TestNoValueOnTheWire(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.within(time.Second, 2)
		c.local("2", "Inv", "k", "old")
		c.local("2", "Loc", "k", "mine")
		before := c.Net.Traffic(hostAddr(1), hostAddr(2)).Bytes
		value := strings.Repeat("secret", 10_000)
		c.put("1", "Inv", "k", value)
		c.put("1", "Loc", "k", value)
		do(c, "1", cache.Command{Op: cache.Update, Region: "Inv", Key: "k", Value: cache.Value{Bytes: value}})
		time.Sleep(500 * time.Millisecond)
		if sent := c.Net.Traffic(hostAddr(1), hostAddr(2)).Bytes - before; sent > 1000 {
			c.T.Errorf("%d bytes were sent", sent)
		}
		c.expect("2", "Inv", "k", "") // Update invalidated the key
		c.expect("2", "Loc", "k", "mine")
		c.put("1", "Rep", "k", value)
		time.Sleep(10 * time.Millisecond)
		if sent := c.Net.Traffic(hostAddr(1), hostAddr(2)).Bytes - before; sent < uint64(len(value)) {
			c.T.Errorf("only %d bytes were counted for a replicated value", sent)
		}
	})
}

func do(c *services, name string, cmd cache.Command) cache.Reply {
	c.T.Helper()
	rep, err := c.nodes[name].Do(context.Background(), cmd)
	if err != nil {
		c.T.Fatal(err)
	}
	return rep
}

// With AllowGet and without PutOnlyMode a miss asks the peers, in one round trip.
func TestGetFromPeers(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i, "AllowGet=true", "PutOnlyMode=false")
		}
		c.within(time.Second, 3)
		const trip = 30 * time.Millisecond
		for _, i := range []int{2, 3} {
			c.Net.SetDelay(hostAddr(1), hostAddr(i), trip/2)
			c.Net.SetDelay(hostAddr(i), hostAddr(1), trip/2)
		}
		c.local("3", "Inv", "k", "v")
		began := time.Now()
		c.expect("1", "Inv", "k", "v")
		if took := time.Since(began); took != trip {
			c.T.Errorf("found after %v, want one round trip", took)
		}
		began = time.Now()
		c.expect("1", "Inv", "k", "v") // in memory by now
		if took := time.Since(began); took != 0 {
			c.T.Errorf("found again after %v, want 0", took)
		}
		c.expect("1", "Inv", "none", "")
		if took := time.Since(began); took != trip {
			c.T.Errorf("missed after %v, want one round trip", took)
		}
		if c.nodes["1"].Status().Endpoints[0].Log.Next != 1 {
			c.T.Error("a fetched value was added to the replication log")
		}
	})
}

// A node with Receive=false opens no listener. It sends its changes but applies none from peers.
func TestReceiveFalse(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.own(3, "Receive=false")
		c.within(2*time.Second, 3)
		if st := c.nodes["3"].Status().Endpoints[0]; st.Listen != "" {
			c.T.Errorf("listen address = %q, want none", st.Listen)
		}
		c.local("3", "Inv", "k", "mine")
		c.local("1", "Inv", "x", "1")
		c.remove("1", "Inv", "k")
		c.remove("3", "Inv", "x")
		c.put("1", "Rep", "a", "1")
		c.put("3", "Rep", "b", "3")
		time.Sleep(2 * time.Minute)
		c.expect("3", "Inv", "k", "mine")
		c.expect("1", "Inv", "x", "")
		c.expect("3", "Rep", "a", "")
		c.expect("1", "Rep", "b", "3")
		c.expect("2", "Rep", "b", "3")
		for _, l := range c.nodes["3"].Status().Endpoints[0].Links {
			if l.Direction != "out" {
				c.T.Errorf("link = %+v, want direction out", l)
			}
		}
		c.onePerPair(3)
	})
}

// Writes made just before Close reach all peers.
func TestCloseFlushes(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i)
		}
		c.within(time.Second, 3)
		for i := range 2000 {
			c.put("1", "Rep", fmt.Sprint("k", i), strings.Repeat("v", 500))
		}
		c.stop("1")
		synctest.Wait()
		for _, name := range []string{"2", "3"} {
			if r := c.region(name, "Rep"); r.Elements != 2000 {
				c.T.Errorf("%s has %d of 2000", name, r.Elements)
			}
		}
	})
}

// A peer's change creates an undeclared region only if jcs.default uses the auxiliary on which the
// change arrived.
func TestUndeclaredRegion(t *testing.T) {
	inBubble(t, func(c *services) {
		c.start("1/groupware")
		c.start("2/groupware")
		c.within(time.Second, 2)
		c.put("1/groupware", "New", "k", "v")          // undeclared, so it uses the auxiliary LTCP from jcs.default
		c.put("1/groupware", "SessionCache", "k", "v") // declared with the auxiliary SessionLTCP
		time.Sleep(100 * time.Millisecond)
		if r := c.region("2/groupware", "New"); r.Mode == "local" || len(r.Auxiliaries) != 1 || r.Auxiliaries[0] != "LTCP" {
			c.T.Errorf("region = %+v, want it shared through LTCP", r)
		}
		c.expect("2/groupware", "SessionCache", "k", "v")
	})
	inBubble(t, func(c *services) {
		c.own(1)
		c.edit = func(_, text string) string {
			return strings.Replace(strings.Replace(text, "jcs.default=LTCP", "jcs.default=", 1), "IssueRemoveOnPut=true", "IssueRemoveOnPut=false", 1)
		}
		c.start("2/admindaemon")
		c.within(time.Second, 2)
		c.put("1", "New", "k", "v")
		c.put("1", "User", "k", "v")
		time.Sleep(100 * time.Millisecond)
		for _, r := range c.nodes["2/admindaemon"].Status().Regions {
			if r.Region == "New" {
				c.T.Errorf("an undeclared region was created: %+v", r)
			}
		}
		if got := c.region("2/admindaemon", "User").Stats.Received; got != 1 {
			c.T.Errorf("the declared region received %d changes, want 1", got)
		}
	})
}

// Nodes with different cluster names or discovery ports never link.
func TestSeparateClustersDoNotLink(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.own(3, "ClusterName=other")
		c.own(4, "ClusterName=other")
		c.own(5, "UdpDiscoveryPort=6790")
		time.Sleep(30 * time.Second)
		for name, n := range c.nodes {
			want := 2
			if name == "5" {
				want = 1
			}
			if st := n.Mesh(); st.Nodes != want || !st.Complete {
				c.T.Errorf("mesh of %s = %+v, want complete with only its own cluster", name, st)
			}
		}
		if got := len(c.Net.Established()); got != 2 {
			c.T.Errorf("connections = %v, want 2", c.Net.Established())
		}
	})
}

// A node that is both discovered by multicast and listed by host name in TcpServers counts as one member.
func TestServersByName(t *testing.T) {
	lab.Slow(t)
	for seed := range uint64(20) {
		inBubble(t, func(c *services) {
			c.Net.Seed(seed)
			list := "TcpServers="
			for i := 1; i <= 3; i++ {
				c.Net.Name(fmt.Sprint("ox", i), c.Net.Host(hostAddr(i)).Addr())
				list += fmt.Sprintf("ox%d:57462,", i)
			}
			for i := 1; i <= 3; i++ {
				c.own(i, strings.TrimSuffix(list, ","))
				time.Sleep(time.Duration(seed%3) * 400 * time.Millisecond)
			}
			c.within(4*time.Second, 3) // a refused address is retried within 3 s
			time.Sleep(time.Second)
			c.onePerPair(3)
		})
	}
}

// Without multicast discovery, one address in TcpServers is enough to form the mesh, because members exchange their
// peer lists.
func TestStaticOnly(t *testing.T) {
	lab.Slow(t)
	inBubble(t, func(c *services) {
		for i := 1; i <= 4; i++ {
			c.own(i, "UdpDiscoveryEnabled=false", "TcpServers="+hostAddr(1).String()+":57462")
		}
		c.T.Logf("complete after %v", c.within(10*time.Second, 4))
		time.Sleep(3 * time.Second)
		c.within(0, 4)
		c.onePerPair(6)
		for i := 1; i <= 4; i++ {
			if n := c.Net.Traffic(hostAddr(1), hostAddr(i)).Datagrams; n != 0 {
				c.T.Errorf("%d datagrams, want 0", n)
			}
		}
		// Partition two nodes that know each other only through node 1.
		c.Net.Partition(hostAddr(2), hostAddr(3))
		time.Sleep(10 * time.Minute)
		if c.nodes["2"].Mesh().Complete || c.nodes["4"].Mesh().Complete {
			c.T.Error("the mesh is reported complete during a long partition")
		}
		c.Net.HealAll()
		c.within(15*time.Second, 4)
		c.onePerPair(6)
	})
}
