// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

func TestFlushAllSendsOneInvalidation(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		for flusher := 1; flusher <= 2; flusher++ {
			for tracker := 1; tracker <= 3; tracker++ {
				for _, mode := range []string{"", " BCAST"} {
					writer, reader := c.Client(flusher), c.Client(tracker)
					writer.Run("SELECT 3", "SET a 1", "SELECT 2", "SET a 1", "SELECT 1", "SET a 1", "SELECT 0", "SET a 1")
					time.Sleep(time.Second) // A light host hears of the writes after they are acknowledged.
					reader.Run("HELLO 3", "CLIENT TRACKING ON"+mode, "GET a")
					writer.Run("FLUSHALL")
					time.Sleep(time.Second)
					reader.Send("ECHO", "done")
					var pushes []string
					for reply := reader.Receive(); reply != "done"; reply = reader.Receive() {
						pushes = append(pushes, reply)
					}
					if len(pushes) != 1 {
						t.Errorf("FLUSHALL on h%d sent %q to a client of h%d with TRACKING ON%s, want one invalidation", flusher, pushes, tracker, mode)
					}
					reader.Close()
				}
			}
		}
	})
}

func TestInfoHasThePolicyOfEachDatabase(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(2).Run("SET k v", "CONFIG SET maxmemory-policy noeviction maxmemory-policy-db1 allkeys-lru maxmemory-db2 10mb")
		for host := 1; host <= 3; host++ {
			conn := c.Client(host)
			conn.Run("SELECT 1")
			info := conn.Do("INFO", "memory")
			for _, line := range []string{"\nmaxmemory_policy:noeviction", "lateral_maxmemory_policy_db0:noeviction",
				"lateral_maxmemory_policy_db1:allkeys-lru", "lateral_maxmemory_policy_db2:noeviction"} {
				if !strings.Contains(info, line+"\r\n") {
					t.Errorf("INFO memory on h%d lacks %q:\n%s", host, line, info)
				}
			}
		}
	})
}

// A load balancer must not send users to a host that has joined as a witness by mistake.
func TestWitnessFailsTheHealthCheck(t *testing.T) {
	withWitness(t, func(c *cluster.Cluster) {
		conn := c.Client(3)
		for _, database := range []int{0, 5} {
			conn.Run(fmt.Sprint("SELECT ", database))
			expectReplyStart(conn, "-ERR this host is a witness", "PING")
		}
	})
}
