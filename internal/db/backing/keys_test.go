// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/db/backing"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/respclient"
)

// pipeline sends all requests in one write. It returns the replies and the elapsed time in network round trips.
func pipeline(conn *respconn.Conn, requests []string) (replies []string, trips int) {
	began := time.Now()
	if _, err := io.WriteString(conn, strings.Join(requests, "\r\n")+"\r\n"); err != nil {
		conn.T.Fatal(err)
	}
	for range requests {
		replies = append(replies, conn.Receive())
	}
	return replies, int(time.Since(began) / (2 * cluster.Hop))
}

func numbered(count int, format string) (requests []string) {
	for i := range count {
		requests = append(requests, fmt.Sprintf(format, i))
	}
	return requests
}

func TestPipelinesShareRoundTrips(t *testing.T) {
	const count = 320
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		for host := range r.Nodes {
			conn := r.Client(host)
			for request, most := range map[string]int{"SET a%[1]d%%d v": 10, "INCR b%[1]d%%d": count / 4} {
				replies, trips := pipeline(conn, numbered(count, fmt.Sprintf(request, host)))
				if trips > most || len(slices.Compact(replies)) != 1 || replies[0][0] == '-' {
					t.Errorf("%s on h%d: %d round trips for %.200s; want identical successful replies within %d round trips", request, host, trips, strings.Join(replies, " "), most)
				}
			}
			replies, _ := pipeline(conn, []string{"SET new v", "DEL a10", "KEYS ne*", "KEYS a10", "DEL new", "SET a10 v"})
			if replies[2] != "[new]" || replies[3] != "[]" {
				t.Errorf("h%d does not list its own writes: %s", host, replies)
			}
		}
	})
}

// A backup is a consistent snapshot even if most keys are only in the tier. Concurrent transactions move amounts
// between accounts, so the restored balances must add up to zero.
func TestBackupHasAllKeysOfOneMoment(t *testing.T) {
	const accounts = 200
	lab.Long(t)
	run(t, cluster.Options{}, func(r rig) {
		conn, bank := r.Client(1), r.Client(1)
		conn.Run(everyType...)
		conn.Run(numbered(accounts, "HSET account%d cash 0")...)
		r.turnOn()
		for host := range r.Nodes {
			writePages(conn, pages)
			stop := meanwhile(func(i int) {
				bank.Run("MULTI", fmt.Sprintf("HINCRBY account%d cash %d", i%accounts, i), fmt.Sprintf("HINCRBY account%d cash -%d", (7*i+1)%accounts, i+1),
					"HINCRBY account0 cash 1", "EXEC")
			})
			file, keys := r.backUp(host)
			if steps := stop(); keys != pages+typedKeys+accounts || steps < 5 {
				t.Fatalf("h%d: backed up %d keys during %d transactions, want all keys and at least 5 transactions", host, keys, steps)
			}
			conn.Run("SET later v", "DEL text")
			r.restore(2, file)
			sum := 0
			for i := range accounts {
				cash, _ := strconv.Atoi(conn.Words(fmt.Sprintf("HGET account%d cash", i)))
				sum += cash
			}
			if sum != 0 {
				t.Errorf("the backup of h%d has a sum of %d, want 0", host, sum)
			}
			conn.Expect("#0", "EXISTS", "later")
			expectEveryType(conn)
			expectPages(conn, pages)
		}
	})
}

func TestUndoIsWholeOrNotOffered(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		conn := r.Client(2)
		conn.Run("SET old v")
		r.turnOn()
		old, _ := r.backUp(2)
		writePages(conn, pages)
		undo := r.restore(2, old)
		conn.Expect("#1", "DBSIZE")
		conn.Run("FLUSHALL")
		time.Sleep(5 * time.Second)

		raw, err := r.Dial(context.Background(), 2, cluster.TrustedPort)
		r.check(err)
		points := &archiveclient.Client{Conn: respclient.New(raw, 0), Progress: func(string) {}, Note: func(string) {}}
		all, _, err := points.List()
		if matches, _ := archiveclient.Match(all, undo); err != nil || len(all) != 1 || len(matches) != 1 {
			t.Fatalf("restore points = %+v, %v; want only %s", all, err, undo)
		}
		file, err := points.Open(context.Background(), &all[0])
		r.check(err)
		defer file.Close()
		r.restore(2, file)
		expectPages(conn, pages)
	})
}

func TestLimitCoversTheTier(t *testing.T) {
	const fitting = 64 // the number of pageSize values that fit within the limit
	run(t, cluster.Options{}, func(r rig) {
		conn := r.Client(2)
		conn.Run(fmt.Sprint("CONFIG SET maxmemory-db0 ", fitting*pageSize), "CONFIG SET maxmemory-policy-db0 volatile-lru", "SET kept v")
		r.turnOn()
		expectKeys := func(least, most int) {
			t.Helper()
			time.Sleep(2 * time.Second)
			if keys, _ := strconv.Atoi(conn.Words("DBSIZE")[1:]); keys < least || keys > most {
				t.Errorf("%d keys, want %d to %d", keys, least, most)
			}
		}
		for i := range 5 * fitting {
			conn.Expect("OK", "SET", fmt.Sprint("timed", i), page(i), "EX", "9000")
		}
		expectKeys(fitting*3/4, fitting)
		conn.Expect("#2", "EXISTS", "kept", "timed0", fmt.Sprint("timed", 5*fitting-1))

		taken := 0
		for taken < 2*fitting && conn.Do("SET", fmt.Sprint("page", taken), page(taken)) == "OK" {
			taken++
		}
		expectKeys(fitting, fitting*5/4)
		expectPages(conn, taken)
		if reply := conn.Words("SET more v"); !strings.HasPrefix(reply, "-OOM") {
			t.Errorf("SET over the limit = %s, want OOM", reply)
		}
		conn.Run(numbered(fitting/2, "DEL page%d")...)
		conn.Until("OK", "SET", "more", "v")
	})
}

func TestSilentReplicaIsNoFaultOfTheTier(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		request := onRequest(r.server)
		request.Server.GetTimeout = 500 * time.Millisecond
		r.turn(request, backing.On)
		first, second := r.Client(1), r.Client(1)
		r.Partition(1, 2)
		first.Send("SET", "a", "1")
		time.Sleep(time.Second)
		second.Expect("OK", "SET", "b", "1")
		if reply := first.Receive(); reply != "OK" {
			t.Errorf("first SET = %s, want OK", reply)
		}
	})
}
