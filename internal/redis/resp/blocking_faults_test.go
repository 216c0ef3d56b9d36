// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// blockAt starts a blocking command on a new connection, and waits until the command has blocked.
func blockAt(c *cluster.Cluster, host int, request string) *respconn.Conn {
	conn := c.Client(host)
	conn.Send(strings.Fields(request)...)
	clustertest.Settle()
	return conn
}

// An item that is added after a host has died must not go to a worker that was blocked on that host, however the item
// gets into its queue.
func TestDeadHostsWorkersTakeNoJob(t *testing.T) {
	pushes := map[string][]string{
		"push":          {"LPUSH q job"},
		"transaction":   {"MULTI", "LPUSH q job", "EXEC"},
		"declared":      {`EVAL "return redis.call('LPUSH',KEYS[1],'job')" 1 q`},
		"undeclared":    {`EVAL "return redis.call('LPUSH',ARGV[1],'job')" 0 q`},
		"blocking-move": {"BLMOVE source q LEFT LEFT 1"},
		"woken-move":    {"LPUSH inbox job"},
		"move":          {"SELECT 1", "LPUSH q job", "MOVE q 0"},
		"select":        {"SELECT 1", "MULTI", "SELECT 0", "LPUSH q job", "EXEC"},
	}
	for kind, options := range map[string]cluster.Options{"replica": {Hosts: 3}, "light host": {Hosts: 3, Light: 3}} {
		for pusher := 1; pusher <= 2; pusher++ {
			for name, requests := range pushes {
				t.Run(fmt.Sprintf("%s/h%d/%s", kind, pusher, name), func(t *testing.T) {
					cluster.Run(t, options, func(c *cluster.Cluster) {
						clustertest.AwaitLeases(c)
						clustertest.AfterStartup()
						c.Client(1).Run("RPUSH source job job", "SELECT 1", "SET opened 1")
						for range 2 {
							blockAt(c, 3, "BRPOP q 0")
							blockAt(c, pusher, "BLMOVE inbox q LEFT LEFT 0")
						}
						c.Isolate(3)
						if reply, took := clustertest.Timed(c.Client(pusher), requests...); took > clustertest.MaxPause {
							t.Errorf("%q = %s after %v, want a reply within %v", requests, reply, took, clustertest.MaxPause)
						}
						time.Sleep(time.Second)
						c.Client(pusher).Expect("[job]", "LRANGE", "q", "0", "-1")
					})
				})
			}
		}
	}
}

// Every kind of read that takes an item leaves it to a living worker, even if the dead host's worker was first.
func TestJobGoesToTheFirstLivingWorker(t *testing.T) {
	for _, test := range []struct{ read, write, want string }{
		{"BRPOP q 0", "LPUSH q job", "[q job]"},
		{"BZPOPMIN q 0", "ZADD q 1 job", "[q job 1]"},
		{"BLMOVE q taken LEFT LEFT 0", "LPUSH q job", "job"},
		{"XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s 1-1 f job", "[[s [[1-1 [f job]]]]]"},
		{"XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS s >", "XADD s 1-1 f job", "[[s [[1-1 [f job]]]]]"},
	} {
		for living := 1; living <= 2; living++ {
			cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
				clustertest.AfterStartup()
				c.Client(1).Run("XGROUP CREATE s g $ MKSTREAM")
				blockAt(c, 3, test.read)
				worker := blockAt(c, living, test.read)
				c.Isolate(3)
				began := time.Now()
				c.Client(1).Run(test.write)
				clustertest.ExpectReplies(worker, test.want)
				if took := time.Since(began); took > clustertest.MaxPause {
					t.Errorf("%s on h%d got its job after %v, want at most %v", test.read, living, took, clustertest.MaxPause)
				}
			})
		}
	}
}

// While an item waits for a sign of life from its worker's host, a later blocking pop does not take it.
func TestLaterPopDoesNotOvertakeARemoteWorker(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 2}, func(c *cluster.Cluster) {
		first, later := blockAt(c, 2, "BLPOP tokens 0"), c.Client(1)
		c.Delay(2, 1, 5*time.Millisecond)
		sendRaw(later, "RPUSH tokens a\r\nBLPOP tokens 0\r\n")
		clustertest.ExpectReplies(first, "[tokens a]")
		c.Client(2).Run("RPUSH tokens b")
		clustertest.ExpectReplies(later, "#1", "[tokens b]")
	})
}

// If the reply to a blocking command reaches its host after the client has timed out, the requests behind the command do
// not run. The client may since have written a newer value through another host.
func TestWriteBehindALateBlockingCommandDoesNotRun(t *testing.T) {
	for _, command := range []string{"BRPOP l 0", "BLMOVE l working LEFT LEFT 0"} {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			primary, worker := c.Client(1), c.Client(2)
			primary.Run("RPUSH l a")
			deafen(c, 2)
			sendRaw(worker, command+"\r\nSET k old\r\n")
			time.Sleep(700 * time.Millisecond)
			worker.Close()
			primary.Run("SET k new")
			c.Heal()
			time.Sleep(2 * time.Second)
			if got := primary.Do("GET", "k"); got != "new" {
				t.Errorf("GET after the abandoned %s = %s, want new", command, got)
			}
		})
	}
}

// A blocking pop that a long script has kept from running must not report that its list is empty.
func TestPopThatTimesOutBehindAScriptGetsBusy(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		script, worker := c.Client(1), c.Client(2)
		script.Run("RPUSH q job")
		script.Send("EVAL", withNap+"nap(6000)", "1", "other")
		time.Sleep(time.Second)
		if got := worker.Try("BLPOP q 1"); !strings.HasPrefix(got, "-BUSY") {
			t.Errorf("BLPOP of a list with an item = %s, want -BUSY", got)
		}
		clustertest.ExpectReplies(script, "nil")
		clustertest.Settle()
		worker.Expect("[q job]", "BLPOP", "q", "1")
	})
}

// Thousands of blocked workers do not lengthen a failover, and keep their order through it.
func TestFailoverWithManyBlockedWorkers(t *testing.T) {
	const workers = 5000
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		clustertest.AfterStartup()
		producer := c.Client(2)
		producer.Run("XGROUP CREATE s g $ MKSTREAM")
		first := blockAt(c, 2, "XREADGROUP GROUP g first BLOCK 0 STREAMS s >")
		for i := range workers {
			c.Client(2).Send("XREADGROUP", "GROUP", "g", fmt.Sprint(i), "BLOCK", "0", "STREAMS", "s", ">")
		}
		time.Sleep(time.Second)
		last := blockAt(c, 2, "BRPOP q 0")
		c.Isolate(1)
		// Virtual time does not show the CPU time of the workers' commands. So check that the writes do
		// not wait behind all of them: the last worker has not blocked again, and leaves its job.
		if reply, took := clustertest.Timed(producer, "XADD s 1-1 f job", "LPUSH q job", "LPUSH q next"); reply != "#2" || took > clustertest.MaxPause {
			t.Errorf("the second LPUSH = %s after %v, want #2 within %v", reply, took, clustertest.MaxPause)
		}
		clustertest.ExpectReplies(first, "[[s [[1-1 [f job]]]]]")
		clustertest.ExpectReplies(last, "[q job]")
	})
}
