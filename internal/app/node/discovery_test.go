// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

// A way is a cluster with a random discovery configuration.
type way struct {
	*services
	rnd     *rand.Rand
	lines   []string // ccf lines for every node
	slow    bool     // packets take up to 80 ms
	named   bool     // TcpServers gives names
	listed  bool     // TcpServers is set
	adverts string   // AdvertiseHost: "", "name" or "address"
	sender  int      // the unlisted node with Receive=false, or 0
	at      map[int]netip.Addr
}

// newWay picks a random configuration in which all nodes can find each other.
func newWay(c *services, seed uint64, nodes int) *way {
	w := &way{services: c, rnd: rand.New(rand.NewPCG(seed, 7)), at: map[int]netip.Addr{}}
	c.Net.Seed(seed)
	if w.rnd.IntN(3) == 0 {
		w.sender = nodes
	}
	var list []string
	w.slow, w.named = w.rnd.IntN(2) == 0, w.rnd.IntN(2) == 0
	for i := 1; i <= nodes; i++ {
		w.move(i, hostAddr(i))
		switch {
		case i == w.sender:
		case w.named:
			list = append(list, fmt.Sprintf("ox%d:57462", i))
		default:
			list = append(list, hostAddr(i).String()+":57462")
		}
	}
	switch w.rnd.IntN(4) {
	case 0: // discovery only
	case 1: // discovery and a full list
		w.listed, w.lines = true, append(w.lines, "TcpServers="+strings.Join(list, ","))
	case 2: // discovery and a possibly partial list
		w.listed, w.lines = true, append(w.lines, "TcpServers="+strings.Join(list[:1+w.rnd.IntN(len(list))], ","))
	case 3: // no discovery
		w.listed, w.lines = true, append(w.lines, "TcpServers="+strings.Join(list, ","), "UdpDiscoveryEnabled=false")
	}
	if w.rnd.IntN(3) == 0 {
		w.lines = append(w.lines, "ClusterSecretFile="+secretFile(c.T, secret.New()))
	}
	w.adverts = []string{"", "", "name", "address"}[w.rnd.IntN(4)]
	return w
}

// move points the DNS name of node i at an address.
func (w *way) move(i int, to netip.Addr) {
	w.at[i] = w.Net.Host(to).Addr()
	w.Net.Name(fmt.Sprint("ox", i), to)
	if !w.slow {
		return
	}
	for _, other := range w.at {
		d := time.Duration(w.rnd.IntN(80)) * time.Millisecond
		w.Net.SetDelay(to, other, d)
		w.Net.SetDelay(other, to, d)
	}
}

func (w *way) open(i int) {
	lines := slices.Clone(w.lines)
	if i == w.sender {
		lines = append(lines, "Receive=false")
	}
	switch w.adverts {
	case "name":
		lines = append(lines, fmt.Sprint("AdvertiseHost=ox", i))
	case "address":
		lines = append(lines, "AdvertiseHost="+w.at[i].String())
	}
	w.ownAt(i, w.at[i], lines...)
}

// restart stops or kills a node, starts it again and describes what it did. A stopped node may change
// its address unless the ccf lists that address. The node with Receive=false is never killed: it has
// no listener by which peers could recognize its replacement.
func (w *way) restart(i int) string {
	said := "killed"
	if w.rnd.IntN(2) == 0 && i != w.sender {
		w.kill(fmt.Sprint(i))
	} else {
		said = "stopped"
		w.stop(fmt.Sprint(i))
		if (w.named || !w.listed) && w.rnd.IntN(2) == 0 {
			w.move(i, hostAddr(10+10*w.rnd.IntN(2)+i))
			said += ", back at " + w.at[i].String()
		}
	}
	time.Sleep(time.Duration(w.rnd.IntN(4)) * 700 * time.Millisecond)
	w.open(i)
	return said
}

// With any discovery configuration and any order of starts and restarts, the mesh becomes complete and
// has no duplicate member.
func TestEveryDiscoveryConfiguration(t *testing.T) {
	t.Parallel()
	for seed := range lab.Count[uint64](4, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(c *services) {
				nodes := 2 + int(seed%4)
				w := newWay(c, seed, nodes)
				t.Log(w.lines, w.adverts)
				for _, i := range w.rnd.Perm(nodes) {
					w.open(i + 1)
					time.Sleep(time.Duration(w.rnd.IntN(3)) * 400 * time.Millisecond)
				}
				w.settle(nodes)
				for range 3 {
					i := 1 + w.rnd.IntN(nodes)
					t.Log(i, w.restart(i))
					w.settle(nodes)
				}
			})
		})
	}
}

func (w *way) settle(nodes int) {
	w.T.Helper()
	w.within(8*time.Second, nodes)
	time.Sleep(time.Second)
	w.within(0, nodes)
	w.onePerPair(nodes * (nodes - 1) / 2)
}
