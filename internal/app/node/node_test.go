// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	lab.CollectRarely()
	// After a refused connection, a valkey-go goroutine sleeps for up to a second before it exits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/valkey-io/valkey-go.(*call).DelayDo.func1"))
}

// plain is the base ccf: one lateral auxiliary and the regions Inv (invalidated), Rep (replicated) and
// Loc (local). Writes do not wait for peers.
const plain = `jcs.default=LTCP
jcs.default.cacheattributes.Acks=0
jcs.region.Inv=LTCP
jcs.region.Inv.elementattributes=org.apache.jcs.engine.ElementAttributes
jcs.region.Inv.elementattributes.IsLateral=false
jcs.region.Rep=LTCP
jcs.region.Rep.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Rep.cacheattributes.MaxObjects=100000
jcs.region.Loc=
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462
jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=true
jcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=false
`

// own starts a node named n on host n, with the base ccf and the extra lines in more.
func (c *services) own(n int, more ...string) *lateral.Node {
	c.T.Helper()
	return c.ownAt(n, hostAddr(n), more...)
}

// ownAt starts a node named n at addr, with the base ccf and the extra lines in more.
func (c *services) ownAt(n int, addr netip.Addr, more ...string) *lateral.Node {
	c.T.Helper()
	cfg := c.configuration(more...)
	name := fmt.Sprint(n)
	var now func() time.Time
	if c.now != nil {
		now = c.now(name)
	}
	return c.open(name, cluster.Machine{Addr: addr}, lateral.Config{Service: "s" + name, Host: "h" + name, CCF: cfg, Now: now})
}

// inside starts a node and returns its internal representation. The node is not kept in c.nodes.
func (c *services) inside(n int, more ...string) *node.Node {
	c.T.Helper()
	defer delete(c.nodes, fmt.Sprint(n))
	return node.OfNode(c.own(n, more...))
}

// configuration parses the base ccf with lines added or replaced. A key without the "jcs." prefix is
// an attribute of LTCP.
func (c *services) configuration(more ...string) *ccf.Config {
	c.T.Helper()
	lines := plain
	for _, l := range more {
		k, v, _ := strings.Cut(l, "=")
		if !strings.HasPrefix(k, "jcs.") {
			k = "jcs.auxiliary.LTCP.attributes." + k
		}
		if i := strings.Index(lines, k+"="); i >= 0 {
			lines = lines[:i] + lines[i+strings.Index(lines[i:], "\n")+1:]
		}
		lines += k + "=" + v + "\n"
	}
	cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(lines)})
	if err != nil {
		c.T.Fatal(err)
	}
	return cfg
}

// die disconnects a node from the network as if its process had crashed.
func (c *services) die(name string) { c.procs[name].Edge.Die() }

// kill simulates a crash of a node and removes it from c.nodes.
func (c *services) kill(name string) {
	c.procs[name].Kill()
	c.nodes[name].Close() // stop its goroutines; peers see no shutdown message
	delete(c.nodes, name)
}

func (c *services) stop(name string) {
	c.T.Helper()
	if err := c.nodes[name].Close(); err != nil {
		c.T.Error(err)
	}
	delete(c.nodes, name)
}

func (c *services) remove(name, region, key string) {
	c.T.Helper()
	if _, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Remove, Region: region, Key: key}); err != nil {
		c.T.Fatal(err)
	}
}

func (c *services) removePrefix(name, region, prefix string) {
	c.T.Helper()
	if _, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.RemovePrefix, Region: region, Key: prefix}); err != nil {
		c.T.Fatal(err)
	}
}

// local puts a value without notifying peers.
func (c *services) local(name, region, key, value string) {
	c.T.Helper()
	if _, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Region: region, Key: key, Value: cache.Value{Bytes: value}}); err != nil {
		c.T.Fatal(err)
	}
}

func (c *services) expect(name, region, key, want string) {
	c.T.Helper()
	if got := c.get(name, region, key); got != want {
		c.T.Errorf("%s holds %q as %s of %s, want %q", name, got, key, region, want)
	}
}

func (c *services) region(name, region string) cache.RegionStatus {
	c.T.Helper()
	for _, r := range c.nodes[name].Status().Regions {
		if r.Region == region {
			return r
		}
	}
	c.T.Fatalf("%s has no region %s", name, region)
	return cache.RegionStatus{}
}

func (c *services) counters(name string) map[string]int64 {
	return c.nodes[name].Status().Endpoints[0].Counters
}

func (c *services) until(most time.Duration, what string, ok func() bool) time.Duration {
	c.T.Helper()
	began := time.Now()
	for {
		synctest.Wait()
		if ok() {
			return time.Since(began)
		}
		if time.Since(began) > most {
			c.T.Fatalf("timed out after %v waiting for: %s", most, what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// within waits until every node reports the given number of nodes and no missing link. It returns the
// time taken.
func (c *services) within(most time.Duration, nodes int) time.Duration {
	c.T.Helper()
	return c.until(most, fmt.Sprintf("complete with %d nodes", nodes), func() bool {
		for _, n := range c.nodes {
			if st := n.Mesh(); len(st.Missing) > 0 || st.Nodes != nodes {
				return false
			}
		}
		return true
	})
}

// onePerPair fails unless there is exactly one connection per expected link.
func (c *services) onePerPair(want int) {
	c.T.Helper()
	got := c.Net.Established()
	for began := time.Now(); len(got) != want && time.Since(began) < time.Second; got = c.Net.Established() {
		time.Sleep(10 * time.Millisecond) // checking a configured address briefly opens an extra connection
	}
	if len(got) != want {
		c.T.Errorf("%d connections, want %d: %v", len(got), want, got)
	}
	for name, n := range c.nodes {
		for _, e := range n.Status().Endpoints {
			for _, r := range e.Matrix {
				if len(r.Down) != 0 {
					c.T.Errorf("%s has reasons for links that are up: %v", name, r.Down)
				}
			}
			if len(e.Members) != len(e.Links)+1 || len(e.Matrix) != len(e.Members) {
				c.T.Errorf("%s.%s: %d members, %d links, %d rows", name, e.Endpoint, len(e.Members), len(e.Links), len(e.Matrix))
			}
		}
	}
}

func inBubble(t *testing.T, f func(c *services)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(newServices(t)) })
}
