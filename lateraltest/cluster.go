// SPDX-License-Identifier: Apache-2.0

package lateraltest

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/ccf"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
)

// MaxNodes is the maximum number of nodes in a cluster.
const MaxNodes = 100

// Timeouts, which are in virtual time inside a synctest bubble.
const (
	startMax = time.Minute // for WaitComplete, which New calls
	// convergeMax limits AssertConverged. It is longer than the one-minute interval at which
	// replicas are synchronized.
	convergeMax = 2 * time.Minute
)

// Default is the cache.ccf that New uses if it is given no files. Undeclared regions replicate
// their values. The region Invalidated sends only removals to peers. Writes do not wait for peers,
// except in the region Sessions, where a put returns only when one other node has the value.
const Default = `jcs.default=MESH
jcs.default.cacheattributes.Acks=0
jcs.region.Invalidated=MESH
jcs.region.Invalidated.elementattributes=org.apache.jcs.engine.ElementAttributes
jcs.region.Invalidated.elementattributes.IsLateral=false
jcs.region.Sessions=MESH
jcs.region.Sessions.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Sessions.cacheattributes.MaxObjects=100000
jcs.region.Sessions.cacheattributes.Acks=1
jcs.auxiliary.MESH=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.MESH.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.MESH.attributes.TcpListenerPort=57462
jcs.auxiliary.MESH.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.MESH.attributes.UdpDiscoveryPort=6780
jcs.auxiliary.MESH.attributes.UdpDiscoveryEnabled=true
jcs.auxiliary.MESH.attributes.IssueRemoveOnPut=false
`

// A Cluster is a set of nodes, numbered from 0, each on its own simulated host. Call its methods
// from the test's goroutine, because they end the test with t.Fatal if they fail.
type Cluster struct {
	t     testing.TB
	net   *memnet.Net
	files []ccf.Source
	nodes []*testHost
}

// A testHost is one simulated host, and the node that runs on it.
type testHost struct {
	node   *lateral.Node // nil after Kill or Stop
	edge   *memnet.Edge
	cancel context.CancelFunc
	disk   *memfs.Disk // holds the state directory, and survives restarts of the node
}

// A machine is the network and the disk of a node.
type machine struct {
	*memnet.Edge
	fs vfs.FS
}

func (m machine) FS() vfs.FS { return m.fs }

// New starts a cluster, and returns when all nodes are linked and ready. The cluster is shut down
// when the test ends. Every node reads the given files, such as your program's own cache.ccf, or
// [Default] if there are none. Their regions, ports and multicast groups apply, but interface names
// are ignored.
func New(t testing.TB, nodes int, files ...ccf.Source) *Cluster {
	t.Helper()
	if nodes < 1 || nodes > MaxNodes {
		t.Fatalf("lateraltest: a cluster of %d nodes: it must have 1 to %d", nodes, MaxNodes)
	}
	if len(files) == 0 {
		files = []ccf.Source{{Name: "lateraltest.ccf", Data: []byte(Default)}}
	}
	c := &Cluster{t: t, net: memnet.New(), files: files}
	t.Cleanup(c.close)
	for range nodes {
		c.nodes = append(c.nodes, &testHost{disk: memfs.New()})
		c.start(len(c.nodes) - 1)
	}
	c.WaitComplete()
	return c
}

// close kills all nodes. A graceful stop would wait for peers that are stopping too.
func (c *Cluster) close() {
	for i := range c.nodes {
		if c.nodes[i].node != nil {
			c.Kill(i)
		}
	}
}

func addr(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}) }

func (c *Cluster) start(i int) {
	c.t.Helper()
	cfg, err := ccf.Parse(c.files...)
	if err != nil {
		c.t.Fatal(err)
	}
	m, name := c.nodes[i], fmt.Sprint("node", i)
	m.edge = c.net.Host(addr(i)).Edge()
	ctx, cut := context.WithCancel(context.Background())
	n, err := lateral.Open(ctx, lateral.Config{Service: name, Host: fmt.Sprint("host", i), CCF: cfg, StateDir: "/state",
		Network: machine{m.edge, m.disk.Mount()},
		Logger:  slog.New(slog.NewTextHandler(c.t.Output(), nil)).With("node", i)})
	if err != nil {
		cut()
		c.t.Fatal(err)
	}
	m.node, m.cancel = n, cut
}

// Len returns how many nodes there are, running or not.
func (c *Cluster) Len() int { return len(c.nodes) }

// Node returns node i. It fails the test if that node is not running.
func (c *Cluster) Node(i int) *lateral.Node {
	c.t.Helper()
	if i < 0 || i >= len(c.nodes) {
		c.t.Fatalf("lateraltest: node %d of %d: they are numbered from 0", i, len(c.nodes))
	}
	if c.nodes[i].node == nil {
		c.t.Fatalf("lateraltest: node %d is not running: it was killed or stopped, Restart(%d) starts it", i, i)
	}
	return c.nodes[i].node
}

// In returns the named region of node i, with values encoded by codec. It waits until the region is
// loaded, so that a fault that the test injects next does not block the first call on the region.
func In[V any](c *Cluster, i int, region string, codec lateral.Codec[V]) *lateral.Region[V] {
	c.t.Helper()
	r, err := lateral.In(c.Node(i), region, codec)
	if err != nil {
		c.t.Fatal(err)
	}
	if store, err := c.Node(i).Store(region); err == nil {
		// Ignore the error. If a fault is already active, the test's first call fails in the same
		// way.
		node.OfStore(store).AwaitLoaded(context.Background())
	}
	return r
}

// running returns the nodes that run.
func (c *Cluster) running() (out []*lateral.Node) {
	for _, m := range c.nodes {
		if m.node != nil {
			out = append(out, m.node)
		}
	}
	return out
}

// WaitComplete waits until every running node is ready and linked with every other. After a minute
// it fails the test, and reports what is missing.
func (c *Cluster) WaitComplete() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startMax)
	defer cancel()
	nodes := c.running()
	for _, n := range nodes {
		if err := n.WaitComplete(ctx, len(nodes)); err != nil {
			c.t.Fatalf("lateraltest: the mesh is not complete: %v", err)
		}
		if err := n.WaitReady(ctx); err != nil {
			c.t.Fatalf("lateraltest: %v", err)
		}
	}
}
