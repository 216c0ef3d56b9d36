// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// The tests in this file run in virtual time.

// watchWaits connects to a host, turns the latency monitor on, and forgets the events so far.
func watchWaits(c *cluster.Cluster, host int) *respconn.Conn {
	conn := c.Client(host)
	conn.Run("CONFIG SET latency-monitor-threshold 15", "SLOWLOG RESET", "LATENCY RESET")
	return conn
}

// expectOnlyWait checks that a host blames one reason for a delay of at least the given milliseconds,
// and no command.
func expectOnlyWait(t *testing.T, conn *respconn.Conn, event string, atLeast int) {
	t.Helper()
	if got := takeSpikes(conn); got[event] < atLeast || len(got) != 1 {
		t.Errorf("latency events = %v, want only a %s of at least %d ms", got, event, atLeast)
	}
	if got := takeSlowLog(conn); len(got) > 0 {
		t.Errorf("slow log = %q, want it empty", got)
	}
}

// A request that is under way when the primary fails has waited for the failover. That holds on the
// replica that takes over, and on the primary that is deposed.
func TestInterruptedRequestWaitsForTheFailover(t *testing.T) {
	for name, requests := range map[string][]string{
		"write":       {"INCR n"},
		"script":      {`EVAL "return redis.call('incr', KEYS[1])" 1 n`},
		"transaction": {"MULTI", "INCR n", "EXEC"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
				clustertest.AfterStartup()
				pipeline(c.Client(2), requests...) // A new script would also wait until the other hosts have it.
				deposed, successor := watchWaits(c, 1), watchWaits(c, 2)
				clustertest.Silence(c, 1, func() {
					io.WriteString(deposed, strings.Join(requests, "\r\n")+"\r\n")
					pipeline(successor, requests...)
				})
				for range requests {
					deposed.Receive()
				}
				expectOnlyWait(t, successor, "wait-failover", 300)
				expectOnlyWait(t, deposed, "wait-failover", 900)

				// Later round trips are no longer blamed on the failover.
				c.Delay(2, 1, 20*time.Millisecond)
				deposed.Run("INCR n")
				expectOnlyWait(t, deposed, "wait-primary", 20)
			})
		})
	}
}

func TestSlowTierIsReportedAsWaitForStorage(t *testing.T) {
	cluster.Run(t, cluster.Options{SimulatesTier: true}, func(c *cluster.Cluster) {
		storeSessions(c)
		leaveSessionsToTier(c)
		const tier = 9
		c.Delay(tier, 1, 40*time.Millisecond)
		primary, replica := watchWaits(c, 1), watchWaits(c, 2)
		expectMatch(primary, "#100", "STRLEN session:7")
		expectOnlyWait(t, primary, "wait-storage", 40)
		// Only the primary reads from the tier, so the replica sees a long round trip.
		expectMatch(replica, "#100", "STRLEN session:8")
		expectOnlyWait(t, replica, "wait-primary", 40)
	})
}

func TestSlowHostIsReportedAsWaitForPeers(t *testing.T) {
	for _, request := range []string{"PUBLISH news hello", "CLIENT LIST", "SCRIPT LOAD return"} {
		t.Run(request, func(t *testing.T) {
			cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
				clustertest.AfterStartup()
				c.Client(1).Run("SUBSCRIBE news")
				conn := watchWaits(c, 2)
				c.Delay(1, 2, 40*time.Millisecond)
				conn.Run(request)
				expectOnlyWait(t, conn, "wait-peers", 40)
			})
		})
	}
}
