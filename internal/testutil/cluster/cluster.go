// SPDX-License-Identifier: Apache-2.0

// Package cluster runs a Lateral cluster inside the test's own process, with an in-memory network,
// in-memory disks and the virtual time of testing/synctest. The default cluster is the one that
// "lateral invite" and "lateral join" set up: two hosts with replicated databases, encrypted links,
// persistence and a Redis listener on each host.
//
//	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
//		c.Client(2).Expect("#1", "INCR", "n")
//		c.Kill(c.AwaitPrimary())
//		c.Client(2).Expect("#2", "INCR", "n")
//	})
//
// Hosts are numbered from 1, and host 1 is the primary of a new cluster. To add a host, call Start
// or Boot with a new number. Cluster.Net and Cluster.Disks inject network and disk faults.
// Goroutines cannot be paused, so a test that pauses a host must use package process, which runs
// real processes.
package cluster

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/db/membership"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/respconn"
)

const (
	// Hop is the default one-way latency between two hosts. Cluster.Delay overrides it.
	Hop = 500 * time.Microsecond

	// RedisPort is the port on which each host serves Redis clients.
	RedisPort = 6379
	// TrustedPort replaces the local socket that "lateral backup" and "lateral import" connect to.
	TrustedPort = 6380
)

// A Cluster is a set of hosts on one in-memory network. Only the test's goroutine may call the
// methods that start or stop nodes.
type Cluster struct {
	Options // Changes to Options apply to hosts that start afterwards.

	T     testing.TB
	Net   *memnet.Net
	Nodes map[int]*Node // the running nodes, by host number
	// Disks holds each host's disk, by host number. Start creates an empty disk for a host that has
	// none.
	Disks map[int]*memfs.Disk
	// Dir returns a real temporary directory. Host N saves its RDB files in the subdirectory hN.
	Dir func() string

	delaysSetUpTo int // the highest host number for which initDelays has set the latencies
	// started records the hosts that have started before, and so may not found a new cluster.
	started map[int]bool
	// parked holds the clients that StopForRestart has saved for each host's next start.
	parked map[int]resp.Handover
}

// Run starts a cluster in virtual time and calls test once all hosts are ready. If the cluster has
// a replicated database, Run also waits until the hosts agree on the primary.
func Run(t *testing.T, o Options, test func(c *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		if o.SimulatesTier {
			// The Valkey client leaves a sleeping goroutine behind after a failure. Let it finish
			// before the synctest bubble ends.
			t.Cleanup(func() { time.Sleep(2 * time.Second) })
		}
		c := New(t, o)
		defer c.killAll()
		hosts := UpTo(cmp.Or(o.Hosts, 2))
		if o.Together {
			c.Boot(hosts...)
		} else {
			for _, host := range hosts {
				c.Boot(host)
			}
		}
		if c.Nodes[1].Status().Order != nil {
			c.AwaitPrimary()
		}
		test(c)
	})
}

// New returns a cluster with no running hosts. Outside a synctest bubble the cluster runs in real
// time, which tests with real sockets or servers need.
func New(t testing.TB, o Options) *Cluster {
	return &Cluster{Options: o, T: t, Net: memnet.New(), Nodes: map[int]*Node{}, Disks: map[int]*memfs.Disk{}, Dir: sync.OnceValue(t.TempDir),
		started: map[int]bool{}, parked: map[int]resp.Handover{}}
}

// Addr returns the IP address of a host. The addresses come from a range reserved for
// documentation, because a node that joins by invitation skips addresses that belong to the real
// machine.
func Addr(host int) netip.Addr { return netip.AddrFrom4([4]byte{198, 51, 100, byte(host)}) }

// UpTo returns the host numbers from 1 to n.
func UpTo(n int) (hosts []int) {
	for host := 1; host <= n; host++ {
		hosts = append(hosts, host)
	}
	return hosts
}

// Running returns the numbers of the running hosts, in ascending order.
func (c *Cluster) Running() []int { return slices.Sorted(maps.Keys(c.Nodes)) }

// Start starts the node of a host, and its Redis listeners. It does not wait for readiness.
func (c *Cluster) Start(host int) {
	c.T.Helper()
	c.check(c.TryStart(host))
}

// TryStart starts a host without waiting until it is ready, and returns the error with which the node refuses to start.
func (c *Cluster) TryStart(host int) error {
	c.T.Helper()
	c.initDelays(host)
	if c.Disks[host] == nil {
		c.Disks[host] = memfs.New()
	}
	settings, plan, err := c.Settings(host)
	c.check(err)
	machine := Machine{Addr: Addr(host), Disk: c.Disks[host], NoMulticast: c.Named > 0, Suspended: c.suspensionOf(host), Origin: c.originOf(host),
		SimulatesTier: c.SimulatesTier}
	if host != c.Embedded {
		machine.Heap = Dedicated{Headroom: c.Headroom[host], Free: c.Free[host]}
		if c.OpenWitness != nil {
			machine.OpenWitness = c.OpenWitness(host)
		}
	}
	n, err := c.Open(machine, c.nodeConfig(host, settings))
	if err != nil {
		return err
	}
	c.Nodes[host], c.started[host] = n, true
	c.serve(host, plan)
	return nil
}

// originOf returns where the host's configuration appears to come from. As after "lateral invite"
// and "lateral join", an invited host may found a cluster only on its first start.
func (c *Cluster) originOf(host int) membership.Origin {
	switch {
	case c.Uninvited:
		return membership.Unmanaged
	case c.started[host]:
		return membership.Entered
	}
	return membership.Granted
}

// Boot starts all the given hosts, and then waits until each is ready.
func (c *Cluster) Boot(hosts ...int) {
	c.T.Helper()
	for _, host := range hosts {
		c.Start(host)
	}
	for _, host := range hosts {
		c.AwaitReady(host)
	}
}

// AwaitReady waits until a host is ready, and fails the test if that takes more than a minute.
func (c *Cluster) AwaitReady(host int) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.Nodes[host].WaitReady(ctx); err != nil {
		c.T.Fatalf("h%d: %v", host, err)
	}
}

// AwaitPrimary waits until all running hosts are ready and agree on the primary, and returns the
// primary's host number. It fails the test after about 20 seconds.
func (c *Cluster) AwaitPrimary() int {
	c.T.Helper()
	names := map[string]bool{}
	for range 1000 {
		clear(names)
		primary, ready := 0, true
		for host, n := range c.Nodes {
			st := n.Status().Order
			if st == nil {
				c.T.Fatalf("h%d has no ordered region", host)
			}
			names[st.Primary] = true
			ready = ready && n.Ready() == nil
			if st.IsPrimary {
				primary = host
			}
		}
		if ready && len(names) == 1 && !names[""] && primary != 0 {
			return primary
		}
		time.Sleep(20 * time.Millisecond)
	}
	c.T.Fatalf("the hosts name the primaries %v", names)
	return 0
}

// Replicas waits until the running hosts agree on the primary, and returns all running hosts except
// the primary.
func (c *Cluster) Replicas() []int {
	c.T.Helper()
	primary := c.AwaitPrimary()
	return slices.DeleteFunc(c.Running(), func(host int) bool { return host == primary })
}

// Dial connects to a port on a host, as an application running on the same host would.
func (c *Cluster) Dial(ctx context.Context, host int, port uint16) (net.Conn, error) {
	return c.Net.Host(Addr(host)).Dial(ctx, netip.AddrPortFrom(Addr(host), port).String())
}

// Client returns a new Redis client connected to a host. The connection's deadline is ten minutes
// from the call.
func (c *Cluster) Client(host int) *respconn.Conn {
	c.T.Helper()
	conn, err := c.Dial(context.Background(), host, RedisPort)
	c.check(err)
	conn.SetDeadline(time.Now().Add(10 * time.Minute))
	return respconn.New(c.T, conn)
}

func (c *Cluster) check(err error) {
	if err != nil {
		c.T.Helper()
		c.T.Fatal(err)
	}
}
