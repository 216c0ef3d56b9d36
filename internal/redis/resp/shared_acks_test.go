// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

// linkedRegion returns the options of a cluster whose database 0 is a replicated cache region with Acks=linked.
func linkedRegion(hosts int) cluster.Options {
	file := "jcs.default=LTCP\njcs.region.S=LTCP\njcs.region.S.cacheattributes.Mode=replicate\njcs.region.S.cacheattributes.Acks=linked\n" +
		"jcs.auxiliary.LTCP.attributes.TcpListenerPort=7462\n"
	return cluster.Options{Hosts: hosts, File: cluster.Same(file), Map: cluster.Same("0=S")}
}

// The writes of a pipeline share one round trip, which ends before the first reply. A message waits for the writes
// that precede it.
func TestPipelineWaitsOnceForLinkedPeers(t *testing.T) {
	const oneWay = 20 * time.Millisecond
	cluster.Run(t, linkedRegion(2), func(c *cluster.Cluster) {
		c.Delay(1, 2, oneWay)
		c.Delay(2, 1, oneWay)
		writer := c.Client(1)
		for name, test := range map[string]struct {
			pipeline string
			trips    time.Duration
		}{
			"writes":       {strings.Repeat("SET k v\r\n", 50), 1},
			"transactions": {strings.Repeat("MULTI\r\nSET k v\r\nEXEC\r\nGET k\r\n", 10), 1},
			"a message":    {"SET k v\r\nSET l v\r\nPUBLISH news k\r\nSET m v\r\nSET n v\r\n", 2},
		} {
			began := time.Now() // virtual time, so the count of round trips is exact
			fmt.Fprint(writer, test.pipeline)
			writer.Receive()
			first := time.Since(began) / (2 * oneWay)
			for range strings.Count(test.pipeline, "\n") - 1 {
				writer.Receive()
			}
			if last := time.Since(began) / (2 * oneWay); first != test.trips || last != test.trips {
				t.Errorf("%s: the replies came after %d to %d round trips, want %d", name, first, last, test.trips)
			}
		}
		c.Client(2).Expect("v", "GET", "n")
	})
}
