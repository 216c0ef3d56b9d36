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
	"lateral/beacon"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/db/membership"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
)

// A Machine is what a node runs on.
type Machine struct {
	Addr        netip.Addr
	Disk        *memfs.Disk // nil is the real file system
	NoMulticast bool
	// Discovery is how long a node looks for earlier ones; 0 is the usual second. In real time, the
	// first nodes of a test can do without.
	Discovery time.Duration
	// Suspended is how much of the steps of its clock is time that has passed; nil is none.
	Suspended func() time.Duration
	// Origin is what lateral run would find out about the files of the node.
	Origin membership.Origin
	// SimulatesTier puts the servers of the cluster's tier on the network in memory, in place of the real one.
	SimulatesTier bool
	// Heap is nil for a node within an application.
	Heap limits.Heap
}

// A Node is one run of a program that has a node.
type Node struct {
	*lateral.Node
	Edge   *memnet.Edge
	Server *resp.Server // nil before Serve
	// StopServer delivers the replies that are under way, and ends the connections of clients.
	StopServer func()

	t      testing.TB
	disk   *memfs.Disk
	log    *nodeLog
	logger *slog.Logger
	cancel context.CancelFunc
}

// Open opens a node on the cluster's network, as a Go program would. It is for what Options cannot
// describe, such as several services on a host. The node is not in Nodes, and ends with the test.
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
	})
	return n, nil
}

// Kill lets nothing of the node reach the network or a disk in memory any more. Close waits for its
// goroutines.
func (n *Node) Kill() {
	n.Edge.Die()
	if n.disk != nil {
		n.disk.Kill()
		n.disk = nil // the next node of the host may have it by the time of another call
	}
	n.cancel()
	go n.StopServer()
}

// Log returns what the node has logged, unless it was given a logger.
func (n *Node) Log() string {
	n.log.mu.Lock()
	defer n.log.mu.Unlock()
	return n.log.text.String()
}

// ServerConfig returns that of lateral run, without its flags and metrics.
func (n *Node) ServerConfig(plan databases.Plan) resp.Config {
	config := plan.ServerConfig(n.Node)
	config.Logger = n.logger
	config.Open = func(name string) (keyspace.Store, error) {
		store, err := n.Store(name)
		if err != nil {
			return nil, err
		}
		return store.Unencoded(), nil
	}
	config.Memory = directMemory
	return config
}

// directMemory returns nil for a store that a test has wrapped, so that no access bypasses it.
func directMemory(s keyspace.Store) *keyspace.Memory {
	store, ok := s.(*lateral.Store)
	if !ok {
		return nil
	}
	r := node.OfStore(store)
	if r.DirectMemory() == nil {
		return nil
	}
	return &keyspace.Memory{Region: r.DirectMemory(), Database: r.Database, Writable: r.Writable}
}

// Serve serves Redis clients, on listeners of Edge or on real ones.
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

// environment is a lateral.Network with the optional methods that package node looks for.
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

// privateGroups counts the groups that have only one node.
var privateGroups atomic.Int32

func (e environment) Multicast(c beacon.Config) (beacon.Conn, func(context.Context) error, error) {
	if e.machine.NoMulticast {
		c.Group = netip.AddrPortFrom(c.Group.Addr(), uint16(privateGroups.Add(1)))
	}
	return e.Edge.Multicast(c)
}

// nodeLog keeps the lines of a node, and copies them to the log of the test.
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

// Dedicated is the heap of a node that runs as a service does, without an application in its process. The nodes of
// a test share one real heap, so it measures nothing.
type Dedicated struct {
	Headroom int64 // what commands may take beside the keys, as in a container; 0 is ample
	// Free stands in for the measurement: it returns by how many bytes the process may grow at present. It may be nil.
	Free func() int64
}

// DataLimit gives the keys the same share as a library has.
func (Dedicated) DataLimit(limit int64) int64 { return limits.DataShare(limit) }

// Attach sets the headroom, and the stand-in for the heap.
func (d Dedicated) Attach(b *store.Budget) {
	if d.Headroom > 0 {
		b.SetHeadroom(d.Headroom)
	}
	if d.Free != nil {
		b.SetHeap(freeMemory(d.Free))
	}
}

// freeMemory is the store.Heap of Dedicated.Free.
type freeMemory func() int64

func (freeMemory) Throttle(int64, store.Step) {}

func (free freeMemory) Fits(size int64) bool { return size <= free() }
