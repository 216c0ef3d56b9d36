// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/db/cmdlock"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const orderedFile = `jcs.region.A.cacheattributes.Mode=ordered
jcs.region.B.cacheattributes.Mode=ordered
jcs.region.Loc.cacheattributes.Mode=local
jcs.region.Rep.cacheattributes.Mode=replicate
`

const orderedMap = "0=A,1=B,2=Loc,3=Rep"

// inOrderedCluster runs a test on hosts that have the regions of orderedFile, no secret and no data on disk.
func inOrderedCluster(t *testing.T, hosts int, test func(c *cluster.Cluster), edit ...func(o *cluster.Options)) {
	o := cluster.Options{Hosts: hosts, Uninvited: true, File: cluster.Same(orderedFile), Map: cluster.Same(orderedMap), ConfigureServer: allowNaps}
	for _, e := range edit {
		e(&o)
	}
	cluster.Run(t, o, test)
}

// withNap gives a script the function nap(ms), in which virtual time passes. It takes steps of 10 ms, after each of which
// the script's meter reads the clock.
const withNap = `local function nap(ms)
  for left = ms, 1, -10 do redis.log(redis.LOG_WARNING, 'nap ' .. math.min(left, 10)) for i = 1, 20 do end end
end `

func allowNaps(_ int, c *resp.Config) {
	if c.Replicator != nil {
		c.Logger = slog.New(napHandler{c.Logger.Handler(), c.Replicator.CommandLock()})
	}
}

type napHandler struct {
	slog.Handler
	commandLock *cmdlock.Lock
}

func (h napHandler) Handle(ctx context.Context, r slog.Record) error {
	ms := 0
	for a := range r.Attrs {
		if a.Key == "text" {
			fmt.Sscanf(strings.Trim(a.Value.String(), `"'`), "nap %d", &ms)
		}
	}
	if ms == 0 {
		return h.Handler.Handle(ctx, r)
	}
	// Until a script is slow it holds the gate's mutex, and virtual time stands still while a goroutine waits for a mutex.
	// Behind a Hold it waits for a channel.
	if h.commandLock.Hold() == nil {
		h.commandLock.Prolong(func() bool { return false })
		defer h.commandLock.Shorten()
	}
	time.Sleep(time.Duration(ms) * time.Millisecond)
	return nil
}

// number reads an integer reply, or a string with a number; nil is 0.
func number(reply string) (n int, ok bool) {
	if reply == "nil" {
		return 0, true
	}
	n, err := strconv.Atoi(strings.TrimPrefix(reply, "#"))
	return n, err == nil
}

// A race has clients on some hosts draw numbers, and checks what one Redis server would guarantee.
type race struct {
	c       *cluster.Cluster
	running sync.WaitGroup

	mu        sync.Mutex
	over      bool
	drawn     map[int]bool
	highest   int           // of the numbers that have been answered
	unknown   int           // requests of clients whose host has ended
	longest   time.Duration // wait for a write
	slowRead  time.Duration
	mayFailOn map[int]bool // hosts that end, or hold their clients back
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

// awaitProgress returns when more writes have been answered than can have been under way.
func (r *race) awaitProgress() {
	before, _ := r.state()
	for range 4000 {
		time.Sleep(10 * time.Millisecond)
		if highest, over := r.state(); over || highest >= before+40 {
			return
		}
	}
	r.c.T.Errorf("the writes do not go on after %d", before)
}

// write counts in two databases and appends to a list, in one transaction. A second run of a push stays
// visible, whereas two increments can merge into one.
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
			r.c.T.Errorf("h%d drew %q after %d had been answered", host, reply, before)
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

// read slows down while its copy stands still, as most of the time of a failover would be spent on it.
func (r *race) read(host int, c *respconn.Conn) {
	last, repeats := "", 0
	for before, over := r.state(); !over; before, over = r.state() {
		began := time.Now()
		reply := c.Try("MULTI", "GET n", "LLEN log", "SELECT 1", "GET n", "SELECT 0", "EXEC")
		var inA, items, inB string
		fmt.Sscanf(reply, "[%s %s OK %s OK]", &inA, &items, &inB)
		n, ok := number(inA)
		length, _ := number(items)
		r.mu.Lock()
		if (ok && (n < before || n != length || inA != inB)) || (!ok && !r.mayFailOn[host]) {
			r.c.T.Errorf("h%d read %q after %d had been answered", host, reply, before)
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

// end checks that every write has run once, and that no command has waited for longer than a time. A read waits
// for the writes of its keys.
func (r *race) end(pause time.Duration) {
	t := r.c.T
	t.Helper()
	r.mu.Lock()
	r.over = true
	r.mu.Unlock()
	r.running.Wait()
	if r.longest > pause || r.slowRead > pause {
		t.Errorf("a write waited for %v, where %v are allowed, and a read for %v", r.longest, pause, r.slowRead)
	}
	r.c.AwaitPrimary()
	for host := range r.c.Nodes {
		c := r.c.Client(host)
		n, _ := number(c.Do("GET", "n"))
		length, _ := number(c.Do("LLEN", "log"))
		if len(r.drawn) == 0 || n != length || n < r.highest || n > len(r.drawn)+r.unknown {
			t.Errorf("h%d has the counter %d and %d items; %d numbers up to %d were answered, and %d not", host, n, length, len(r.drawn), r.highest, r.unknown)
		}
	}
}

// withTwoDatabases runs a test on default hosts that have opened the databases of a race, since the
// first read of a database waits for its load.
func withTwoDatabases(t *testing.T, hosts int, test func(c *cluster.Cluster)) {
	cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
		for _, host := range c.Running() {
			inDatabase(c, host, "1").Expect("#0", "DBSIZE")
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

func inDatabase(c *cluster.Cluster, host int, database string) *respconn.Conn {
	client := c.Client(host)
	client.Run("SELECT " + database)
	return client
}
