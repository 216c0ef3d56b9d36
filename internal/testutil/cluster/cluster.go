// SPDX-License-Identifier: Apache-2.0

// Package cluster runs hosts within a test's process, on a network and disks in memory, and in
// virtual time. By default they are what lateral invite and lateral join make: two hosts with
// ordered databases, encrypted links, data on disk and a Redis listener each.
//
//	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
//		c.Client(2).Expect("#1", "INCR", "n")
//		c.Kill(c.AwaitPrimary())
//		c.Client(2).Expect("#2", "INCR", "n")
//	})
//
// Hosts are numbered from 1, and the first is the primary of a new cluster. To add a host, start a
// new number. Net and Disks have the faults of the network and the disks. Goroutines cannot be
// paused, so a test of a pause needs the cluster of package process.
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
	// Hop is the time that a packet takes from one host to another, until Delay changes it.
	Hop = 500 * time.Microsecond

	// RedisPort is where each host serves clients.
	RedisPort = 6379
	// TrustedPort stands for the socket of lateral backup and lateral import.
	TrustedPort = 6380
)

// A Cluster is hosts on one network. Those of its methods that start or end nodes belong to the
// goroutine of the test.
type Cluster struct {
	Options // a change applies to the hosts that start afterwards

	T     testing.TB
	Net   *memnet.Net
	Nodes map[int]*Node       // of the hosts that run
	Disks map[int]*memfs.Disk // a host without one gets an empty disk when it starts
	Dir   func() string       // a real directory, below which host 1 has its RDB files in h1

	delaysSetUpTo int                   // the hosts up to this number have their delays
	started       map[int]bool          // the hosts that have spent their right to found
	parked        map[int]resp.Handover // see StopForRestart
}

// Run runs a test in virtual time, once all hosts are ready and agree on the primary, if any.
func Run(t *testing.T, o Options, test func(c *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		if o.SimulatesTier {
			t.Cleanup(func() { time.Sleep(2 * time.Second) }) // Valkey's client leaves a sleeping goroutine after a failure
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

// New returns a cluster in which nothing runs yet. Outside of a synctest bubble it has real time,
// which a test with real sockets or servers needs.
func New(t testing.TB, o Options) *Cluster {
	return &Cluster{Options: o, T: t, Net: memnet.New(), Nodes: map[int]*Node{}, Disks: map[int]*memfs.Disk{}, Dir: sync.OnceValue(t.TempDir),
		started: map[int]bool{}, parked: map[int]resp.Handover{}}
}

// Addr returns the address of a host. Its network is reserved for documentation, because an invited
// node skips the addresses of the real machine.
func Addr(host int) netip.Addr { return netip.AddrFrom4([4]byte{198, 51, 100, byte(host)}) }

// UpTo returns the hosts from 1 to n.
func UpTo(n int) (hosts []int) {
	for host := 1; host <= n; host++ {
		hosts = append(hosts, host)
	}
	return hosts
}

// Running returns the hosts that run, in ascending order.
func (c *Cluster) Running() []int { return slices.Sorted(maps.Keys(c.Nodes)) }

// Start starts the node of a host, and its Redis listeners. It does not wait for readiness.
func (c *Cluster) Start(host int) {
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
	}
	n, err := c.Open(machine, c.nodeConfig(host, settings))
	c.check(err)
	c.Nodes[host], c.started[host] = n, true
	c.serve(host, plan)
}

// originOf lets only the first start of a host found a cluster, as lateral invite and lateral join do.
func (c *Cluster) originOf(host int) membership.Origin {
	switch {
	case c.Uninvited:
		return membership.Unmanaged
	case c.started[host]:
		return membership.Entered
	}
	return membership.Granted
}

// Boot starts hosts at once, and waits until they are ready.
func (c *Cluster) Boot(hosts ...int) {
	c.T.Helper()
	for _, host := range hosts {
		c.Start(host)
	}
	for _, host := range hosts {
		c.AwaitReady(host)
	}
}

// AwaitReady waits for at most a minute.
func (c *Cluster) AwaitReady(host int) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.Nodes[host].WaitReady(ctx); err != nil {
		c.T.Fatalf("h%d: %v", host, err)
	}
}

// AwaitPrimary waits until all hosts that run are ready and name the same primary, and returns it.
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

// Replicas waits as AwaitPrimary does, and returns the other hosts.
func (c *Cluster) Replicas() []int {
	c.T.Helper()
	primary := c.AwaitPrimary()
	return slices.DeleteFunc(c.Running(), func(host int) bool { return host == primary })
}

// Dial connects a program on a host to a port of that host.
func (c *Cluster) Dial(ctx context.Context, host int, port uint16) (net.Conn, error) {
	return c.Net.Host(Addr(host)).Dial(ctx, netip.AddrPortFrom(Addr(host), port).String())
}

// Client returns a new Redis client on a host, with a deadline in ten minutes.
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
