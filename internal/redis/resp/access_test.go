// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral"
	"lateral/internal/redis/command"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
)

// keylessCommands have no key arguments, so ACL key patterns do not restrict them. Each either accesses no keys,
// or has the same name and access in Redis, so that ACL rules written for Redis already cover it.
var keylessCommands = strings.Fields(`ACL AUTH BGREWRITEAOF BGSAVE CLIENT COMMAND CONFIG DBSIZE DISCARD ECHO EXEC FAILOVER FLUSHALL FLUSHDB FUNCTION HELLO INFO KEYS
	LASTSAVE LATENCY LATERAL.CHECK LATERAL.LAYOUT LOLWUT MODULE MONITOR MULTI PING PUBSUB PUNSUBSCRIBE QUIT RANDOMKEY READONLY READWRITE REPLCONF RESET ROLE
	SAVE SCAN SCRIPT SELECT SLOWLOG SUNSUBSCRIBE SWAPDB SYNC TIME UNSUBSCRIBE UNWATCH WAIT WAITAOF`)

const privateKey, privateValue = "private", "classified"

// requestFor builds a minimal request for a command, using privateKey as the placeholder for keys and most other
// arguments.
func requestFor(cmd *command.Command) string {
	words := slices.Repeat([]string{privateKey}, max(cmd.Arity, -cmd.Arity))
	words[0] = cmd.Name
	if at := cmd.Keys.NumKeys; at != 0 {
		words[at] = "1"
		words = append(words, privateKey)
	}
	switch cmd.Name {
	case "XREAD":
		return "XREAD STREAMS private 0"
	case "XREADGROUP":
		return "XREADGROUP GROUP g c STREAMS private 0"
	case "LATERAL.BACKUP", "LATERAL.ARCHIVE":
		words[1] = "{}"
	case "XGROUP", "XINFO", "OBJECT", "MEMORY":
		words = []string{cmd.Name, map[string]string{"XGROUP": "DESTROY", "XINFO": "STREAM", "OBJECT": "ENCODING", "MEMORY": "USAGE"}[cmd.Name], privateKey}
	}
	return strings.Join(words, " ")
}

// tryAll runs each command on its own connection, after the requests in first, and returns the replies.
func tryAll(c *cluster.Cluster, host int, rows []*command.Command, first ...string) []string {
	replies := make([]string, len(rows))
	var all sync.WaitGroup
	for i, cmd := range rows {
		client := c.Client(host)
		all.Go(func() {
			defer client.Close()
			replies[i] = client.Try(append(slices.Clip(first), requestFor(cmd))...)
		})
	}
	all.Wait()
	return replies
}

// withWitnessAndRemovedHost runs a test on data hosts 1 and 2, a removed but running host 3, and the witness 4. It
// calls before while host 3 is still a member.
func withWitnessAndRemovedHost(t *testing.T, before, test func(c *cluster.Cluster)) {
	cluster.Run(t, clustertest.WithSettings(4, map[int]string{4: "Witness=true"}), func(c *cluster.Cluster) {
		before(c)
		if _, err := c.Nodes[1].RemoveHost(c.T.Context(), "h3"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		test(c)
	})
}

func TestAccessToEveryCommand(t *testing.T) {
	rows := resp.Rows()
	withWitnessAndRemovedHost(t, func(c *cluster.Cluster) { c.Client(1).Run("SET " + privateKey + " " + privateValue) }, func(c *cluster.Cluster) {
		for _, host := range []int{3, 4} {
			for i, reply := range tryAll(c, host, rows) {
				cmd := rows[i]
				givesData := cmd.TouchesData() || cmd.Reserved != nil || slices.Contains(strings.Fields("SYNC PUBLISH SPUBLISH SUBSCRIBE SSUBSCRIBE PSUBSCRIBE"), cmd.Name)
				if strings.Contains(reply, privateValue) || (givesData && !strings.HasPrefix(reply, "-")) {
					t.Errorf("%s on h%d = %.100q, want no access to data", requestFor(cmd), host, reply)
				}
			}
		}

		owner := c.Client(1)
		owner.Run("ACL SETUSER shop on >shop ~shop:* +@all", "CONFIG SET requirepass secret")
		for i, reply := range tryAll(c, 2, rows) {
			open := slices.Contains(strings.Fields("AUTH HELLO LATERAL.CHECK QUIT RESET"), rows[i].Name)
			if strings.HasPrefix(reply, "-NOAUTH Authentication") == open {
				t.Errorf("%s before AUTH = %.100q, want allowed = %v", requestFor(rows[i]), reply, open)
			}
		}

		limited := slices.DeleteFunc(slices.Clone(rows), func(cmd *command.Command) bool { return slices.Contains(keylessCommands, cmd.Name) })
		for i, reply := range tryAll(c, 2, limited, "AUTH shop shop") {
			if !strings.HasPrefix(reply, "-NOPERM") && !strings.HasPrefix(reply, "-ERR only lateral") {
				t.Errorf("%s has no Keys, is not Reserved, and is none of keylessCommands; a restricted user gets %.100q", limited[i].Name, reply)
			}
		}
		owner.Expect(privateValue, "GET", privateKey)
	})
}

// Neither a witness (a host that only votes) nor a removed host can read keys, delete restore points, or pause or
// kill the clients of other hosts, even after a restart.
func TestWitnessAndRemovedHostGetNoKeys(t *testing.T) {
	var subscriber *respconn.Conn
	subscribe := func(c *cluster.Cluster) {
		subscriber = c.Client(3)
		subscriber.Run("SUBSCRIBE news")
	}
	withWitnessAndRemovedHost(t, subscribe, func(c *cluster.Cluster) {
		client := c.Client(1)
		client.Run("SET big "+clustertest.Ballast, "FLUSHDB", "SET "+privateKey+" "+privateValue, "CONFIG SET timeout 77")
		client.Expect("#0", "PUBLISH", "news", privateValue)
		if message, err := subscriber.TryReceive(); err == nil {
			t.Errorf("a subscriber on the removed host received %s, want a disconnect", message)
		}
		time.Sleep(11 * time.Second)
		point := clustertest.PointsOn(c, 1, "flush", 1)[0]
		for _, restarted := range []bool{false, true} {
			for _, host := range []int{3, 4} {
				if restarted {
					c.Stop(host)
					c.Start(host)
					time.Sleep(5 * time.Second)
				}
				clustertest.PointsOn(c, host, "flush", 0)
				archiveclient.Ask(clustertest.RecallOn(c, host).Conn, archive.Request{Action: archive.Delete, Name: point.Name})
				c.Client(host).Run("CLIENT PAUSE 600000", "CLIENT KILL TYPE normal")
				client.Expect(privateValue, "GET", privateKey)
				c.Client(host).Run("CLIENT UNPAUSE")
				expectNoHolder(c.T, c.Nodes[host].Node)
			}
			clustertest.PointsOn(c, 1, "flush", 1)
			c.Client(3).Expect("[timeout 0]", "CONFIG", "GET", "timeout")
			c.Client(4).Expect("[timeout 77]", "CONFIG", "GET", "timeout")
			if st, err := c.Nodes[1].History().Status(c.T.Context()); err != nil || !st.Healthy {
				t.Errorf("problems with a removed host running = %+v, %v; want none", st.Problems, err)
			}
		}
	})
}

// expectNoHolder checks that every peer refuses a node's query about privateKey.
func expectNoHolder(t testing.TB, n *lateral.Node) {
	t.Helper()
	why, err := n.Explain(t.Context(), "RespDB0", privateKey)
	if err != nil || len(why.Held) < 2 {
		t.Fatalf("Explain = %+v, %v; want an entry for at least one peer", why, err)
	}
	for _, h := range why.Held[1:] {
		if h.Err == "" {
			t.Errorf("%s replied %+v, want an error", h.Member, h)
		}
	}
}
