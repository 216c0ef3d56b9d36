// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

const claimJob = "XREADGROUP GROUP g heir COUNT 1 BLOCK 60000 CLAIM 2500 STREAMS jobs >"

// testBlockedClaims checks that blocked consumers get an entry when it has been idle long enough,
// without any write, and as soon as another consumer releases it.
func testBlockedClaims(t *testing.T, connect func() *respconn.Conn) {
	owner, workers := connect(), []*respconn.Conn{connect(), connect()}
	owner.Try("DEL jobs", "XGROUP CREATE jobs g 0 MKSTREAM", "XADD jobs 1 f v", "XREADGROUP GROUP g ann STREAMS jobs >")
	delivered := time.Now()
	await := func(worker *respconn.Conn, deliveries string, after time.Duration) {
		t.Helper()
		got, took := worker.Receive(), time.Since(delivered)
		if !strings.HasPrefix(got, "[[jobs [[1-0 [f v] #") || !strings.HasSuffix(got, " #"+deliveries+"]]]]") {
			t.Fatalf("blocked claim = %s, want entry 1-0 with %s deliveries", got, deliveries)
		}
		if (took - after).Abs() > 100*time.Millisecond {
			t.Fatalf("blocked claim was served after %v, want %v", took, after)
		}
		delivered = time.Now()
	}
	workers[0].Send(strings.Fields(claimJob)...)
	await(workers[0], "1", 2500*time.Millisecond)

	// A consumer that waits for a longer idle time does not delay the consumer behind it.
	workers[0].Send(strings.Fields(strings.Replace(claimJob, "2500", "9000", 1))...)
	clustertest.Settle()
	workers[1].Send(strings.Fields(claimJob)...)
	await(workers[1], "2", 2500*time.Millisecond)

	clustertest.Dialogue(owner, "XNACK jobs g SILENT IDS 1 1 -> #1")
	await(workers[0], "2", 0)
}

func TestBlockedConsumerClaimsIdleAndReleasedEntries(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		for host := range c.Nodes {
			testBlockedClaims(t, func() *respconn.Conn { return c.Client(host) })
		}
	})
	inExactCluster(t, func(m *cluster.Cluster, primary int) {
		testBlockedClaims(t, func() *respconn.Conn { return m.Client(primary%3 + 1) })
	})
}

var releaseTwoJobs = []string{"XGROUP CREATE jobs g 0 MKSTREAM", "XADD jobs 1 f v", "XADD jobs 2 f v", "XADD jobs 3 f v",
	"XREADGROUP GROUP g ann STREAMS jobs >", "XNACK jobs g FATAL IDS 1 3", "XNACK jobs g SILENT IDS 1 1"}

// expectReleasedJobs checks the result of releaseTwoJobs, and claims the released entries.
func expectReleasedJobs(c *respconn.Conn) {
	c.T.Helper()
	clustertest.Dialogue(c, "XPENDING jobs g -> [#3 1-0 3-0 [[ann 1]]]",
		"XPENDING jobs g IDLE 300000 - + 9 -> [[1-0  #-1 #0] [3-0  #-1 #9223372036854775807]]")
	expectReplyStart(c, "[[name g consumers #1 ", "XINFO", "GROUPS", "jobs")
	for _, id := range []string{"3-0", "1-0"} {
		expectReplyStart(c, "[[jobs [["+id, strings.Fields("XREADGROUP GROUP g bob COUNT 1 CLAIM 300000 STREAMS jobs >")...)
	}
}

func TestReleasedEntriesSurviveACrash(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(2).Try(releaseTwoJobs...)
		primary := c.AwaitPrimary()
		c.Kill(primary)
		expectReleasedJobs(c.Client(3 - primary))
	})
}

// Released entries keep their state and order in payloads of Redis 8.8 and of Lateral. Other
// servers load them as the entries of a consumer, which can be claimed at once.
func TestReleasedEntriesInPayloads(t *testing.T) {
	redis8, ours := respconn.Dial(t, redistest.Redis8.Start(t).Addr()), orderedPair(t)[1]
	redis8.Try(releaseTwoJobs...)
	ours.Expect("OK", "RESTORE", "jobs", "0", redis8.Do("DUMP", "jobs"))
	payload := ours.Do("DUMP", "jobs")
	expectReleasedJobs(ours)
	ours.Expect("OK", "RESTORE", "jobs", "0", payload, "REPLACE")
	expectReleasedJobs(ours)

	for _, theirs := range []*respconn.Conn{redis8, respconn.Dial(t, redistest.Valkey9.Start(t).Addr())} {
		theirs.Expect("OK", "RESTORE", "jobs", "0", payload, "REPLACE")
		clustertest.Dialogue(theirs, "XAUTOCLAIM jobs g bob 300000 0 JUSTID -> [0-0 [1-0 3-0] []]")
	}
}

// INCREX sends the events of an increment and of a changed TTL, on every host.
func TestEventsOfIncrEX(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		clustertest.Dialogue(c.Client(1), "CONFIG SET notify-keyspace-events Kg -> OK")
		for host := range c.Nodes {
			subscriber := c.Client(host)
			subscriber.Expect("[subscribe __keyspace@0__:k #1]", "SUBSCRIBE", "__keyspace@0__:k")
			clustertest.Settle()
			c.Client(2).Try("INCREX k EX 100", "INCREX k EX 100 ENX", "INCREX k UBOUND 0 PERSIST", "INCREX k PERSIST", "INCREX k PERSIST", "INCREX k EXAT 1")
			for _, event := range []string{"expire", "persist", "del"} {
				clustertest.ExpectReplies(subscriber, "[message __keyspace@0__:k "+event+"]")
			}
		}
	})
}
