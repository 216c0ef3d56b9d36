// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

// inMinority runs a test on three hosts whose database 0 is replicated with Raft. It passes the Raft leader as the
// host for the test to isolate, because a follower would hold back new requests while an earlier request is pending.
func inMinority(t *testing.T, test func(m *cluster.Cluster, minority int)) {
	const lines = "jcs.region.R.cacheattributes.Mode=exact\njcs.region.R.cacheattributes.Founders=3\n"
	o := cluster.Options{Hosts: 3, Together: true, File: cluster.Same(lines), Map: cluster.Same("0=R")}
	cluster.Run(t, o, func(m *cluster.Cluster) {
		time.Sleep(20 * time.Second)
		var leader int
		if _, err := fmt.Sscanf(regionOn(m, 1, "R").Status().Exact.Leader, "h%d/", &leader); err != nil {
			m.T.Fatal(err)
		}
		test(m, leader)
	})
}

func TestBlockingReadsWaitOutAMissingMajority(t *testing.T) {
	inMinority(t, func(m *cluster.Cluster, minority int) {
		c := m.Client(minority)
		c.Expect("#1", "RPUSH", "full", "job")
		m.Isolate(minority)
		for _, line := range []string{"BLPOP q 3", "BLPOP q full 3", "BLMOVE q r LEFT LEFT 3", "BZMPOP 3 1 z MIN", "XREAD BLOCK 3000 STREAMS s $"} {
			takes(t, 3*time.Second, func() { dialogue(c, line+" -> nil") })
		}
		time.AfterFunc(time.Minute, m.Heal)
		dialogue(c, "BLPOP full 0 -> [full job]", "BLPOP q -1 -> -ERR timeout is negative", "BLMOVE q r UP LEFT 0 -> -ERR syntax")
	})
}

func TestErrorsWithoutMajority(t *testing.T) {
	inMinority(t, func(m *cluster.Cluster, minority int) {
		c := m.Client(minority)
		c.Expect("OK", "SET", "k", "v")
		m.Isolate(minority)
		dialogue(c, "SET k w -> -INDOUBT")
		dialogue(c, "SET k w -> -CLUSTERDOWN")
	})
}

func TestErrorsWithoutMajorityInAQueue(t *testing.T) {
	inMinority(t, func(m *cluster.Cluster, minority int) {
		c, counting, acking, popping, unlocking := m.Client(minority), m.Client(minority), m.Client(minority), m.Client(minority), m.Client(minority)
		dialogue(c, "RPUSH q a b -> #2", "BRPOP q 1 -> [q b]")
		m.Isolate(minority)
		counting.Send("INCR", "n")
		acking.Send("HDEL", "unacked", "b")
		unlocking.Send("EVAL", "return redis.call('del', KEYS[1])", "1", "lock")
		popping.Send("BRPOP", "q", "0")
		if got := counting.Receive(); !strings.HasPrefix(got, "-INDOUBT") {
			t.Errorf("INCR = %s, want INDOUBT", got)
		}
		for _, closed := range []*respconn.Conn{acking, popping, unlocking} {
			closed.SetReadDeadline(time.Now().Add(10 * time.Second))
			if got, err := closed.TryReceive(); err != io.EOF {
				t.Errorf("got %q, %v; want a closed connection", got, err)
			}
		}
		const refused = " -> -LOADING region R"
		takes(t, time.Second, func() {
			dialogue(c, "HDEL unacked b"+refused, "GET k"+refused, "WATCH k"+refused, "MULTI -> OK", "INCR n -> QUEUED", "EXEC"+refused)
		})
	})
}
