// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// floating is a virtual IP address that tests route to different hosts.
var floating = netip.AddrFrom4([4]byte{10, 0, 0, 100})

// listed returns ccf attributes that disable multicast discovery and list addrs as static peers.
func listed(addrs ...netip.Addr) []string {
	list := ""
	for i, a := range addrs {
		if i > 0 {
			list += ","
		}
		list += a.String() + ":57462"
	}
	return []string{"UdpDiscoveryEnabled=false", "TcpServers=" + list}
}

// joined waits until all nodes are connected, and checks a second later that each pair has exactly one connection.
func (c *services) joined(most time.Duration, nodes int) {
	c.T.Helper()
	c.within(most, nodes)
	time.Sleep(time.Second)
	c.within(0, nodes)
	c.onePerPair(nodes * (nodes - 1) / 2)
}

// When a configured address moves between running members, both remain members, whichever dials first.
func TestFloatingAddress(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(c *services) {
				rnd := rand.New(rand.NewPCG(seed, 1))
				owner := hostAddr(1)
				lead := func(to netip.Addr) { c.Net.Lead(floating, func(netip.Addr) netip.Addr { return to }) }
				lead(owner)
				for i := 1; i <= 3; i++ {
					c.own(i, listed(floating)...)
					time.Sleep(time.Duration(rnd.IntN(1500)) * time.Millisecond)
				}
				for range 3 {
					next := hostAddr(1 + rnd.IntN(3))
					c.Net.Cut(owner, next) // moving an address breaks its connections
					lead(next)
					owner = next
					time.Sleep(time.Duration(rnd.IntN(4000)) * time.Millisecond)
				}
				c.joined(15*time.Second, 3)
			})
		})
	}
}

// All nodes find each other through one round-robin address, which sometimes leads a node to itself.
func TestSeedInTurn(t *testing.T) {
	for seed := range lab.Count[uint64](2, 8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(c *services) {
				rnd := rand.New(rand.NewPCG(seed, 2))
				// Each node dials the members in turn from a random start. With fully random targets, the nodes could
				// stay split into two pairs indefinitely.
				turns := map[netip.Addr]*atomic.Int64{}
				for i := 1; i <= 4; i++ {
					turns[hostAddr(i)] = new(atomic.Int64)
					turns[hostAddr(i)].Store(2 * rnd.Int64N(4))
				}
				c.Net.Lead(floating, func(from netip.Addr) netip.Addr {
					dial := turns[from].Add(1) / 2 // memnet calls this function twice per dial
					return hostAddr(1 + int(dial%4))
				})
				for i := 1; i <= 4; i++ {
					c.own(i, listed(floating)...)
				}
				c.joined(30*time.Second, 4)
			})
		})
	}
}

// If a new node takes over the advertised address of a member that is still running, both are members.
func TestAddressChangesHands(t *testing.T) {
	inBubble(t, func(c *services) {
		old, moved := hostAddr(22), hostAddr(2)
		c.Net.Lead(old, func(netip.Addr) netip.Addr { return moved })
		for i := 1; i <= 2; i++ {
			c.own(i, append(listed(hostAddr(1), old), "AdvertiseHost="+map[int]string{1: hostAddr(1).String(), 2: old.String()}[i])...)
		}
		c.within(5*time.Second, 2)
		c.Net.Cut(hostAddr(1), moved)
		c.Net.Lead(old, func(netip.Addr) netip.Addr { return hostAddr(3) })
		c.own(3, append(listed(hostAddr(1), old), "AdvertiseHost="+old.String())...)
		c.joined(30*time.Second, 3)
	})
}

// A container behind NAT is a separate member, even if it shares its source address and port number
// with another member.
func TestContainerBehindMember(t *testing.T) {
	inBubble(t, func(c *services) {
		container := netip.AddrFrom4([4]byte{172, 17, 0, 2})
		c.Net.Masquerade(container, hostAddr(2))
		c.own(1)
		c.own(2)
		c.within(5*time.Second, 2)
		c.ownAt(3, container, listed(hostAddr(1))...)
		c.joined(15*time.Second, 3)
	})
}

// Two containers behind different NAT hosts are distinct members. They cannot reach each other, so no
// node reports a complete mesh.
func TestSameAddressBehindTwo(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 2; i++ {
			c.own(i)
		}
		for i := 3; i <= 4; i++ {
			container := netip.AddrFrom4([4]byte{172, 17, 0, byte(i)})
			c.Net.Masquerade(container, hostAddr(i-2))
			c.ownAt(i, container, listed(hostAddr(i-2))...)
		}
		time.Sleep(20 * time.Second)
		for name, n := range c.nodes {
			if st := n.Mesh(); st.Complete || st.Expected != 6 || st.Present != 5 {
				t.Errorf("%s sees %d of %d links, complete: %v", name, st.Present, st.Expected, st.Complete)
			}
		}
	})
}

// A partitioned member that was forgotten by mistake rejoins when the network recovers. It keeps its
// writes and does not resurrect removed keys.
func TestWronglyForgotten(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i)
		}
		c.within(5*time.Second, 3)
		for _, key := range []string{"kept", "removed"} {
			c.put("1", "Rep", key, "old")
		}
		time.Sleep(5 * time.Second)
		c.Net.Partition(hostAddr(1), hostAddr(3))
		c.Net.Partition(hostAddr(2), hostAddr(3))
		time.Sleep(10 * time.Second)
		c.remove("1", "Rep", "removed")
		if _, err := c.nodes["1"].Forget("h3/s3"); err != nil {
			t.Fatal(err)
		}
		c.until(time.Minute, "forgotten that there was a removal", func() bool {
			return c.region("1", "Rep").Tombstones+c.region("2", "Rep").Tombstones == 0
		})
		c.put("3", "Rep", "own", "new")
		c.Net.HealAll()
		c.joined(30*time.Second, 3)
		for _, name := range []string{"1", "2", "3"} {
			c.expect(name, "Rep", "kept", "old")
			c.expect(name, "Rep", "removed", "")
			c.expect(name, "Rep", "own", "new")
		}
	})
}

// If the only listed address is a load balancer that routes each node to itself, no node reports that
// it is ready or complete.
func TestOnlyPeerIsItself(t *testing.T) {
	inBubble(t, func(c *services) {
		c.Net.Lead(floating, func(from netip.Addr) netip.Addr { return from })
		for i := 1; i <= 2; i++ {
			c.own(i, listed(floating)...)
		}
		time.Sleep(time.Minute)
		for name, n := range c.nodes {
			if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "clusterIP: None") {
				t.Errorf("%s is ready, or does not say why not: %v", name, err)
			}
			if st := n.Mesh(); st.Complete {
				t.Errorf("%s calls its mesh complete: %+v", name, st)
			}
		}
		c.Net.Lead(floating, func(netip.Addr) netip.Addr { return hostAddr(1) })
		c.joined(15*time.Second, 2)
		for name, n := range c.nodes {
			if err := n.Ready(); err != nil {
				t.Errorf("Ready on %s = %v, want nil", name, err)
			}
		}
	})
}

// A host whose peer list contains only its own address is ready and has a complete mesh.
func TestFirstHost(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, listed(hostAddr(1))...)
		time.Sleep(2 * time.Second)
		if err := c.nodes["1"].Ready(); err != nil || !c.nodes["1"].Mesh().Complete {
			t.Errorf("Ready = %v, mesh %+v, want ready and complete", err, c.nodes["1"].Mesh())
		}
	})
}

// A killed member whose port refuses connections does not delay the start of another node.
func TestReadyDespiteCrashedMember(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i, listed(hostAddr(1), hostAddr(2), hostAddr(3))...)
		}
		c.within(5*time.Second, 3)
		c.put("1", "Rep", "k", "v")
		c.kill("3")
		c.stop("2")
		c.own(2, listed(hostAddr(1), hostAddr(2), hostAddr(3))...)
		c.until(3*time.Second, "ready", func() bool { return c.nodes["2"].Ready() == nil })
		c.expect("2", "Rep", "k", "v")
	})
}

// A node whose TcpServers cannot be parsed is not ready, and reports why.
func TestUnreadableList(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, "UdpDiscoveryEnabled=false", "TcpServers=2001:db8::1:57462")
		time.Sleep(time.Minute)
		if err := c.nodes["1"].Ready(); err == nil || !strings.Contains(err.Error(), "TcpServers can't be read") || c.nodes["1"].Mesh().Complete {
			t.Errorf("Ready = %v, mesh %+v, want a TcpServers error and an incomplete mesh", err, c.nodes["1"].Mesh())
		}
	})
}
