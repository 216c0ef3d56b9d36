// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/cluster/beacon"
	"lateral/internal/db/membership"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/resp"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
)

// A Machine describes the simulated environment in which Cluster.Open runs a node.
type Machine struct {
	Addr        netip.Addr
	Disk        *memfs.Disk // nil selects the real file system
	NoMulticast bool
	// Discovery is how long a starting node looks for existing nodes. Zero selects the default of
	// one second. A test in real time can shorten it for the first nodes, which have no peers to
	// find.
	Discovery time.Duration
	// Suspended returns how long the machine has been suspended in total. The node treats that much
	// of a jump in its clock as time that really passed. If Suspended is nil, the machine is never
	// suspended.
	Suspended func() time.Duration
	// Origin says what wrote the node's configuration, which "lateral run" would determine from the
	// files.
	Origin membership.Origin
	// SimulatesTier makes the node dial the tier's servers on the in-memory network instead of the
	// real network.
	SimulatesTier bool
	// Heap manages the memory of a standalone service. It is nil for a node embedded in an
	// application.
	Heap limits.Heap
	// OpenWitness replaces the SQL drivers of a standalone service. It may be nil.
	OpenWitness witnessadmin.Opener
}

// A Node is a lateral.Node together with its simulated process. Restarting a host creates a new
// Node.
type Node struct {
	*lateral.Node
	Edge   *memnet.Edge
	Server *resp.Server // nil before Serve
	// StopServer delivers the pending replies and closes the client connections.
	StopServer func()

	t      testing.TB
	disk   *memfs.Disk
	log    *nodeLog
	logger *slog.Logger
	cancel context.CancelFunc
}

// Open opens a node on the cluster's network, as a Go program that embeds Lateral would. Use it for
// setups that Options cannot describe, such as several services on one host. The node is not added
// to Nodes, and is closed when the test ends.
func (c *Cluster) Open(m Machine, config lateral.Config) (*Node, error) {
	ctx, cancel := context.WithCancel(context.Background())
	n := &Node{Edge: c.Net.Host(m.Addr).Edge(), StopServer: func() {}, t: c.T, disk: m.Disk, cancel: cancel}
	n.log = &nodeLog{t: c.T, name: path.Join(config.Host, config.Service)}
	n.logger = cmp.Or(config.Logger, slog.New(slog.NewTextHandler(n.log, nil)))
	env := environment{Edge: n.Edge, machine: m, fs: vfs.OS{}}
	if m.Disk != nil {
		env.fs = m.Disk.Mount()
	}
	config.Network, config.Logger = env, n.logger
	ctx = witnessadmin.WithOpener(ctx, m.OpenWitness)
	var err error
	n.Node, err = lateral.Open(node.WithLinkFirst(membership.WithOrigin(limits.WithHeap(ctx, m.Heap), m.Origin), func() {}), config)
	if err != nil {
		cancel()
		return nil, err
	}
	c.T.Cleanup(func() {
		n.Kill()
		n.StopServer()
		n.Close()
		// A link that breaks for this reason returns at once, so a test could pass without noticing.
		if strings.Contains(n.Log(), "a frame of unknown type") {
			c.T.Errorf("%s was sent a frame of a protocol that it does not speak", n.log.name)
		}
	})
	return n, nil
}

// Kill simulates a crash by cutting the node off from the network and from its in-memory disk. It
// does not wait for the node's goroutines to exit; Close does.
func (n *Node) Kill() {
	n.Edge.Die()
	if n.disk != nil {
		n.disk.Kill()
		// Forget the disk, so that a second Kill cannot affect the host's next node, which uses the
		// same disk.
		n.disk = nil
	}
	n.cancel()
	go n.StopServer()
}

// Log returns the node's log output so far. It is empty if the node was opened with its own
// Config.Logger.
func (n *Node) Log() string {
	n.log.mu.Lock()
	defer n.log.mu.Unlock()
	return n.log.text.String()
}

// ServerConfig returns the Redis server configuration that "lateral run" would use, without the
// command-line flags and metrics.
func (n *Node) ServerConfig(plan databases.Plan) resp.Config {
	config := plan.ServerConfig(n.Node)
	config.Logger = n.logger
	config.Open = databases.StoreOpener(node.OfNode(n.Node))
	config.Memory = databases.DirectMemory
	return config
}

// Serve starts a Redis server in the background. The listeners may come from n.Edge or be real
// sockets.
func (n *Node) Serve(config resp.Config, listeners ...net.Listener) {
	n.t.Helper()
	server, err := resp.New(config)
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := server.Run(ctx, listeners...)
		if err != nil && !n.Edge.Dead() {
			n.t.Error(err)
		}
	}()
	n.Server = server
	n.StopServer = func() {
		cancel()
		<-done
	}
}

// environment is a nodeenv.Network with the optional methods that package node looks for.
type environment struct {
	*memnet.Edge
	machine Machine
	fs      vfs.FS
}

func (e environment) FS() vfs.FS                   { return e.fs }
func (e environment) DiscoveryTime() time.Duration { return e.machine.Discovery }

func (e environment) TierDialer() func(context.Context, string) (net.Conn, error) {
	if !e.machine.SimulatesTier {
		return nil
	}
	return e.Dial
}

func (e environment) Suspended() time.Duration {
	if e.machine.Suspended == nil {
		return 0
	}
	return e.machine.Suspended()
}

// privateGroups numbers the multicast groups of machines with NoMulticast. Each such node joins a
// group with a port of its own, so it hears no other node.
var privateGroups atomic.Int32

func (e environment) Multicast(c beacon.Config) (beacon.Conn, func(context.Context) error, error) {
	if e.machine.NoMulticast {
		c.Group = netip.AddrPortFrom(c.Group.Addr(), uint16(privateGroups.Add(1)))
	}
	return e.Edge.Multicast(c)
}

// nodeLog records a node's log output and copies each line to the test's log.
type nodeLog struct {
	t    testing.TB
	name string
	mu   sync.Mutex
	text strings.Builder
}

func (l *nodeLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t.Output().Write(append([]byte(l.name+" "), line...))
	return l.text.Write(line)
}

// Dedicated is a fake limits.Heap for a node that runs as a standalone service, with no application
// in its process. All nodes of a test share one real heap, so Dedicated does not measure memory
// use.
type Dedicated struct {
	// Headroom is the number of bytes that commands may use in addition to the stored keys, as
	// under a container's memory limit. Zero leaves plenty.
	Headroom int64
	// Free replaces the heap measurement: it returns the number of bytes by which the process may
	// still grow. It may be nil.
	Free func() int64
}

// DataLimit returns the part of a memory limit that keys may use. The share is the same as for an
// embedded node.
func (Dedicated) DataLimit(limit int64) int64 { return limits.DataShare(limit) }

// Attach applies Headroom and Free to a memory budget.
func (d Dedicated) Attach(b *store.Budget) {
	if d.Headroom > 0 {
		b.SetHeadroom(d.Headroom)
	}
	if d.Free != nil {
		b.SetHeap(freeMemory(d.Free))
	}
}

// freeMemory adapts Dedicated.Free to the store.Heap interface.
type freeMemory func() int64

func (freeMemory) Throttle(int64, store.Step) {}

func (free freeMemory) Fits(size int64) bool { return size <= free() }
