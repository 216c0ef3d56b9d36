// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// longestWait is the promise of the guide, plus the time to notice that it has passed.
const longestWait = 41 * time.Second

func expectClosedBy(deadline time.Time, conn *respconn.Conn) {
	conn.T.Helper()
	conn.SetReadDeadline(deadline)
	if reply, err := conn.TryReceive(); err != io.EOF || time.Now().After(deadline) {
		conn.T.Errorf("the command ended with %q, %v at %v, want a closed connection by %v", reply, err, time.Now(), deadline)
	}
}

// A write that is in flight when its host is partitioned ends within 40 seconds, and is not run
// afresh when the host serves again.
func TestWriteInFlightEndsInTime(t *testing.T) {
	for isolated := 1; isolated <= 2; isolated++ {
		t.Run(fmt.Sprint("h", isolated), func(t *testing.T) {
			withWitness(t, func(c *cluster.Cluster) {
				plain, transaction := c.Client(isolated), c.Client(isolated)
				transaction.Run("MULTI", "INCR m")
				c.Isolate(isolated)
				plain.Send("INCR", "n")
				transaction.Send("EXEC")
				deadline := time.Now().Add(longestWait)
				expectClosedBy(deadline, plain)
				expectClosedBy(deadline, transaction)
				c.Heal()
				c.AwaitReady(isolated)
				time.Sleep(5 * time.Second)
				c.Client(isolated).Expect("#0", "EXISTS", "n", "m")
			})
		})
	}
}

// The connection of a worker whose host is partitioned for minutes is closed in time, and its job stays
// in the queue.
func TestOverdueWorkerTakesNoJob(t *testing.T) {
	withWitness(t, func(c *cluster.Cluster) {
		served, idle := c.Client(2), c.Client(2)
		served.Send("BRPOP", "jobs", "0")
		idle.Send("BRPOP", "later", "0")
		time.Sleep(5 * time.Minute) // waiting for a job does not count
		deafen(c, 2)
		// A blocked command's 40 seconds begin when the link to the primary is given up.
		deadline := time.Now().Add(longestWait + 5*time.Second)
		c.Client(1).Expect("#1", "LPUSH", "jobs", "job")
		expectClosedBy(deadline, served)
		expectClosedBy(deadline, idle)
		time.Sleep(2 * time.Minute)
		c.Client(1).Expect("#1", "LPUSH", "later", "job")
		c.Heal()
		c.Client(1).Until("[job]", "LRANGE", "jobs", "0", "-1")
		c.Client(2).Expect("[job]", "LRANGE", "later", "0", "-1")
	})
}

// A read that a light host has sent to the primary changes nothing, so it gets an error reply.
func TestReadInFlightFailsInTime(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		reader := c.Client(3)
		c.Isolate(3)
		began := time.Now()
		reader.Expect(loadingReply, "GET", "uncached")
		if took := time.Since(began); took > longestWait {
			t.Errorf("GET took %v of virtual time, want at most %v", took, longestWait)
		}
	})
}

// A load that has not reached a primary has changed nothing, so its reply must invite a retry.
func TestLoadWithoutAPrimaryFailsInTime(t *testing.T) {
	for version := range 2 {
		withWitness(t, func(c *cluster.Cluster) {
			conn := c.Client(2)
			conn.Expect("app", loadVersion(0)...)
			c.Isolate(2)
			began := time.Now()
			conn.Expect(loadingReply, loadVersion(version)...)
			if took := time.Since(began); took > longestWait {
				t.Errorf("FUNCTION LOAD took %v of virtual time, want at most %v", took, longestWait)
			}
		})
	}
}

// Commands that wait on the partitioned host itself end in time too, and so do the writes before them.
func TestBlockedCommandsEndInTime(t *testing.T) {
	withWitness(t, func(c *cluster.Cluster) {
		pop, stream, beforePop, beforeWait := c.Client(1), c.Client(1), c.Client(1), c.Client(1)
		pop.Send("BLPOP", "jobs", "0")
		stream.Send("XREAD", "BLOCK", "0", "STREAMS", "events", "$")
		time.Sleep(5 * time.Minute) // waiting on a healthy host does not count
		c.Isolate(1)
		deadline := time.Now().Add(longestWait)
		sendRaw(beforePop, "INCR n\r\nBLPOP other 0\r\n")
		sendRaw(beforeWait, "SET k v\r\nWAIT 1 0\r\n")
		clustertest.ExpectReplies(pop, loadingReply)
		clustertest.ExpectReplies(stream, loadingReply)
		expectClosedBy(deadline, beforeWait)
		expectClosedBy(deadline, beforePop)
	})
}
