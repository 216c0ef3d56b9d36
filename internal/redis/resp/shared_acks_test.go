// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"io"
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

// If the shared wait fails, no write of the pipeline is acknowledged: the connection closes without any reply.
func TestFailedSharedWaitAcknowledgesNoWrite(t *testing.T) {
	// The wait fails if the writes reach none of the peers, but the peers keep their links open.
	options := linkedRegion(3)
	file := options.File
	options.File = func(host int) string {
		if host == 1 {
			return file(host)
		}
		return file(host) + "jcs.auxiliary.LTCP.attributes.LinkTimeout=1m\n"
	}
	cluster.Run(t, options, func(c *cluster.Cluster) {
		writer := c.Client(1)
		writer.Run("SET warm up")
		c.Block(1, 2)
		c.Block(1, 3)
		fmt.Fprint(writer, strings.Repeat("SET k v\r\nGET k\r\n", 5))
		if reply, err := writer.TryReceive(); !errors.Is(err, io.EOF) {
			t.Errorf("first reply of the pipeline = %q, %v; want a closed connection and no reply", reply, err)
		}
	})
}
