// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/ops/health"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

// The tests of this file use real servers, in real time.

const plannedFailovers = 20

func TestPlannedFailoversUnderSentinel(t *testing.T) {
	master, replica, sentinels := redistest.Valkey9.Sentinel(t, 1)
	sentinel, pair := sentinels[0], []*redistest.Server{master, replica}
	request := asManualUser(pair)
	request.Server.Servers, request.Server.MasterName = []string{sentinel.Addr()}, "mymaster"
	failOverUnderLoad(t, request, func(round int) {
		old, next := pair[round%2], pair[(round+1)%2]
		sentinel.Until("it begins a failover", func() bool { return sentinel.CLI("SENTINEL", "FAILOVER", "mymaster") == "OK" })
		awaitRoles(next, old)
	})
}

// Planned failovers of a Valkey Cluster lose no write. Every fourth uses CLUSTER FAILOVER TAKEOVER, which does
// not pause the old master's writes first.
func TestPlannedFailoversOfACluster(t *testing.T) {
	const shards = 3
	servers := redistest.Valkey9.Cluster(t, shards, true, "--cluster-node-timeout", "15000")
	failOverUnderLoad(t, asManualUser(servers), func(round int) {
		old, next := servers[round%(2*shards)], servers[(round+shards)%(2*shards)]
		command := []string{"CLUSTER", "FAILOVER"}
		if round%4 == 3 {
			command = append(command, "TAKEOVER")
		}
		next.Until("it is promoted", func() bool { // retry, because Valkey abandons a manual failover after five seconds
			next.CLI(command...)
			for range 50 {
				if isMaster(next) {
					return true
				}
				time.Sleep(100 * time.Millisecond)
			}
			return false
		})
		awaitRoles(next, old)
	})
}

// While a slot is migrating, a graceful failover of its target is harmless, but a forced failover that drops the
// migrated key is reported as a loss.
func TestFailoversWhileASlotMoves(t *testing.T) {
	const shards, key = 3, "moved"
	servers := redistest.Valkey9.Cluster(t, shards, true, "--cluster-node-timeout", "15000")
	r := rig{cluster.New(t, cluster.Options{}), servers[0].Addr(), nil}
	r.Boot(1)
	r.turn(asManualUser(servers), backing.On)
	r.Client(1).Expect("OK", "SET", key, "v")

	from := slices.IndexFunc(servers[:shards], func(s *redistest.Server) bool { return s.CLI("KEYS", inValkey+key) != "" })
	to := (from + 1) % shards
	source, target, replica := servers[from], servers[to], servers[to+shards]
	awaitRoles(source, servers[from+shards])
	awaitRoles(target, replica)
	slot := strconv.Itoa(masters.Slot(inValkey + key))
	target.Until("it imports", func() bool {
		return target.CLI("CLUSTER", "SETSLOT", slot, "IMPORTING", source.CLI("CLUSTER", "MYID")) == "OK"
	})
	source.Until("it migrates", func() bool {
		return source.CLI("CLUSTER", "SETSLOT", slot, "MIGRATING", target.CLI("CLUSTER", "MYID")) == "OK"
	})
	r.awaitWatermarks()

	replica.Until("it is promoted", func() bool {
		replica.CLI("CLUSTER", "FAILOVER")
		return isMaster(replica)
	})
	target, replica = replica, target
	awaitRoles(target, replica)
	r.awaitWatermarks()
	r.expectNoTierProblem()

	replica.CLI("CONFIG", "SET", "masterauth", "wrong") // keep the replica from reconnecting to its master
	replica.CLI("CLIENT", "KILL", "TYPE", "master")
	if reply := source.CLI("MIGRATE", "127.0.0.1", strconv.Itoa(target.Port), inValkey+key, "0", "60000"); reply != "OK" {
		t.Fatalf("MIGRATE: %s, want OK", reply)
	}
	replica.CLI("CLUSTER", "FAILOVER", "TAKEOVER")
	replica.Until("the loss is reported", func() bool {
		return strings.Contains(r.Nodes[1].Status().Order.TierLoss, "while slots were moving")
	})
}

func isMaster(s *redistest.Server) bool { return strings.HasPrefix(s.CLI("ROLE"), "master") }

func awaitRoles(master, replica *redistest.Server) {
	replica.Until("it follows the new master", func() bool {
		info := replica.TryCLI("INFO", "replication")
		return strings.Contains(info, "master_link_status:up") && strings.Contains(info, fmt.Sprintf("master_port:%d\r", master.Port))
	})
}

// failOverUnderLoad calls failOver for each round, while one host rewrites large values that take four times its memory,
// and both hosts work on job queues. No write may be refused or lost, and the tier must never have a problem.
func failOverUnderLoad(t *testing.T, request backing.Request, failOver func(round int)) {
	const valueSize = 500_000
	const values = 4 * smallMemory / valueSize
	r := rig{cluster.New(t, cluster.Options{ConfigureNode: small}), request.Server.Servers[0], nil}
	r.Boot(1)
	r.Boot(2)
	r.turn(request, backing.On)

	// Each write first reads the last version of its key, which only Valkey has by then.
	var written atomic.Int64
	conn := r.Client(2)
	version := func(i int) string { return fmt.Sprintf("%09d", i) }
	check := func(i int) {
		conn.SetDeadline(time.Now().Add(lab.MaxWait))
		conn.Expect(version(i), "GETRANGE", fmt.Sprint("large", i%values), "-9", "-1")
	}
	stopValues := meanwhile(func(i int) {
		if i >= values {
			check(i - values)
		}
		conn.SetDeadline(time.Now().Add(lab.MaxWait))
		conn.Expect(fmt.Sprint("#", valueSize), "SETRANGE", fmt.Sprint("large", i%values), strconv.Itoa(valueSize-9), version(i))
		written.Add(1)
		time.Sleep(10 * time.Millisecond) // limit the load, so that the test and the servers fit on two cores
	})
	stopQueues := r.workOnQueues(false)
	defer func() {
		stopQueues()
		count := stopValues()
		for i := max(count-values, 0); i < count; i++ {
			check(i)
		}
		r.expectNoTierProblem()
		t.Logf("%d large values were written", count)
	}()

	awaitWrites := func(more int) {
		goal := written.Load() + int64(more)
		lab.Eventually(t, 2*time.Minute, func() error {
			r.expectNoTierProblem()
			if written.Load() < goal && !t.Failed() {
				return fmt.Errorf("%d of %d large values are written", written.Load(), goal)
			}
			return nil
		})
	}
	awaitWrites(values)
	for round := 0; round < plannedFailovers && !t.Failed(); round++ {
		failOver(round)
		awaitWrites(values / 4)
	}
}

func (r rig) expectNoTierProblem() {
	r.T.Helper()
	for _, n := range r.Nodes {
		for _, p := range (&health.Cluster{Nodes: []cache.Status{n.Status()}}).Problems() {
			if strings.Contains(p.Code, "tier") {
				r.T.Errorf("unexpected tier problem: %s", p.Text)
			}
		}
	}
}

// Scan returns every key of a slot that is so large that Valkey's cursor exceeds 32 bits.
func TestScanOfALargeSlot(t *testing.T) {
	const count = 2_500_000
	server := redistest.Valkey9.Cluster(t, 1, false)[0]
	server.CLI("DEBUG", "POPULATE", strconv.Itoa(count), "{queue}", "1")
	client := masters.New(masters.Config{Addrs: []string{server.Addr()}, Timeout: time.Minute, Log: slog.New(slog.DiscardHandler)}, masters.NoneKnown)
	defer client.Close()
	if err := client.Discover(context.Background()); err != nil {
		t.Fatal(err)
	}
	seen, distinct := make([]bool, count), 0
	for cursor, pages := uint64(0), 0; cursor != 0 || pages == 0; pages++ {
		keys, next, err := client.Scan(t.Context(), "{queue}:", cursor, 1000)
		if err != nil || next>>45 != 0 || pages > count/100 {
			t.Fatalf("page %d has the cursor %d: %v", pages, next, err)
		}
		for _, key := range keys {
			if n, _ := strconv.Atoi(key); !seen[n] {
				seen[n], distinct = true, distinct+1
			}
		}
		cursor = next
	}
	if distinct != count {
		t.Errorf("Scan returned %d distinct keys, want %d", distinct, count)
	}
}

// Workers can pop jobs while the server is over its memory limit, and the server stores the shortened queue.
func TestWorkersDrainAFullServer(t *testing.T) {
	for _, kind := range []redistest.Newer{redistest.Valkey9, redistest.Redis8, redistest.Redis6} {
		t.Run(string(kind), func(t *testing.T) {
			const jobs = 100
			server := kind.Start(t)
			r := rig{cluster.New(t, cluster.Options{}), server.Addr(), nil}
			r.Boot(1)
			r.turn(asManualUser([]*redistest.Server{server}), backing.On)
			conn := r.Client(1)
			for i := range jobs {
				conn.Do("RPUSH", "jobs", page(i))
			}
			server.CLI("CONFIG", "SET", "maxmemory", "1")
			server.Until("writes are refused", func() bool { return strings.HasPrefix(conn.Words("APPEND probe x"), "-OOM") })

			for i := range jobs * 9 / 10 {
				conn.Expect(page(i), "LPOP", "jobs")
			}
			server.Until("it has only the shorter queue", func() bool {
				size := len(server.CLI("HVALS", inValkey+"jobs"))
				return size > jobs/10*pageSize && size < (jobs/10+1)*pageSize
			})
			server.CLI("CONFIG", "SET", "maxmemory", "0")
			conn.Until("OK", "SET", "other", "v")
			conn.Expect(fmt.Sprint("#", jobs/10), "LLEN", "jobs")
		})
	}
}
