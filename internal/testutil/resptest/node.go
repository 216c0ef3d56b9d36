// SPDX-License-Identifier: Apache-2.0

// Package resptest runs Redis commands in tests without a server or a socket. It provides a node, a
// client that calls the command implementations directly, and a reader for scenario files, which
// list requests and their expected replies.
package resptest

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/memnet"
)

const config = `jcs.default=
jcs.default.cacheattributes.MaxObjects=100000
jcs.default.elementattributes.IsEternal=true
jcs.region.Replicated=LTCP
jcs.region.Replicated.cacheattributes.Mode=replicate
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462
jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780
`

// A Node is a single Lateral node on an in-memory network. The region named "Replicated" has
// Mode=replicate, and all other regions are local.
type Node struct {
	t    testing.TB
	node *lateral.Node
}

// noPeers is a network that shortens the node's search for peers at startup from a second to a
// millisecond.
type noPeers struct{ *memnet.Edge }

func (noPeers) DiscoveryTime() time.Duration { return time.Millisecond }

// NewNode opens a node and waits until it is ready. The node is closed when the test ends.
func NewNode(t testing.TB) *Node {
	t.Helper()
	file, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(config)})
	if err != nil {
		t.Fatal(err)
	}
	n, err := lateral.Open(context.Background(), lateral.Config{
		Service: "test",
		Host:    "h1",
		CCF:     file,
		Network: noPeers{memnet.New().Host(netip.MustParseAddr("10.0.0.1")).Edge()},
		Logger:  slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return &Node{t, n}
}

// Backend returns a region as a keyspace backend. If inPlace is set, commands may access the
// region's memory directly. Fuzz targets call Backend, so it uses n.t only to report failures.
func (n *Node) Backend(region string, inPlace bool) keyspace.Backend {
	store, err := databases.OpenStore(node.OfNode(n.node), region)
	if err != nil {
		n.t.Fatal(err)
	}
	if err := store.AwaitLoaded(context.Background()); err != nil {
		n.t.Fatal(err)
	}
	backend := keyspace.Backend{Store: store}
	if inPlace {
		backend.Memory = databases.DirectMemory(store)
	}
	return backend
}

// Keyspace returns a keyspace for a mapping of database numbers to regions, such as "0=A,1=B". It
// calls open to get the backend of each region.
func Keyspace(t testing.TB, mapping string, open func(region string) keyspace.Backend) *keyspace.Keyspace {
	t.Helper()
	m, err := keyspace.ParseMap(mapping)
	if err != nil {
		t.Fatal(err)
	}
	k, err := keyspace.New(keyspace.Config{
		Map:        m,
		Open:       func(region string) (keyspace.Backend, error) { return open(region), nil },
		FetchLimit: func() int { return cache.MaxValue },
	})
	if err != nil {
		t.Fatal(err)
	}
	return k
}
