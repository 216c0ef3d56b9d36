// SPDX-License-Identifier: Apache-2.0

package hitrate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/storage/store"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

const (
	keys     = 200_000
	requests = 600_000
	exponent = 0.99
	pipeline = 50
)

var value = strings.Repeat("v", 200)

func zipf() (trace []string) {
	sums, sum := make([]float64, keys), 0.0
	for rank := range sums {
		sum += math.Pow(float64(rank+1), -exponent)
		sums[rank] = sum
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range requests {
		rank, _ := slices.BinarySearch(sums, random.Float64()*sum)
		trace = append(trace, fmt.Sprintf("key:%06d", rank))
	}
	return trace
}

// play returns the percentage of hits, and the mean number of keys.
func play(conn *respconn.Conn, trace []string) (rate float64, held int) {
	hits := 0
	for batch := range slices.Chunk(trace, pipeline) {
		conn.Send(append([]string{"MGET"}, batch...)...)
		var writes []string
		for i, item := range conn.Reply().Items {
			if item.Null {
				writes = append(writes, "SET "+batch[i]+" "+value)
			}
		}
		reply := conn.Try(append(writes, "DBSIZE")...)
		size, err := strconv.Atoi(strings.TrimPrefix(reply, "#"))
		if err != nil {
			conn.T.Fatalf("DBSIZE: %q", reply)
		}
		hits += len(batch) - len(writes)
		held += size
	}
	return 100 * float64(hits) / float64(len(trace)), held * pipeline / len(trace)
}

func measure(conn *respconn.Conn, trace []string) (rate float64, held int) {
	play(conn, trace[:len(trace)/3])
	return play(conn, trace[len(trace)/3:])
}

func TestHitRates(t *testing.T) {
	c := process.Start(t, process.Options{})
	ours, trace := c.After(c.AwaitPrimary()).Client(), zipf()
	for _, policy := range []string{"allkeys-lru", "allkeys-lfu"} {
		for _, server := range []redistest.Newer{redistest.Redis8, redistest.Valkey9} {
			want, room := measure(respconn.Dial(t, server.Start(t, "--maxmemory", "4mb", "--maxmemory-policy", policy).Addr()), trace)
			limit := room * (len(trace[0]) + len(value) + store.KeyOverhead)
			ours.Run("FLUSHALL", fmt.Sprint("CONFIG SET maxmemory-policy ", policy, " maxmemory-db0 ", limit))
			got, held := measure(ours, trace)
			t.Logf("%s: %s %.2f %% with %d keys, Lateral %.2f %% with %d", policy, server, want, room, got, held)
			if got < want || held > room {
				t.Errorf("%s: Lateral has fewer hits or more keys than %s", policy, server)
			}
		}
	}
}
