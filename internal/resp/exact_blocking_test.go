// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/ccf"
	"lateral/internal/exact"
	"lateral/internal/node"
	"lateral/internal/resp"
	"lateral/internal/resp/keyspace"
	"lateral/internal/testutil/memnet"
)

// A minority is the third of three hosts with an exact region, which a test cuts off.
type minority struct {
	*hall
	net  *memnet.Net
	node *lateral.Node
}

func hostAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}) }

func (m minority) cut() {
	m.net.Partition(hostAddr(3), hostAddr(1))
	m.net.Partition(hostAddr(3), hostAddr(2))
}

func inMinority(t *testing.T, test func(t *testing.T, m minority)) {
	synctest.Test(t, func(t *testing.T) {
		cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(file + "jcs.region.R.cacheattributes.Mode=exact\njcs.region.R.cacheattributes.Founders=3\n")})
		if err != nil {
			t.Fatal(err)
		}
		network := memnet.New()
		var n *lateral.Node
		var region *exact.Region
		for i := 1; i <= 3; i++ {
			n, err = lateral.Open(t.Context(), lateral.Config{Service: "web", Host: fmt.Sprint("h", i), CCF: cfg, Network: network.Host(hostAddr(i)).Edge(), Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			defer n.Close()
			store, _ := n.Store("R")
			region = node.OfStore(store).Exact()
		}
		asInAService := func(c *resp.Config) {
			c.Exact = func(string) *exact.Region { return region }
			c.Open = func(name string) (keyspace.Store, error) {
				store, err := n.Store(name)
				if err != nil {
					return nil, err
				}
				return store.Unencoded(), nil
			}
		}
		inHall(t, n, asInAService, func(t *testing.T, h *hall) {
			time.Sleep(20 * time.Second)
			test(t, minority{h, network, n})
			network.HealAll()
		})
	})
}

func TestBlockingReadsWaitOutAMissingMajority(t *testing.T) {
	inMinority(t, func(t *testing.T, m minority) {
		c := m.connect()
		c.expect("#1", "RPUSH", "full", "job")
		m.cut()
		for _, line := range []string{"BLPOP q 3", "BLPOP q full 3", "BLMOVE q r LEFT LEFT 3", "BZMPOP 3 1 z MIN", "XREAD BLOCK 3000 STREAMS s $"} {
			takes(t, 3*time.Second, func() { c.dialogue(line + " -> nil") })
		}
		time.AfterFunc(time.Minute, m.net.HealAll)
		c.dialogue("BLPOP full 0 -> [full job]", "BLPOP q -1 -> -ERR timeout is negative", "BLMOVE q r UP LEFT 0 -> -ERR syntax")
	})
}

func TestErrorsWithoutMajority(t *testing.T) {
	inMinority(t, func(t *testing.T, m minority) {
		c := m.connect()
		c.expect("OK", "SET", "k", "v")
		m.cut()
		c.dialogue("SET k w -> -INDOUBT")
		c.dialogue("SET k w -> -CLUSTERDOWN")
	})
}

func TestErrorsWithoutMajorityInAQueue(t *testing.T) {
	inMinority(t, func(t *testing.T, m minority) {
		c, counting, acking, popping, unlocking := m.connect(), m.connect(), m.connect(), m.connect(), m.connect()
		c.dialogue("RPUSH q a b -> #2", "BRPOP q 1 -> [q b]")
		m.cut()
		counting.send("INCR", "n")
		acking.send("HDEL", "unacked", "b")
		unlocking.send("EVAL", "return redis.call('del', KEYS[1])", "1", "lock")
		popping.send("BRPOP", "q", "0")
		if got := counting.answer(); !strings.HasPrefix(got, "-INDOUBT") {
			t.Errorf("INCR: %s", got)
		}
		for _, closed := range []*conn{acking, popping, unlocking} {
			closed.SetReadDeadline(time.Now().Add(10 * time.Second))
			if got, err := closed.read(); err != io.EOF {
				t.Errorf("got %q, %v; want a closed connection", got, err)
			}
		}
		const refused = " -> -LOADING region R"
		takes(t, time.Second, func() {
			c.dialogue("HDEL unacked b"+refused, "GET k"+refused, "WATCH k"+refused, "MULTI -> OK", "INCR n -> QUEUED", "EXEC"+refused)
		})
	})
}
