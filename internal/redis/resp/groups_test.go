// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func TestGroupsAreRefusedWithoutOneOrder(t *testing.T) {
	s := newSite(t, 1)
	for db, mode := range map[string]string{"1": "Inv has Mode=invalidate", "2": "Rep has Mode=replicate"} {
		refused := " -> -ERR consumer groups need ordered writes, but region " + mode + ": use a region with Mode=ordered"
		c := s.client(0, db)
		clustertest.Dialogue(c, "XADD s 1 f v -> 1-0")
		for _, request := range splitShapes(`XGROUP CREATE s g 0|XREADGROUP GROUP g c STREAMS s >|XACK s g 1|XPENDING s g
			XCLAIM s g c 0 1|XAUTOCLAIM s g c 0 0|XINFO STREAM s|XSETID s 2`) {
			clustertest.Dialogue(c, request+refused)
		}
		clustertest.Dialogue(s.client(0, "0"), "XGROUP CREATE t"+db+" g 0 MKSTREAM -> OK", "MOVE t"+db+" "+db+refused, "EXISTS t"+db+" -> #1")
	}
}

const readJob = "XREADGROUP GROUP g worker COUNT 1 BLOCK 60000 STREAMS jobs >"

func job(id int) string { return fmt.Sprintf("[[jobs [[%d-0 [f v]]]]]", id) }

func TestBlockedConsumersFollowThePrimary(t *testing.T) {
	clustertest.InPersistentCluster(t, 3, func(c *cluster.Cluster) {
		three := c.Client(3)
		clustertest.Dialogue(three, "XGROUP CREATE jobs g 0 MKSTREAM -> OK")
		workers := []*respconn.Conn{c.Client(2), c.Client(1), c.Client(3)}
		for _, w := range workers {
			w.Send(strings.Fields(readJob)...)
			clustertest.Settle()
		}
		clustertest.Dialogue(three, "XADD jobs 1 f v -> 1-0")
		clustertest.ExpectReplies(workers[0], job(1))

		heir := handOver(c)
		clustertest.Dialogue(three, "XADD jobs 2 f v -> 2-0", "XADD jobs 3 f v -> 3-0")
		if got := sorted(workers[1].Receive() + " " + workers[2].Receive()); got != sorted(job(2)+" "+job(3)) {
			t.Errorf("workers received %s after the handover, want jobs 2 and 3", got)
		}

		workers[1].Send(strings.Fields(readJob)...)
		clustertest.Settle()
		c.Kill(heir)
		three = c.Client(5 - heir)
		clustertest.Dialogue(three, "XADD jobs 4 f v -> 4-0")
		clustertest.ExpectReplies(workers[1], job(4))
		clustertest.Dialogue(three, "XAUTOCLAIM jobs g heir 0 0 JUSTID -> [0-0 [1-0 2-0 3-0 4-0] []]")
	})
}

// endsOfAGroup maps each request that removes a consumer group to the error that a blocked consumer then gets.
var endsOfAGroup = map[string]string{
	"XGROUP DESTROY jobs g": "-NOGROUP", "DEL jobs": "-NOGROUP", "FLUSHDB": "-NOGROUP", "RENAME jobs other": "-NOGROUP",
	"PEXPIRE jobs 10": "-NOGROUP", "SET jobs text": "-WRONGTYPE",
}

func testEndsOfAGroup(t *testing.T, writer, worker *respconn.Conn) {
	for request, want := range endsOfAGroup {
		writer.Try("DEL jobs", "XGROUP CREATE jobs g 0 MKSTREAM")
		worker.Send(strings.Fields(strings.Replace(readJob, "60000", "600000", 1))...)
		clustertest.Settle()
		writer.Words(request)
		if got := worker.Receive(); !strings.HasPrefix(got, want) {
			t.Errorf("after %s: %s, want %s", request, got, want)
		}
	}
}

func TestBlockedConsumerFailsWithItsGroup(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		testEndsOfAGroup(t, c.Client(1), c.Client(2))
		testEndsOfAGroup(t, c.Client(2), c.Client(1))
	})
	inExactCluster(t, func(m *cluster.Cluster, primary int) { testEndsOfAGroup(t, m.Client(primary), m.Client(primary)) })
}

// testIdleConsumers checks that a consumer that polls an empty stream causes only one write per second, while
// other consumers are blocked.
func testIdleConsumers(t *testing.T, connect func() *respconn.Conn, writes func() uint64) {
	poller := connect()
	clustertest.Dialogue(poller, "XGROUP CREATE jobs g 0 MKSTREAM -> OK")
	var blocked []*respconn.Conn
	for i := range 5 {
		blocked = append(blocked, connect())
		blocked[i].Send(strings.Fields(strings.Replace(readJob, "worker", fmt.Sprint("blocked", i), 1))...)
		clustertest.Settle()
	}
	before := writes()
	for began := time.Now(); time.Since(began) < 2900*time.Millisecond; {
		clustertest.Dialogue(poller, "XREADGROUP GROUP g poller BLOCK 50 STREAMS jobs > -> nil", "XREADGROUP GROUP g poller STREAMS jobs 0 -> [[jobs []]]",
			"XAUTOCLAIM jobs g poller 0 0 -> [0-0 [] []]", "XACK jobs g 1 -> #0")
	}
	if n := writes() - before; n != 3 {
		t.Errorf("%d writes, want one for each second", n)
	}
	for i, c := range blocked {
		poller.Words(fmt.Sprintf("XADD jobs %d f v", i+1))
		defer c.Receive()
	}
	clustertest.Settle()
	clustertest.Dialogue(poller, "XREADGROUP GROUP g poller STREAMS jobs > -> nil")
}

// puts returns a function that counts the writes to all regions of a node.
func puts(n *lateral.Node) func() uint64 {
	return func() (sum uint64) {
		for _, r := range n.Status().Regions {
			sum += r.Stats.Puts
		}
		return sum
	}
}

func TestIdleConsumersHardlyWrite(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		testIdleConsumers(t, func() *respconn.Conn { return c.Client(2) }, puts(c.Nodes[1].Node))
	})
	inExactCluster(t, func(m *cluster.Cluster, primary int) {
		testIdleConsumers(t, func() *respconn.Conn { return m.Client(primary) }, puts(m.Nodes[primary].Node))
	})
}

func TestBlockedConsumerWaitsOutAMissingMajority(t *testing.T) {
	inExactCluster(t, func(m *cluster.Cluster, primary int) {
		c, worker := m.Client(primary), m.Client(primary)
		clustertest.Dialogue(worker, readJob+" -> -NOGROUP")
		clustertest.Dialogue(c, "XGROUP CREATE jobs g 0 MKSTREAM -> OK")
		worker.Send(strings.Fields(readJob)...)
		clustertest.Settle()
		m.Isolate(primary)
		time.Sleep(20 * time.Second)
		m.Heal()
		time.Sleep(20 * time.Second)
		clustertest.Dialogue(c, "XADD jobs 1 f v -> 1-0")
		clustertest.ExpectReplies(worker, job(1))
	})
}

var groupRequests = []string{
	"XGROUP CREATE k g 0 MKSTREAM", "XADD k 1 f v", "XREADGROUP GROUP g a STREAMS k >", "XREADGROUP GROUP g a STREAMS k 0",
	"XCLAIM k g b 0 1", "XAUTOCLAIM k g a 0 0", "XACK k g 1", "XGROUP SETID k g 0", "XGROUP DELCONSUMER k g none",
	"XGROUP DELCONSUMER k g b", "XSETID k 5", "XGROUP DESTROY k g", "DEL k",
}

func TestEventsOfGroups(t *testing.T) {
	expect := func(subscriber, writer *respconn.Conn, requests []string, events string) {
		clustertest.Dialogue(subscriber, "CONFIG SET notify-keyspace-events KA -> OK")
		subscriber.Expect("[subscribe __keyspace@0__:k #1]", "SUBSCRIBE", "__keyspace@0__:k")
		clustertest.Settle()
		writer.Try(requests...)
		for _, want := range strings.Fields(events) {
			clustertest.ExpectReplies(subscriber, "[message __keyspace@0__:k "+want+"]")
		}
	}
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			expect(c.Client(host), c.Client(2), groupRequests, `xgroup-create xadd xgroup-createconsumer xgroup-createconsumer
				xgroup-setid xgroup-delconsumer xsetid xgroup-destroy del`)
		}
	})
}

// A consumer on a partitioned host waits, so no entry is delivered twice or skipped.
func TestGroupsThroughAPartition(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		one, two := c.Client(1), c.Client(2)
		one.Try("XGROUP CREATE jobs g 0 MKSTREAM", "XADD jobs 1 f v", "XADD jobs 2 f v", "XREADGROUP GROUP g ann COUNT 1 STREAMS jobs >")
		c.Isolate(1)
		time.AfterFunc(10*time.Second, c.Heal)
		clustertest.Dialogue(one, "XACK jobs g 1 -> #1", "XREADGROUP GROUP g ann STREAMS jobs > -> "+job(2), "XADD jobs 3 f v -> 3-0")
		clustertest.Dialogue(two, "XREADGROUP GROUP g bob STREAMS jobs > -> "+job(3))
		for _, side := range []*respconn.Conn{one, two} {
			clustertest.Dialogue(side, "XLEN jobs -> #3", "XPENDING jobs g -> [#2 2-0 3-0 [[ann 1] [bob 1]]]")
		}
	})
}

// Consumer groups work from the disk tier and survive a restart. Only one key fits in memory, so writing another
// key evicts the stream.
func TestGroupsOnDiskOutliveARestart(t *testing.T) {
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	s := emptySite(t, fmt.Sprintf(`jcs.region.Dsk=DC
jcs.region.Dsk.cacheattributes.MaxObjects=1
jcs.auxiliary.DC=%[1]sFactory
jcs.auxiliary.DC.attributes=%[1]sAttributes
jcs.auxiliary.DC.attributes.DiskPath=%[2]s
`, disk, t.TempDir()))
	start := func() *respconn.Conn {
		s.add(1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=Dsk") })
		return s.client(len(s.nodes)-1, "0")
	}
	c, worker := start(), s.client(0, "0")
	const evict = "SET other v -> OK"
	clustertest.Dialogue(c, "XGROUP CREATE jobs g 0 MKSTREAM -> OK", evict)
	worker.Send(strings.Fields(readJob)...)
	awaitBlocked(c, 1)
	clustertest.Dialogue(c, evict, "XADD jobs 1 f v -> 1-0", evict, "XADD jobs 2 f v -> 2-0", evict)
	clustertest.ExpectReplies(worker, job(1))
	if err := s.nodes[0].Close(); err != nil {
		t.Fatal(err)
	}
	c = start()
	clustertest.Dialogue(c, "XREADGROUP GROUP g worker STREAMS jobs 0 -> "+job(1), evict, readJob+" -> "+job(2), evict, "XACK jobs g 1 2 -> #2")
	worker = s.client(1, "0")
	worker.Send(strings.Fields(readJob)...)
	awaitBlocked(c, 1)
	clustertest.Dialogue(c, "DEL jobs -> #1")
	if got := worker.Receive(); !strings.HasPrefix(got, "-NOGROUP") {
		t.Errorf("blocked XREADGROUP after DEL = %s, want NOGROUP", got)
	}
}

func TestXAddExplainsThatIDMPIsUnsupported(t *testing.T) {
	const want = "-ERR Invalid stream ID specified as stream command argument (lateral: repeated entries are not detected"
	c := newSite(t, 1).client(0, "0")
	expectReplyStart(c, want, "XADD", "s", "IDMP", "producer", "1", "*", "a", "b")
	expectReplyStart(c, want, "XADD", "s", "KEEPREF", "idmpauto", "producer", "*", "a", "b")
}
