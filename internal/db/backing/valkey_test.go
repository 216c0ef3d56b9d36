// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/db/backing"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

// TestValkeyCluster keeps ten times a host's memory on real servers, in real time.
func TestValkeyCluster(t *testing.T) {
	const count = 10 * smallMemory / pageSize
	servers := redistest.Valkey9.Cluster(t, 3, true, "--cluster-node-timeout", "5000")
	r := rig{cluster.New(t, cluster.Options{ConfigureNode: small}), servers[0].Addr()}
	r.Boot(1)
	r.Boot(2)
	r.Client(2).Run(everyType...)
	r.turnOn()
	writePages(r.Client(2), count)
	expectAll := func(host int) {
		t.Helper()
		conn := r.Client(host)
		conn.Until("#"+strconv.Itoa(count+typedKeys), "DBSIZE")
		expectPages(conn, count)
		expectEveryType(conn)
	}

	r.Boot(3)
	r.Stop(1)
	r.Restart(2)
	expectAll(3)

	servers[0].Until("its replica has all", func() bool { return servers[0].CLI("DBSIZE") == servers[3].CLI("DBSIZE") })
	servers[0].Kill()
	servers[3].Until("it is a master", func() bool { return strings.Contains(servers[3].CLI("ROLE"), "master") })
	expectAll(2)

	file, _ := r.backUp(3)
	r.Client(2).Run("FLUSHALL")
	r.restore(2, file)
	expectAll(2)

	r.Boot(1)
	r.AwaitPrimary()
	r.beginSettingMemory(largeMemory)
	lab.Eventually(t, time.Minute, func() error { // the primary has to learn the limits of the others
		if refusal := r.ask(1, offRequest).Refusal; refusal != "" {
			return errors.New(refusal)
		}
		return nil
	})
	r.awaitStage(backing.Off)
	for _, s := range servers[1:] {
		s.Kill()
	}
	expectAll(1)
}

// It needs real servers, because the cursors of a node have more bits than Valkey's.
func TestScanOutlastsTheTier(t *testing.T) {
	const count = 500
	servers := redistest.Valkey9.Cluster(t, 3, false)
	r := rig{cluster.New(t, cluster.Options{}), servers[0].Addr()}
	r.Boot(1)
	r.Boot(2)
	conn := r.Client(2)
	conn.Run(numbered(count, "SET k%d v")...)
	for _, change := range []func(){r.turnOn, func() { r.turn(offRequest, backing.Off) }} {
		seen := map[string]bool{}
		for cursor, calls := "", 0; cursor != "0"; calls++ {
			if calls == 3 {
				change()
			}
			conn.Send("SCAN", cmp.Or(cursor, "0"), "COUNT", "50")
			reply := conn.Reply()
			if len(reply.Items) != 2 || calls > count {
				t.Fatalf("call %d: %s", calls, reply)
			}
			cursor = reply.Items[0].Text
			for _, key := range reply.Items[1].Items {
				seen[key.Text] = true
			}
		}
		if len(seen) != count {
			t.Errorf("%d of %d keys", len(seen), count)
		}
	}
}

func TestHostsStartWithoutTheNamedServer(t *testing.T) {
	servers := redistest.Valkey9.Cluster(t, 3, true, "--cluster-node-timeout", "5000")
	named := servers[3] // a replica, so that no failover is needed
	r := rig{cluster.New(t, cluster.Options{}), named.Addr()}
	r.Boot(1)
	r.Boot(2)
	r.turnOn()
	r.Client(2).Run("SET k v")
	named.Kill()
	r.Restart(1)
	r.Restart(2)
	r.Boot(3)
	for host := range r.Nodes {
		r.Client(host).Until("#1", "DBSIZE")
	}
}
