// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// A queueKind has the commands for one kind of queue. add has a placeholder for the job's number, and
// state reads everything that a worker changes.
type queueKind struct {
	wait, add string
	state     []string
}

var queueKinds = []queueKind{
	{"BLPOP q 0", "RPUSH q %d", []string{"LRANGE q 0 -1"}},
	{"BRPOP none q 0", "LPUSH q %d", []string{"LRANGE q 0 -1"}},
	{"BLMPOP 0 1 q LEFT", "RPUSH q %d", []string{"LRANGE q 0 -1"}},
	{"BLMOVE q taken LEFT RIGHT 0", "RPUSH q %d", []string{"LRANGE q 0 -1", "LRANGE taken 0 -1"}},
	{"BRPOPLPUSH q taken 0", "LPUSH q %d", []string{"LRANGE q 0 -1", "LRANGE taken 0 -1"}},
	{"BZPOPMIN q 0", "ZADD q %d %[1]d", []string{"ZRANGE q 0 -1"}},
	{"BZPOPMAX q 0", "ZADD q -%d %[1]d", []string{"ZRANGE q 0 -1"}},
	{"BZMPOP 0 1 q MIN", "ZADD q %d %[1]d", []string{"ZRANGE q 0 -1"}},
	{"XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >", "XADD s %d-1 f v", []string{"XPENDING s g"}},
}

// A workplace is a server or a cluster on which workers wait for jobs.
type workplace struct {
	hosts int
	dial  func(host int) *respconn.Conn // hosts count from 0
	// awaitBlocked returns when the given number of clients have blocked on a host.
	awaitBlocked func(host, clients int)
	fault        func() // may be nil
}

// playHangUps blocks workers on random hosts, lets some of them hang up, and adds more jobs than there are
// workers. It returns the state of the queue after each round, which the seed alone determines.
func playHangUps(w workplace, seed uint64, rounds int) (states []string) {
	random := rand.New(rand.NewPCG(seed, 0))
	for round := range rounds {
		kind := queueKinds[round%len(queueKinds)]
		producer := w.dial(random.IntN(6) % w.hosts)
		producer.Run("DEL q taken s", "XGROUP CREATE s g $ MKSTREAM")
		var living, leaving []*respconn.Conn
		blocked := make([]int, w.hosts)
		for range 1 + random.IntN(4) {
			host := random.IntN(6) % w.hosts
			worker := w.dial(host)
			worker.Send(strings.Fields(kind.wait)...)
			blocked[host]++
			w.awaitBlocked(host, blocked[host])
			if random.IntN(2) == 0 {
				leaving = append(leaving, worker)
			} else {
				living = append(living, worker)
			}
		}
		if random.IntN(3) == 0 && w.fault != nil {
			w.fault()
		}
		for _, worker := range leaving {
			worker.Close()
		}
		for job := 1; job <= 5; job++ {
			producer.Run(fmt.Sprintf(kind.add, job))
		}
		for _, worker := range living {
			worker.Receive()
			worker.Close()
		}
		for host := range w.hosts {
			w.awaitBlocked(host, 0)
		}
		state := fmt.Sprintf("%s with %d living workers:", kind.wait, len(living))
		for _, read := range kind.state {
			state += " " + producer.Words(read)
		}
		states = append(states, state)
		producer.Close()
	}
	return states
}

func expectStates(t *testing.T, got, want []string) {
	t.Helper()
	for round := range want {
		if got[round] != want[round] {
			t.Errorf("round %d: %s; want %s", round, got[round], want[round])
		}
	}
}

// overSockets returns the workplace of servers that dial reaches.
func overSockets(t *testing.T, hosts int, dial func(host int) *respconn.Conn) workplace {
	return workplace{hosts: hosts, dial: dial, awaitBlocked: func(host, clients int) {
		conn := dial(host)
		defer conn.Close()
		lab.Eventually(t, time.Minute, func() error {
			if info := conn.Do("INFO", "clients"); !strings.Contains(info, fmt.Sprintf("\nblocked_clients:%d\r", clients)) {
				return fmt.Errorf("want %d blocked clients: %s", clients, info)
			}
			return nil
		})
		conn.Run("SET behind-the-workers 1")
	}}
}

func TestWorkersThatHangUpMatchRedis(t *testing.T) {
	t.Parallel()
	server, s := redistest.Start(t), orderedSite(t)
	rounds := lab.Count(5, 100) * len(queueKinds)
	want := playHangUps(overSockets(t, 1, func(int) *respconn.Conn { return respconn.Dial(t, server.Addr()) }), 1, rounds)
	expectStates(t, playHangUps(overSockets(t, 2, func(host int) *respconn.Conn { return s.client(host, "0") }), 1, rounds), want)
}

// stallReading fills the buffer of a blocked client. Its host then stops reading, and so only a check of the
// connection can reveal a hang-up.
func stallReading(worker *respconn.Conn) {
	sendRaw(worker, strings.Repeat("INCR behind\r\n", 1<<20/13+10))
	clustertest.Settle()
}

// Two hosts, a witness and a light host give the same results as a single host, also through failovers.
func TestWorkersThatHangUpThroughFailovers(t *testing.T) {
	simulated := func(c *cluster.Cluster, hosts ...int) workplace {
		return workplace{hosts: len(hosts), dial: func(host int) *respconn.Conn { return c.Client(hosts[host]) },
			awaitBlocked: func(int, int) { clustertest.Settle() }}
	}
	for seed := range uint64(lab.Count(2, 50)) {
		rounds := 2 * len(queueKinds)
		var want []string
		cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) { want = playHangUps(simulated(c, 1), seed, rounds) })
		options := clustertest.WithSettings(4, map[int]string{3: "Witness=true"})
		options.Light = 4
		cluster.Run(t, options, func(c *cluster.Cluster) {
			clustertest.AwaitLeases(c)
			clustertest.AfterStartup()
			w := simulated(c, 1, 2, 4)
			w.fault = func() {
				c.Isolate(c.AwaitPrimary())
				time.Sleep(time.Second)
				c.Heal()
				time.Sleep(10 * time.Second)
			}
			expectStates(t, playHangUps(w, seed, rounds), want)
		})
	}
}

// A worker that has hung up takes no job, even if its host has not read the end of the connection.
func TestWorkerThatHasHungUpIsNotServed(t *testing.T) {
	for _, test := range []struct {
		worker, producer int
		failover         bool
	}{{1, 1, false}, {1, 2, false}, {2, 1, false}, {2, 2, false}, {2, 2, true}} {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			gone := blockAt(c, test.worker, "BLMOVE jobs working LEFT LEFT 0")
			stallReading(gone)
			next := blockAt(c, test.worker, "BRPOP jobs 0")
			if test.failover {
				c.Kill(1)
				time.Sleep(time.Second)
			}
			gone.Close()
			clustertest.Settle()
			producer := c.Client(test.producer)
			producer.Run("LPUSH jobs a b")
			clustertest.ExpectReplies(next, "[jobs a]")
			clustertest.Dialogue(producer, "LRANGE jobs 0 -1 -> [b]", "EXISTS working behind -> #0")
		})
	}
}

// The roll call for one job does not cover a later job, whose worker may have hung up in between.
func TestWorkerThatHangsUpDuringARollCallIsNotServed(t *testing.T) {
	for _, queue := range []string{"jobs", "other"} {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			first, gone := blockAt(c, 2, "BLPOP jobs 0"), blockAt(c, 2, "BLPOP "+queue+" 0")
			c.Delay(2, 1, 15*time.Millisecond)
			early, late := c.Client(1), c.Client(1)
			early.Send("RPUSH", "jobs", "a")
			time.Sleep(5 * time.Millisecond) // the answer is on its way
			gone.Close()
			late.Run("RPUSH " + queue + " b")
			clustertest.ExpectReplies(first, "[jobs a]")
			time.Sleep(time.Second)
			late.Expect("[b]", "LRANGE", queue, "0", "-1")
		})
	}
}

// A pop that an outage has kept from running takes no job once its client has given up.
func TestOutageHandsNoJobToAClientThatHasGivenUp(t *testing.T) {
	for name, fault := range map[string]func(*cluster.Cluster){
		"isolated primary": func(c *cluster.Cluster) { c.Isolate(1) },
		"isolated replica": func(c *cluster.Cluster) { c.Isolate(2) },
		"muted replica":    func(c *cluster.Cluster) { c.Block(2, 1) },
	} {
		for _, pop := range []string{"RPOP l", "BLPOP l 0", "BLMOVE l working LEFT LEFT 0"} {
			t.Run(name+"/"+pop, func(t *testing.T) {
				cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
					clustertest.AfterStartup()
					worker, patient := c.Client(2), c.Client(2)
					worker.Run("RPUSH l a b", "RPUSH other c")
					fault(c)
					sendRaw(worker, pop+"\r\n")
					patient.Send("RPOP", "other")
					time.Sleep(200 * time.Millisecond)
					worker.Close()
					time.Sleep(700 * time.Millisecond)
					c.Heal()
					clustertest.ExpectReplies(patient, "c")
					time.Sleep(5 * time.Second)
					patient.Expect("[a b]", "LRANGE", "l", "0", "-1")
				})
			})
		}
	}
}

// A pop stands even if its reply comes too late for its client, so a deleted queue does not come back.
func TestPopIsNotUndone(t *testing.T) {
	for _, pop := range []string{"RPOP l", "BRPOP l 0"} {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			clustertest.AfterStartup()
			primary, worker := c.Client(1), c.Client(2)
			primary.Run("RPUSH l a b")
			deafen(c, 2)
			sendRaw(worker, pop+"\r\n")
			time.Sleep(700 * time.Millisecond)
			worker.Close()
			clustertest.Dialogue(primary, "LRANGE l 0 -1 -> [a]", "DEL l -> #1")
			c.Heal()
			time.Sleep(5 * time.Second)
			primary.Expect("#0", "EXISTS", "l")
		})
	}
}

// As in Redis, a client that closes its sending side behind a blocking command gets an item that is ready.
func TestHalfClosedClientGetsAReadyItem(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		for range 20 {
			c.Client(1).Run("RPUSH q job")
			worker := c.Client(2)
			worker.Send("BLPOP", "q", "0")
			worker.Conn.(interface{ CloseWrite() error }).CloseWrite()
			clustertest.ExpectReplies(worker, "[q job]")
		}
	})
}
