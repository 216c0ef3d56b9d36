// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// withNap is a script prefix that defines nap(ms), which sleeps in virtual time. It sleeps in steps of 10 ms, so
// that the interpreter checks its time limit in between.
const withNap = `local function nap(ms)
  for left = ms, 1, -10 do redis.log(redis.LOG_WARNING, 'nap ' .. math.min(left, 10)) for i = 1, 20 do end end
end `

// A race runs concurrent clients that increment and read a counter, and checks the guarantees of a single Redis
// server.
type race struct {
	c       *cluster.Cluster
	running sync.WaitGroup

	mu        sync.Mutex
	over      bool
	drawn     map[int]bool
	highest   int           // the highest acknowledged counter value
	unknown   int           // writes with an unknown outcome
	longest   time.Duration // the longest latency of a write
	slowRead  time.Duration
	mayFailOn map[int]bool // hosts whose requests may fail or stall
}

func newRace(c *cluster.Cluster, hosts ...int) *race {
	r := &race{c: c, drawn: map[int]bool{}, mayFailOn: map[int]bool{}}
	for _, host := range hosts {
		r.join(host)
	}
	return r
}

func (r *race) join(host int) {
	for i := range 2 {
		writer := r.c.Client(host)
		r.running.Go(func() { r.write(host, writer, time.Duration(1700+300*i+70*host)*time.Microsecond) })
	}
	reader := r.c.Client(host)
	r.running.Go(func() { r.read(host, reader) })
}

func (r *race) excuse(host int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mayFailOn[host] = true
}

func (r *race) state() (highest int, over bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.highest, r.over
}

// awaitProgress waits for 40 more acknowledged writes, which is more than can have been in flight.
func (r *race) awaitProgress() {
	before, _ := r.state()
	for range 4000 {
		time.Sleep(10 * time.Millisecond)
		if highest, over := r.state(); over || highest >= before+40 {
			return
		}
	}
	r.c.T.Errorf("writes stopped making progress after %d", before)
}

// write repeats a transaction that increments counters in two databases and appends to a list. The list exposes a
// transaction that ran twice, even if the two increments were merged.
func (r *race) write(host int, c *respconn.Conn, pause time.Duration) {
	for before, over := r.state(); !over; before, over = r.state() {
		began := time.Now()
		reply := c.Try("MULTI", "INCR n", "RPUSH log x", "SELECT 1", "INCR n", "SELECT 0", "EXEC")
		var n, length, other int
		_, err := fmt.Sscanf(reply, "[#%d #%d OK #%d OK]", &n, &length, &other)
		r.mu.Lock()
		switch {
		case err != nil && r.mayFailOn[host]:
			r.unknown++
		case err != nil, n != length, n != other, n <= before, r.drawn[n]:
			r.c.T.Errorf("h%d: write returned %q, want three equal, unused numbers above the acknowledged %d", host, reply, before)
			r.over = true
		default:
			r.drawn[n] = true
			r.highest = max(r.highest, n)
		}
		if !r.mayFailOn[host] {
			r.longest = max(r.longest, time.Since(began))
		}
		r.mu.Unlock()
		if reply == "" {
			return
		}
		time.Sleep(pause)
	}
}

// read repeatedly checks that a host returns neither stale data nor half a transaction. It polls less often while
// the data is unchanged, to keep simulated failovers cheap.
func (r *race) read(host int, c *respconn.Conn) {
	last, repeats := "", 0
	for before, over := r.state(); !over; before, over = r.state() {
		began := time.Now()
		reply := c.Try("MULTI", "GET n", "LLEN log", "SELECT 1", "GET n", "SELECT 0", "EXEC")
		var inA, items, inB string
		fmt.Sscanf(reply, "[%s %s OK %s OK]", &inA, &items, &inB)
		n, ok := clustertest.Number(inA)
		length, _ := clustertest.Number(items)
		r.mu.Lock()
		if (ok && (n < before || n != length || inA != inB)) || (!ok && !r.mayFailOn[host]) {
			r.c.T.Errorf("h%d: read returned %q, want three equal numbers of at least the acknowledged %d", host, reply, before)
			r.over = true
		}
		if !r.mayFailOn[host] {
			r.slowRead = max(r.slowRead, time.Since(began))
		}
		r.mu.Unlock()
		if reply == "" {
			return
		}
		repeats++
		if reply != last {
			last, repeats = reply, 0
		}
		time.Sleep(900 * time.Microsecond * time.Duration(1+repeats/20))
	}
}

// end stops the clients. It checks that every acknowledged write ran exactly once, and that no read or write took
// longer than pause, except on the hosts in mayFailOn.
func (r *race) end(pause time.Duration) {
	t := r.c.T
	t.Helper()
	r.mu.Lock()
	r.over = true
	r.mu.Unlock()
	r.running.Wait()
	if r.longest > pause || r.slowRead > pause {
		t.Errorf("slowest write = %v, slowest read = %v; want at most %v", r.longest, r.slowRead, pause)
	}
	r.c.AwaitPrimary()
	for host := range r.c.Nodes {
		c := r.c.Client(host)
		n, _ := clustertest.Number(c.Do("GET", "n"))
		length, _ := clustertest.Number(c.Do("LLEN", "log"))
		if len(r.drawn) == 0 || n != length || n < r.highest || n > len(r.drawn)+r.unknown {
			t.Errorf("h%d: counter %d and list length %d do not match %d acknowledged writes up to %d and %d unknown outcomes", host, n, length, len(r.drawn), r.highest, r.unknown)
		}
	}
}

// withTwoDatabases runs a test on default hosts that have already opened databases 0 and 1, so that loading a
// database does not distort latencies.
func withTwoDatabases(t *testing.T, hosts int, test func(c *cluster.Cluster)) {
	cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
		for _, host := range c.Running() {
			clustertest.InDatabase(c, host, "1").Expect("#0", "DBSIZE")
		}
		c.AwaitPrimary()
		test(c)
	})
}

// forClusterSizes runs a test on two and three hosts, and in an exhaustive run on five.
func forClusterSizes(t *testing.T, test func(c *cluster.Cluster, n int)) {
	for _, n := range lab.Count([]int{2, 3}, []int{2, 3, 5}) {
		t.Run(fmt.Sprint(n, " hosts"), func(t *testing.T) {
			t.Parallel()
			withTwoDatabases(t, n, func(c *cluster.Cluster) { test(c, n) })
		})
	}
}
