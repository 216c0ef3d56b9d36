// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// everyKindOfHost configures host 1 as the primary, host 2 as a replica, and host 3 as a light
// host, which only caches keys.
var everyKindOfHost = cluster.Options{Hosts: 3, Light: 3, Databases: 100}

func clientOfDatabase(c *cluster.Cluster, host, database int) *respconn.Conn {
	conn := c.Client(host)
	conn.Expect("OK", "SELECT", strconv.Itoa(database))
	return conn
}

func expectRegions(c *cluster.Cluster, want int) {
	c.T.Helper()
	for _, host := range c.Running() {
		if got := len(c.Nodes[host].Status().Regions); got != want {
			c.T.Errorf("host %d has %d regions, want %d", host, got, want)
		}
	}
}

// LATERAL.LAYOUT must list the selected database even if it was never written to, because `lateral
// import` looks up its target in that list.
func TestLayoutListsTheSelectedDatabase(t *testing.T) {
	cluster.Run(t, everyKindOfHost, func(c *cluster.Cluster) {
		if got := clientOfDatabase(c, 2, 42).Do("LATERAL.LAYOUT"); !strings.Contains(got, `"RespDB42"`) {
			t.Errorf("the layout lacks database 42: %s", got)
		}
	})
}

func TestReadsCreateNoDatabase(t *testing.T) {
	cluster.Run(t, everyKindOfHost, func(c *cluster.Cluster) {
		c.Client(1).Run("SET 1 v") // this key must not be visible in database 99
		for _, host := range c.Running() {
			conn := clientOfDatabase(c, host, 99)
			conn.Expect("nil", "GET", "1")
			conn.Expect("[]", "KEYS", "*")
			conn.Expect("#0", "DBSIZE")
			conn.Expect("[0 []]", "SCAN", "0")
			conn.Expect("nil", "RANDOMKEY")
			conn.Expect("PONG", "PING")
			conn.Run("INFO")
			if got := conn.Do("CLIENT", "INFO"); !strings.Contains(got, " db=99 ") {
				t.Errorf("CLIENT INFO on host %d = %s, want db=99", host, got)
			}
			// After a refused SELECT, writes must not go to the previous database, even if that database is unused.
			conn.Expect("-ERR DB index is out of range", "SELECT", "100")
			if got := conn.Do("SET", "k", "v"); !strings.HasPrefix(got, "-ERR database 100") {
				t.Errorf("SET after a refused SELECT on host %d = %s, want an error about database 100", host, got)
			}
		}
		time.Sleep(3 * time.Second)
		expectRegions(c, 1)
	})
}

func TestVacantDatabaseAnswersLikeAnEmptyOne(t *testing.T) {
	cluster.Run(t, everyKindOfHost, func(c *cluster.Cluster) {
		clientOfDatabase(c, 1, 1).Run("SET k v", "DEL k")
		c.Client(1).Run("SET 1 v")
		compared := 0
		for _, host := range c.Running() {
			empty, vacant := clientOfDatabase(c, host, 1), clientOfDatabase(c, host, 2)
			for _, cmd := range command.NewTable(nil).All() {
				if !cmd.OnlyLooksUp() {
					continue
				}
				// "1" is valid as a key, a member, a count and an index.
				args := strings.Fields(cmd.Name + strings.Repeat(" 1", max(cmd.Arity, -cmd.Arity)-1))
				vacant.Expect(empty.Do(args...), args...)
				compared++
			}
		}
		if compared < 150 {
			t.Errorf("%d replies were compared, want at least 150", compared)
		}
		expectRegions(c, 2)
	})
}

func TestFirstWriteToADatabaseIsSeenEverywhere(t *testing.T) {
	cluster.Run(t, everyKindOfHost, func(c *cluster.Cluster) {
		database := 0
		for _, writer := range c.Running() {
			for _, write := range []string{"SELECT %d|SET k v", "SET k v|MOVE k %d", "SET source v|COPY source k DB %d",
				"MULTI|SELECT %d|SET k v|EXEC", "EVAL redis.call('select',%d);redis.call('set','k','v') 0",
				"SELECT %d|EVAL redis.call('set','k','v') 0", "SELECT %d|MULTI|SET k v|EXEC"} {
				database++
				var readers []*respconn.Conn
				for _, host := range c.Running() {
					readers = append(readers, clientOfDatabase(c, host, database))
					readers[host-1].Expect("nil", "GET", "k")
				}
				c.Client(writer).Run(strings.Split(fmt.Sprintf(write, database), "|")...)
				for _, reader := range readers {
					reader.Expect("v", "GET", "k")
					reader.Expect("[k]", "KEYS", "*")
				}
			}
		}
		// The light (caching) host must serve reads locally even if the database had never been
		// written to when the client selected it.
		light := clientOfDatabase(c, 3, 99)
		light.Expect("nil", "GET", "k")
		clientOfDatabase(c, 1, 99).Run("SET k v")
		before := c.Nodes[3].Status().Order.Light.LocalReads
		for range 5 {
			light.Expect("v", "GET", "k")
			time.Sleep(10 * time.Millisecond)
		}
		if c.Nodes[3].Status().Order.Light.LocalReads == before {
			t.Error("the light host relayed every read")
		}
	})
}

// A read must see a database's first write, even if that write arrives after the read has found the database
// unused.
func TestFirstWriteOvertakesARead(t *testing.T) {
	var stalls atomic.Bool
	stallOnce := func(_ int, config *resp.Config) {
		vacant := config.Vacant
		config.Vacant = func(name string) bool {
			result := vacant(name)
			stalled := stalls.Swap(false)
			if stalled {
				time.Sleep(time.Second)
			}
			return result
		}
	}
	cluster.Run(t, cluster.Options{ConfigureServer: stallOnce}, func(c *cluster.Cluster) {
		reader := clientOfDatabase(c, 2, 5)
		stalls.Store(true)
		reader.Send("GET", "k")
		time.Sleep(100 * time.Millisecond)
		clientOfDatabase(c, 1, 5).Run("SET k v")
		if got := reader.Receive(); got != "v" {
			t.Errorf("GET = %s, want v", got)
		}
	})
}

func TestFirstWriteToADatabaseReachesThoseWhoWait(t *testing.T) {
	cluster.Run(t, everyKindOfHost, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET notify-keyspace-events E$")
		for _, host := range c.Running() {
			database := 10 * host
			write := func(request string) {
				clientOfDatabase(c, host%2+1, database).Run(request)
				database++
			}
			expect := func(conn *respconn.Conn, want string) {
				t.Helper()
				if got := conn.Receive(); !strings.Contains(got, want) {
					t.Errorf("host %d: got %s, want %s", host, got, want)
				}
				conn.Close()
			}
			subscriber := c.Client(host)
			subscriber.Run("PSUBSCRIBE __keyevent@*__:set")
			time.Sleep(100 * time.Millisecond)
			write("SET k v")
			expect(subscriber, fmt.Sprintf("__keyevent@%d__:set k", database-1))

			watcher := clientOfDatabase(c, host, database)
			watcher.Run("WATCH k")
			write("SET k v")
			watcher.Run("MULTI", "SET k w")
			watcher.Expect("nil", "EXEC")

			for _, wait := range [][3]string{{"BLPOP k 0", "RPUSH k job", "[k job]"}, {"XREAD BLOCK 0 STREAMS k $", "XADD k 1-1 f v", "1-1 [f v]"}} {
				worker := clientOfDatabase(c, host, database)
				worker.Send(strings.Fields(wait[0])...)
				time.Sleep(100 * time.Millisecond)
				write(wait[1])
				expect(worker, wait[2])
			}
			for _, requests := range [][]string{{"CLIENT TRACKING ON", "GET k"}, {"CLIENT TRACKING ON BCAST"}} {
				caching := clientOfDatabase(c, host, database)
				caching.Run("HELLO 3")
				caching.Run(requests...)
				time.Sleep(100 * time.Millisecond)
				write("SET k v")
				expect(caching, "invalidate [k]")
			}
		}
	})
}

func TestFirstWriteThroughTheGoAPIIsNotified(t *testing.T) {
	cluster.Run(t, everyKindOfHost, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET notify-keyspace-events E$")
		var subscribers []*respconn.Conn
		for _, host := range c.Running() {
			subscribers = append(subscribers, c.Client(host))
			subscribers[host-1].Run("PSUBSCRIBE __keyevent@*__:set")
		}
		for _, writer := range c.Running() {
			if _, err := c.Nodes[writer].Do(c.T.Context(), cache.Command{Op: cache.Put, Region: fmt.Sprint("RespDB", writer), Key: "k", Value: cache.Value{Bytes: "v"}}); err != nil {
				c.T.Fatal(err)
			}
			for i, subscriber := range subscribers {
				if got := subscriber.Receive(); !strings.Contains(got, fmt.Sprintf("__keyevent@%d__:set k", writer)) {
					c.T.Errorf("host %d got %s, want a set event for the write on host %d", i+1, got, writer)
				}
			}
		}
	})
}

func TestUnusedDatabasesCostNoWork(t *testing.T) {
	lab.Slow(t)
	cost := func(databases int) (allocated uint64, lookups int64) {
		var calls atomic.Int64
		countLookups := func(_ int, config *resp.Config) {
			exists := config.Exists
			config.Exists = func(name string) bool {
				calls.Add(1)
				return exists(name)
			}
		}
		cluster.Run(t, cluster.Options{Databases: databases, ConfigureServer: countLookups}, func(c *cluster.Cluster) {
			conn := c.Client(2)
			time.Sleep(3 * time.Second)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			calls.Store(0)
			for range 20 {
				conn.Run("INFO", "INFO replication")
				time.Sleep(time.Second / 2)
			}
			runtime.ReadMemStats(&after)
			allocated, lookups = after.TotalAlloc-before.TotalAlloc, calls.Load()
		})
		return allocated, lookups
	}
	few, _ := cost(16)
	many, lookups := cost(4000)
	if many > 2*few || lookups > 0 {
		t.Errorf("4,000 databases: %d bytes and %d lookups; want no lookups and at most twice the %d bytes of 16 databases", many, lookups, few)
	}
}

func TestFixedMemoryOfDatabasesIsCounted(t *testing.T) {
	lab.Slow(t)
	cluster.Run(t, cluster.Options{Databases: 200}, func(c *cluster.Cluster) {
		conn := c.Client(2)
		fill := func(from, to int) {
			for database := from; database < to; database++ {
				conn.Run(fmt.Sprint("SELECT ", database), "SET k v")
			}
		}
		heap := func() int64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.GC() // the first collection leaves pooled buffers
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		fill(0, 16)
		if got := c.Nodes[2].Memory().Overhead; got != 0 {
			t.Errorf("overhead of the default databases = %d bytes, want 0", got)
		}
		before := heap()
		fill(16, 200)
		taken := (heap() - before) / 2
		for _, host := range c.Running() {
			counted := c.Nodes[host].Memory().Overhead
			t.Logf("host %d: a database takes %d bytes, and counts as %d", host, taken/184, counted/184)
			if counted < taken*2/3 || counted > taken*3/2 {
				t.Errorf("host %d counts %d bytes for databases that take %d", host, counted, taken)
			}
		}
	})
}

// countedLimit is a memory limit that counts how often the memory is measured.
type countedLimit struct {
	resp.MemoryLimit
	calls *atomic.Int64
}

func (l countedLimit) Status() cache.MemoryStatus {
	l.calls.Add(1)
	return cache.MemoryStatus{}
}

func TestInfoDoesNotMeasureManyDatabasesEachTime(t *testing.T) {
	var calls atomic.Int64
	count := func(_ int, config *resp.Config) { config.Limit = countedLimit{calls: &calls} }
	cluster.Run(t, cluster.Options{Hosts: 1, Databases: 20, ConfigureServer: count}, func(c *cluster.Cluster) {
		conn := c.Client(1)
		expect := func(want string, request ...string) {
			t.Helper()
			if got := conn.Do(request...); !strings.Contains(got, want) {
				t.Errorf("%s lacks %s:\n%s", request, want, got)
			}
		}
		for database := range 20 {
			conn.Run(fmt.Sprint("SELECT ", database), "SET k v EX 100")
		}
		calls.Store(0)
		for range 10 {
			expect("db19:keys=1,expires=1,", "INFO")
		}
		if got := calls.Load(); got > 2 {
			t.Errorf("10 INFO commands measured the memory %d times, want at most 2", got)
		}
		conn.Run("SET other v EX 100")
		expect("db19:keys=2,", "INFO")
		expect("db19:keys=2,expires=2,", "INFO", "keyspace")
		time.Sleep(2 * time.Second)
		expect("db19:keys=2,expires=2,", "INFO")
	})
}
