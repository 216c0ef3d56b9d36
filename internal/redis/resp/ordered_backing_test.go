// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

func backedSite(t *testing.T, server *redistest.Server) *site {
	return orderedSite(t, "jcs.region.O.cacheattributes.MaxObjects=4", "jcs.auxiliary.VC.attributes.FailoverServers="+server.Addr(),
		"jcs.auxiliary.VC.attributes.GetTimeoutMillis=2000", "jcs.auxiliary.VC.attributes.DrainTimeout=1ms", "jcs.auxiliary.VC.attributes.MaxValueBytes=10")
}

func TestBackingTierHasAllKeys(t *testing.T) {
	t.Parallel()
	s := backedSite(t, redistest.Start(t))
	replica := s.client(1, "0")
	replica.Run("SET long more-than-MaxValueBytes", "SET timed v EX 100", "PERSIST timed", "SADD set a b", "SREM set a b")
	writeLists(replica, 10, "a")
	replica.Expect("more-than-MaxValueBytes", "GET", "long")
	replica.Expect("#-1", "TTL", "timed")
	replica.Expect("[]", "KEYS", "s*")
	replica.Expect("[0 [long timed]]", "SCAN", "0", "COUNT", "1000", "TYPE", "string")
	clustertest.ExpectLast(replica, "[#1 OK [l1 lx]]", "MULTI", "DEL l0", "SET lx 1", "KEYS l[01x]", "EXEC")
	if v, err := s.nodes[0].Verify(t.Context(), "O", false); err != nil || v.Verdict != cache.Unknown {
		t.Errorf("Verify with a backing tier = %+v, %v; want unknown", v, err)
	}
}

func TestBackingTierLosesNothingWhileItFails(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := backedSite(t, server)
	replica := s.client(1, "0")
	writeLists(replica, 10, "a")

	server.CLI("CONFIG", "SET", "maxmemory", "1")
	replica.Expect("#2", "RPUSH", "l0", "b") // stays in memory until the backing Redis accepts writes again
	expectPrefix(t, replica.Words("RPUSH l1 b"), "-OOM")
	server.CLI("CONFIG", "SET", "maxmemory", "0")
	replica.Until("OK", "SET", "k", "v")
	replica.Until("#3", "RPUSH", "l0", "c") // l0 cannot grow until its own write has been retried
	writeLists(replica, 10, "d")
	expectLists(replica, 0, 1, "[a b c d]")
	expectLists(replica, 1, 10, "[a d]")

	replica.Run("SET k last")
	for _, n := range s.nodes {
		server.Until("memory has evicted the first list", func() bool {
			opened, _ := n.Store("O")
			table := node.OfStore(opened).Keys.Table
			table.EvictOlder(opened.Now(), "l0", cache.Stamp{Time: math.MaxUint64}, math.MaxInt64/2)
			_, held := table.Lookup("l0")
			return !held
		})
	}
	server.Kill()
	for _, request := range []string{"LLEN l0", "EXISTS l0", "DEL l0", "SUNIONSTORE k l0", "SCAN 0", "KEYS *"} {
		expectPrefix(t, replica.Words(request), "-ERR cannot read from the remote tier")
	}
	server.Start() // the backing Redis restarts empty, so Lateral must write its keys again
	server.Until("it has what memory holds", func() bool { return strings.Contains(server.CLI("HVALS", "lateral:O:k"), "last") })
}

func TestBackingTierReportsItsLimit(t *testing.T) {
	t.Parallel()
	replica := backedSite(t, redistest.Start(t)).client(1, "0")
	item := strings.Repeat("x", 33<<20)
	for _, request := range [][]string{{"SETRANGE", "k", "70000000", "x"}, {"RPUSH", "k", item, item}} {
		if reply := replica.Do(request...); !strings.Contains(reply, "64 MiB with a disk or remote tier") {
			t.Errorf("%s = %s, want an error about the 64 MiB limit", request[0], reply)
		}
	}
	replica.Expect("#0", "EXISTS", "k")
}

func TestLaterVersionOnTheBackingTierWins(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := backedSite(t, server)
	s.client(1, "0").Run("SET k old")
	server.CLI("HSET", "lateral:O:k", cache.StampAt(time.Now().UnixMilli()+50, 1).String(), "new")
	if _, err := node.OfNode(s.nodes[0]).Replicator().Failovers.Failover(t.Context(), 0); err != nil { // a new primary compares its keys with the backing Redis
		t.Fatal(err)
	}
	for host := range 2 {
		s.client(host, "0").Until("new", "GET", "k")
	}
}

// writeLists appends an item to the lists l0, l1 and so on, in one pipeline. It fails the test if a
// write is refused, which would otherwise look like a lost write later.
func writeLists(conn *respconn.Conn, count int, item string) {
	conn.T.Helper()
	var requests []byte
	for i := range count {
		requests = fmt.Appendf(requests, "RPUSH l%d %s\r\n", i, item)
	}
	if _, err := conn.Write(requests); err != nil {
		conn.T.Fatal(err)
	}
	for i := range count {
		if got := conn.Receive(); !strings.HasPrefix(got, "#") {
			conn.T.Fatalf("RPUSH l%d %.20s = %s, want the length of the list", i, item, got)
		}
	}
}

func expectLists(conn *respconn.Conn, from, to int, want string) {
	conn.T.Helper()
	for i := from; i < to && !conn.T.Failed(); i++ {
		conn.Expect(want, "LRANGE", fmt.Sprint("l", i), "0", "-1")
	}
}
