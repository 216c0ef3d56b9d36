// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// A dial continues if the peer's ID becomes known while it is in progress, although the node with the larger
// ID would normally wait for the peer to dial.
func TestPeerIdentifiedDuringDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 50 * time.Millisecond
		n := memnet.New()
		a := newStation(t, n, 1, 2, func(c *Config) { c.DialGrace = time.Hour })
		b := newStation(t, n, 2, 1, func(c *Config) { c.DialGrace = time.Hour })
		n.SetDelay(at(1), at(2), delay)
		n.SetDelay(at(2), at(1), delay)
		a.book.fixed = []Peer{{Addrs: []string{b.addr}, Receive: true}}
		a.run()
		b.run()
		time.Sleep(delay) // the connection is on its way
		a.book.Bind(b.addr, b.id)
		t.Logf("linked after %v", settled(t, 8*delay, a, b))
		a.close()
		b.close()
	})
}

// Dialling an already linked peer records which peer owns the address, whichever of the two connections is
// kept.
func TestDialBindsAddressOfLinkedPeer(t *testing.T) {
	for _, ids := range [][2]cache.NodeID{{1, 2}, {2, 1}} {
		for what, former := range map[string]cache.NodeID{"an address": 0, "a former life": 77} {
			inBubble := func(t *testing.T) {
				n := memnet.New()
				a, b := newStation(t, n, 1, ids[0]), newStation(t, n, 2, ids[1])
				a.run()
				b.run()
				b.knows(a)
				settled(t, time.Second, a, b)
				p := Peer{ID: former, Addrs: []string{b.addr}, Receive: true}
				a.book.mu.Lock()
				if clear(a.book.bound); former == 0 {
					a.book.fixed = []Peer{p}
				} else {
					a.book.peers[former] = p
				}
				a.book.mu.Unlock()
				a.book.poke()
				time.Sleep(time.Second)
				a.book.mu.Lock()
				defer a.book.mu.Unlock()
				if a.book.bound[b.addr] != b.id {
					t.Errorf("node %d did not bind the address to its linked peer %d (dialled as %s)", a.id, b.id, what)
				}
			}
			t.Run(fmt.Sprint(ids, what), func(t *testing.T) { synctest.Test(t, inBubble) })
		}
	}
}

// If an address leads to an unexpected node ID, the log suggests AdvertiseHost only when the host name differs
// too. Otherwise the peer has merely restarted.
func TestRestartedPeerCausesNoAdvice(t *testing.T) {
	for _, sameHost := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			n := memnet.New()
			a := newStation(t, n, 1, 1, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
			b := newStation(t, n, 2, 2)
			former := Peer{ID: 77, Host: "other", Service: b.c.Service, Endpoint: b.c.Endpoint, Addrs: []string{b.addr}, Receive: true}
			if sameHost {
				former.Host = b.c.Host
			}
			a.book.peers[former.ID] = former
			a.run()
			b.run()
			time.Sleep(5 * time.Second)
			a.close()
			b.close()
			synctest.Wait()
			if strings.Contains(log.String(), "AdvertiseHost") == sameHost || strings.Contains(log.String(), "has restarted") {
				t.Errorf("same host: %t; want advice on AdvertiseHost only for another host, and no restart message:\n%s", sameHost, &log)
			}
		})
	}
}

// A node stops reporting a dial failure to its peers once it no longer dials that address.
func TestDialFailureIsDroppedFromRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		a.run()
		b.run()
		b.knows(a)
		settled(t, time.Second, a, b)
		for _, fixed := range [][]Peer{{{Addrs: []string{"10.0.0.2:9"}, Receive: true}}, nil} {
			a.book.mu.Lock()
			a.book.fixed = fixed
			a.book.mu.Unlock()
			a.book.poke()
			time.Sleep(time.Second)
			if down := b.memberList.ensure(a.id).matrixRow().Down; len(down) != len(fixed) {
				t.Errorf("want %d failures in the row, got %v", len(fixed), down)
			}
		}
	})
}

// The Linking callback learns whether a link is the first to its peer, replaces a live link, or follows a
// disconnection.
func TestLinkHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var met []LinkHistory
		a := newStation(t, n, 1, 1, func(c *Config) { c.Linking = func(_ map[string]Forgotten, m LinkHistory) { met = append(met, m) } })
		b := newStation(t, n, 2, 2)
		a.run()
		b.run()
		b.knows(a)
		settled(t, time.Second, a, b)
		a.book.mu.Lock()
		a.book.fixed = []Peer{{Addrs: []string{b.addr}, Receive: true}} // a has the smaller ID, so its dial replaces b's link
		a.book.mu.Unlock()
		a.book.poke()
		time.Sleep(time.Second)
		n.Partition(at(1), at(2))
		time.Sleep(time.Minute)
		n.HealAll()
		settled(t, 10*time.Second, a, b)
		time.Sleep(time.Second)
		if want := []LinkHistory{FirstLink, ReplacedLink, Reconnected}; !slices.Equal(met[:min(3, len(met))], want) {
			t.Errorf("link history = %v, want %v", met, want)
		}
	})
}

// Redialling a linked peer must keep the link. Replacing it would lose the requests of exact
// regions and the published messages that are in flight.
func TestDialAgainKeepsTheLink(t *testing.T) {
	for _, ids := range [][2]cache.NodeID{{1, 2}, {2, 1}} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			a, b := newStation(t, n, 1, ids[0]), newStation(t, n, 2, ids[1])
			a.run()
			b.run()
			b.knows(a)
			settled(t, time.Second, a, b)
			first, dialled := a.memberList.ensure(b.id).Link(), a.counters.dialled.Load()
			a.book.mu.Lock()
			a.book.again = b.addr
			a.book.mu.Unlock()
			time.Sleep(3 * redialInterval)
			if a.counters.dialled.Load() == dialled || a.memberList.ensure(b.id).Link() != first {
				t.Errorf("node %d redialled node %d %d times, link error %v; want a redial that keeps the link", a.id, b.id, a.counters.dialled.Load()-dialled, first.endReason())
			}
			a.close()
			b.close()
		})
	}
}
