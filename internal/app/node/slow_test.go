// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
)

// A slow Lateral node can be mistaken for a Java node at first. It must ignore changes sent in the JCS
// protocol meanwhile: they would get new timestamps, so old removals could beat newer writes.
func TestSlowNodeIsNoJavaNode(t *testing.T) {
	inBubble(t, func(c *services) {
		for _, way := range [][2]int{{1, 2}, {2, 1}} {
			c.Net.SetDelay(hostAddr(way[0]), hostAddr(way[1]), 250*time.Millisecond)
		}
		c.own(1, "UdpDiscoveryEnabled=false", "TcpServers="+hostAddr(2).String()+":57462")
		c.own(2, "UdpDiscoveryEnabled=false", "TcpServers="+hostAddr(1).String()+":57462")
		early, err := databases.OpenStore(node.OfNode(c.nodes["1"]), "Rep") // accepts writes before the region is loaded
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			for _, op := range []cache.Op{cache.Put, cache.Remove} {
				if _, err := early.Do(t.Context(), cache.Command{Op: op, Key: "k", Value: cache.Value{Bytes: map[cache.Op]string{cache.Put: "v"}[op]}}); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.within(20*time.Second, 2)
		time.Sleep(5 * time.Second)
		if a, b := c.region("1", "Rep"), c.region("2", "Rep"); a.Digest != b.Digest || a.Stats.Received != 0 || b.Stats.Received == 0 { // only node 1 made changes
			t.Errorf("replicas = %+v and %+v, want equal digests and changes received only by node 2", a, b)
		}
		if n := c.counters("1")["dialled"] + c.counters("2")["dialled"]; n > 2 {
			t.Errorf("%d dials for one link, want at most 2", n)
		}
	})
}
