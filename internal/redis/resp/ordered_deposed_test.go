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
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

const loadingReply = "-" + string(keyspace.ErrLoading)

// onThreeSmallHosts runs a test on three hosts whose replication log is small enough for outrunLog to overflow.
// Host 1 is the primary.
func onThreeSmallHosts(t *testing.T, test func(c *cluster.Cluster)) {
	small := func(_ int, config *lateral.Config) { config.MaxMemory = 128 << 20 }
	cluster.Run(t, cluster.Options{Hosts: 3, ConfigureNode: small, ConfigureServer: clustertest.AllowNaps}, func(c *cluster.Cluster) {
		clustertest.ExpectPrimary(c, 1)
		for _, host := range c.Running() {
			c.Client(host).Expect("#0", "DBSIZE")
		}
		test(c)
	})
}

// outrunLog writes 40 MiB to overflow the replication log, so that a disconnected host needs a full sync.
func outrunLog(conn *respconn.Conn) {
	value := strings.Repeat("x", 1<<20)
	for range 40 {
		conn.Expect("OK", "SET", "filler", value)
	}
}

// deafen drops all packets to a host.
func deafen(c *cluster.Cluster, host int) {
	for _, other := range c.Running() {
		if other != host {
			c.Block(other, host)
		}
	}
}

// sendPops pops from the lists a, b and c with a plain command, a script and a transaction. It returns a function
// that checks the replies.
func sendPops(c *cluster.Cluster, host int) (expect func()) {
	plain, script, transaction := c.Client(host), c.Client(host), c.Client(host)
	transaction.Run("MULTI", "RPOP c")
	plain.Send("RPOP", "a")
	script.Send("EVAL", "return redis.call('rpop', KEYS[1])", "1", "b")
	transaction.Send("EXEC")
	return func() {
		clustertest.ExpectReplies(plain, "job")
		clustertest.ExpectReplies(script, "job")
		clustertest.ExpectReplies(transaction, "[job]")
	}
}

// queueJobs puts two jobs in each of the lists a, b and c, so that a pop that runs twice can be detected.
func queueJobs(conn *respconn.Conn) {
	conn.Run("LPUSH a job next", "LPUSH b job next", "LPUSH c job next")
}

func expectJobsTakenOnce(conn *respconn.Conn) {
	for _, list := range []string{"a", "b", "c"} {
		conn.Expect("[next]", "LRANGE", list, "0", "-1")
	}
}

func TestOutcomesReachAPartitionedHost(t *testing.T) {
	for name, meanwhile := range map[string]func(c *cluster.Cluster){
		"for half a minute": func(*cluster.Cluster) { time.Sleep(25 * time.Second) },
		"and refilled":      func(c *cluster.Cluster) { outrunLog(c.Client(1)) },
		"and refilled by another primary": func(c *cluster.Cluster) {
			outrunLog(c.Client(1))
			c.Kill(1)
			c.Start(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onThreeSmallHosts(t, func(c *cluster.Cluster) {
				one, large := c.Client(1), strings.Repeat("j", 2<<20)
				queueJobs(one)
				served, servedLarge, idle := c.Client(3), c.Client(3), c.Client(3)
				served.Send("BRPOP", "small", "0")
				servedLarge.Send("BRPOP", "large", "0")
				idle.Send("BRPOP", "later", "0")
				time.Sleep(moment)

				deafen(c, 3)
				expectPops := sendPops(c, 3)
				c.Client(1).Send("LPUSH", "large", large)
				one.Expect("#1", "LPUSH", "small", "job")
				meanwhile(c)
				time.Sleep(5 * time.Second)
				c.Heal()

				clustertest.ExpectReplies(served, "[small job]")
				clustertest.ExpectReplies(servedLarge, "[large "+large+"]")
				expectPops()
				c.Client(2).Expect("#1", "LPUSH", "later", "job")
				clustertest.ExpectReplies(idle, "[later job]")
				expectJobsTakenOnce(c.Client(3))
			})
		})
	}
}

// Clients of a deposed primary learn which writes survived. The new primary has the early writes, whose
// acknowledgements were lost, but lacks the later writes, which it runs again.
//
//ci:race
func TestOutcomesReachTheClientsOfADeposedPrimary(t *testing.T) {
	for _, cut := range []time.Duration{5 * time.Second, 30 * time.Second} {
		onThreeSmallHosts(t, func(c *cluster.Cluster) {
			queueJobs(c.Client(1))
			c.Client(1).Run("LPUSH d job", "LPUSH e job", "CONFIG SET down-after 2s") // The lease must outlast the slow script.
			worker, pipeline, late, blocked := c.Client(1), c.Client(1), c.Client(1), c.Client(1)
			worker.Send("BRPOP", "small", "0")
			time.Sleep(moment)

			deafen(c, 1)
			c.Client(1).Send("LPUSH", "small", "job")
			expectPops := sendPops(c, 1)
			time.Sleep(10 * time.Millisecond)
			slow := withNap + "nap(400) return redis.call('incr', KEYS[1])"
			fmt.Fprintf(pipeline, "RPOP d\r\nEVAL %q 1 n\r\nECHO between\r\nGET n\r\nRPUSH l x\r\nRPUSH l y\r\n", slow)
			time.Sleep(300 * time.Millisecond)
			c.Isolate(1)
			time.Sleep(200 * time.Millisecond)
			late.Send("RPOP", "e")
			blocked.Send("BRPOP", "later", "0")
			time.Sleep(cut)
			c.Client(2).Expect("#1", "LPUSH", "later", "job")
			c.Heal()

			clustertest.ExpectReplies(worker, "[small job]")
			expectPops()
			clustertest.ExpectReplies(pipeline, "job", "#1", "between", "1", "#1", "#2")
			clustertest.ExpectReplies(late, "job")
			clustertest.ExpectReplies(blocked, "[later job]")
			pipeline.Expect("#0", "EXISTS", "d", "e")
			pipeline.Expect("[x y]", "LRANGE", "l", "0", "-1")
			expectJobsTakenOnce(pipeline)
		})
	}
}

// A former primary forwards a client's BRPOP to the new primary while it receives a full sync. The client must get
// the popped item even if the network fails before the reply arrives.
func TestJobsOutlastABreakDuringAFullSync(t *testing.T) {
	onThreeSmallHosts(t, func(c *cluster.Cluster) {
		c.Client(1).Expect("OK", "SET", "filler", strings.Repeat("x", 4<<20))
		worker := c.Client(1)
		worker.Send("BRPOP", "jobs", "0")
		time.Sleep(moment)
		c.Isolate(1)
		c.Client(1).Send("INCR", "visits")
		time.Sleep(5 * time.Second)
		for _, other := range []int{2, 3} {
			c.Net.SetRate(cluster.Addr(other), cluster.Addr(1), 1<<20)
		}
		c.Heal()
		time.Sleep(3 * time.Second)
		deafen(c, 1)
		c.Client(2).Expect("#1", "LPUSH", "jobs", "job")
		time.Sleep(5 * time.Second)
		c.Heal()
		clustertest.ExpectReplies(worker, "[jobs job]")
	})
}
