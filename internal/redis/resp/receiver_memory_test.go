// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// In these tests h2 has 4 MiB for keys, and 2 MiB more for commands. The other hosts have 4 GiB.
const smallHostLimit, smallHostHeadroom = 7 << 20, 2 << 20

func withSmallSecondHost(o cluster.Options) cluster.Options {
	o.Headroom = map[int]int64{2: smallHostHeadroom}
	o.ConfigureNode = func(host int, c *lateral.Config) {
		if host == 2 {
			c.MaxMemory = smallHostLimit
		}
	}
	return o
}

// A shortage simulates a host that has run out of memory while its heartbeats still report free memory.
type shortage struct {
	lasts  atomic.Bool
	checks atomic.Int64 // the number of failed memory checks
}

func (s *shortage) on(host int, o cluster.Options) cluster.Options {
	o.Free = map[int]func() int64{host: func() int64 {
		if !s.lasts.Load() {
			return math.MaxInt64
		}
		s.checks.Add(1)
		return 0
	}}
	return o
}

func mebibytes(n int) string { return strings.Repeat("v", n<<20) }

func expectValue(c *respconn.Conn, value string, args ...string) {
	c.T.Helper()
	if got := c.Do(args...); got != value {
		c.T.Errorf("%s: %.100q of %d bytes, want %d", args[0], got, len(got), len(value))
	}
}

func stateOfHost(c *cluster.Cluster, asked, host int) string {
	hosts := c.Nodes[asked].Status().Order.Hosts
	return hosts[slices.IndexFunc(hosts, func(h cache.HostStatus) bool { return strings.HasPrefix(h.Name, fmt.Sprint("h", host, "/")) })].State
}

func awaitStateOfHost(c *cluster.Cluster, host int, want string) {
	c.T.Helper()
	for began := time.Now(); stateOfHost(c, 1, host) != want; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute { // virtual time; a failed full sync has a long backoff
			c.T.Fatalf("h%d is %s, want %s", host, stateOfHost(c, 1, host), want)
		}
	}
}

// A long reply from the primary bypasses the client's buffer. It must keep its place among the other replies, and
// must be dropped if the client has turned replies off.
func TestLongForwardedRepliesKeepTheirPlace(t *testing.T) {
	t.Parallel()
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica, long := c.Client(2), mebibytes(1)
		replica.Do("RPUSH", "list", "a"+long, "b"+long, "c"+long)
		fmt.Fprint(replica, "INCR n\r\nLPOP list\r\nPING\r\nCLIENT REPLY SKIP\r\nLPOP list\r\nINCR n\r\nLPOP list\r\nINCR n\r\n")
		for i, want := range []string{"#1", "a" + long, "PONG", "#2", "c" + long, "#3"} {
			if got := replica.Receive(); got != want {
				t.Fatalf("reply %d = %.20q of %d bytes, want %.20q of %d", i, got, len(got), want, len(want))
			}
		}
	})
}

func TestPrimaryRefusesAReplyThatItsOriginCannotHold(t *testing.T) {
	t.Parallel()
	cluster.Run(t, withSmallSecondHost(cluster.Options{Light: 2}), func(c *cluster.Cluster) {
		primary, light, large := c.Client(1), c.Client(2), mebibytes(4)
		for _, fill := range [][]string{
			{"SET", "string", large}, {"RPUSH", "list", large, "small"}, {"HSET", "hash", "f", large},
			{"XADD", "stream", "1-1", "f", large}, {"XGROUP", "CREATE", "stream", "g", "0"},
		} {
			primary.Do(fill...)
		}
		for i := range 100 {
			member := fmt.Sprint(i, large[:40<<10])
			primary.Do("SADD", "set", member)
			primary.Do("ZADD", "sorted", "1", member)
		}
		for _, request := range []string{
			"GET string", "LRANGE list 0 -1", "GETDEL string", "GETSET string new", "SET string new GET", "GETEX string EX 100",
			"LPOP list", "LPOP list 1", "LPOP list 2", "BLPOP list 0", "LMPOP 1 list LEFT", "LMOVE list other LEFT LEFT",
			"SPOP set 100", "ZPOPMIN sorted 100", "HGETDEL hash FIELDS 1 f", "XREADGROUP GROUP g c STREAMS stream >",
		} {
			clustertest.ExpectError(light, "OOM", strings.Fields(request)...)
		}
		clustertest.ExpectError(light, "nothing was written", "EVAL", "redis.call('incr', 'runs') return redis.call('lpop', 'list')", "0")
		light.Run("MULTI", "INCR runs", "LPOP list")
		clustertest.ExpectError(light, "EXECABORT", "EXEC")

		light.Send("BLPOP", "jobs", "0")
		time.Sleep(time.Second) // virtual time
		primary.Do("RPUSH", "jobs", large)
		if got := light.Receive(); !strings.HasPrefix(got, "-OOM") {
			t.Errorf("blocked BLPOP = %.100q, want OOM", got)
		}

		clustertest.Dialogue(light, "STRLEN string -> #4194304", "TTL string -> #-1", "LLEN list -> #2", "SCARD set -> #100", "ZCARD sorted -> #100",
			"HLEN hash -> #1", "EXISTS other runs -> #0", "LLEN jobs -> #1", "XPENDING stream g - + 1 -> []", "RPOP list -> small")
		expectValue(light, large[:2<<20], "GETRANGE", "string", "0", fmt.Sprint(2<<20-1))
		expectValue(primary, large, "LPOP", "list")
	})
}

func TestOriginSkipsAReplyThatDoesNotFit(t *testing.T) {
	t.Parallel()
	var memory shortage
	cluster.Run(t, memory.on(2, cluster.Options{Light: 2}), func(c *cluster.Cluster) {
		primary, light := c.Client(1), c.Client(2)
		primary.Run("SET small s")
		primary.Do("RPUSH", "jobs", mebibytes(2), mebibytes(5), mebibytes(9))
		memory.lasts.Store(true)

		for index := range 3 { // the reply arrives in one frame, in parts, or through a separate fetch
			clustertest.ExpectError(light, "OOM", "LINDEX", "jobs", fmt.Sprint(index))
		}
		fmt.Fprint(light, "LLEN jobs\r\nLINDEX jobs 1\r\nGET small\r\n")
		if got := []string{light.Receive(), light.Receive(), light.Receive()}; got[0] != "#3" || !strings.HasPrefix(got[1], "-OOM") || got[2] != "s" {
			t.Errorf("pipeline replies = %.100q, want #3, OOM and s", got)
		}

		// The primary has already popped the item, so an OOM error would be false. The client must get the item or be
		// disconnected.
		expectValue(light, mebibytes(2), "LPOP", "jobs")
		light.Send("LPOP", "jobs")
		if got, err := light.TryReceive(); err == nil {
			t.Errorf("LPOP with a skipped reply = %.100q, want a closed connection", got)
		}
		primary.Expect("#1", "LLEN", "jobs")

		memory.lasts.Store(false)
		expectValue(c.Client(2), mebibytes(9), "LPOP", "jobs")
	})
}

func TestPrimarySkipsARequestThatDoesNotFit(t *testing.T) {
	t.Parallel()
	var memory shortage
	cluster.Run(t, memory.on(1, cluster.Options{}), func(c *cluster.Cluster) {
		client := c.Client(2)
		memory.lasts.Store(true)
		for _, size := range []int{2, 5} { // 2 MiB is forwarded in one frame, and 5 MiB in several
			// The commands are small, so only the memory check on arrival at the primary can refuse this transaction.
			client.Run("MULTI", "INCR runs")
			for range 16 * size {
				client.Expect("QUEUED", "EXISTS", strings.Repeat("k", 64<<10))
			}
			clustertest.ExpectError(client, "EXECABORT Transaction discarded because of: OOM", "EXEC")
			clustertest.ExpectError(client, "OOM", "SET", "k", mebibytes(size))
		}
		client.Expect("#0", "EXISTS", "k", "runs")

		// If memory becomes available soon enough, the write succeeds without an error.
		time.AfterFunc(500*time.Millisecond, func() { memory.lasts.Store(false) }) // virtual time
		client.Expect("#5242880", "APPEND", "k", mebibytes(5))
	})
}

func TestReplicaResumesAfterAShortage(t *testing.T) {
	t.Parallel()
	var memory shortage
	cluster.Run(t, memory.on(2, cluster.Options{}), func(c *cluster.Cluster) {
		memory.lasts.Store(true)
		c.Client(1).Expect("OK", "SET", "large", mebibytes(5))
		if state, held := stateOfHost(c, 1, 2), c.Nodes[2].Memory().Data; state == cache.HostCurrent || held > 1<<20 {
			t.Errorf("the replica is %s and holds %d bytes, want it out of sync and without the value", state, held)
		}
		c.Client(2).Expect("#5242880", "STRLEN", "large")

		memory.lasts.Store(false)
		awaitStateOfHost(c, 2, cache.HostCurrent)
		c.Kill(1)
		expectValue(c.Client(2), mebibytes(5), "GET", "large")
	})
}

// A replica that lacks the memory to apply a write retries with backoff. The client that sent the write through this
// replica must still get its reply.
func TestSustainedShortageIsRetriedSlowly(t *testing.T) {
	t.Parallel()
	var memory shortage
	cluster.Run(t, memory.on(2, cluster.Options{}), func(c *cluster.Cluster) {
		memory.lasts.Store(true)
		clustertest.Dialogue(c.Client(2), "SETRANGE large 5000000 v -> #5000001")
		for range 60 {
			time.Sleep(time.Second) // virtual time
			if state, st := stateOfHost(c, 1, 2), c.Nodes[2].Status().Order; state == cache.HostCurrent || st.Obstacle != cache.ObstacleRefused {
				t.Fatalf("the replica is %s with obstacle %q, want it out of sync with ObstacleRefused", state, st.Obstacle)
			}
		}
		if attempts := memory.checks.Load(); attempts > 5 {
			t.Errorf("the write was sent %d times in a minute, want at most 5", attempts)
		}
		memory.lasts.Store(false)
		awaitStateOfHost(c, 2, cache.HostCurrent)
		c.Kill(1)
		clustertest.Dialogue(c.Client(2), "STRLEN large -> #5000001")
	})
}

// The primary ignores the memory limit of a replica whose disk has failed, but still sends it the log. The replica
// must refuse writes that do not fit.
func TestLeftOutReplicaRefusesWhatItCannotHold(t *testing.T) {
	page := strings.Repeat("p", 100_000)
	writePages := func(client *respconn.Conn, count int) {
		for i := range count {
			client.Do("SET", fmt.Sprint("page", i), page)
		}
	}
	for name, w := range map[string]struct {
		write    func(client *respconn.Conn)
		mostHeld int64
	}{
		"a value":      {func(client *respconn.Conn) { client.Expect("OK", "SET", "k", mebibytes(8)) }, 1 << 20},
		"a patch":      {func(client *respconn.Conn) { client.Run("SETRANGE k 8000000 v") }, 1 << 20},
		"a long patch": {func(client *respconn.Conn) { client.Do("SETRANGE", "k", "8000000", mebibytes(1)) }, 1 << 20},
		"copies": {func(client *respconn.Conn) {
			client.Expect("OK", "SET", "k", mebibytes(2))
			client.Run("MULTI", "COPY k a", "COPY k b", "COPY k c", "COPY k d", "EXEC")
		}, 3 << 20},
		"a transaction": {func(client *respconn.Conn) {
			client.Run("MULTI")
			writePages(client, 80)
			client.Run("EXEC")
		}, 1 << 20},
		"many small writes": {func(client *respconn.Conn) {
			for i := range 6 {
				client.Run(fmt.Sprint("SELECT ", i))
				writePages(client, 100)
				time.Sleep(time.Second) // virtual time; let the replica check its memory
			}
		}, 40 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster.Run(t, withSmallSecondHost(cluster.Options{Hosts: 3}), func(c *cluster.Cluster) {
				client := c.Client(1)
				c.Disks[2].SetFailure(syscall.ENOSPC)
				client.Run("SET first 1")
				awaitStateOfHost(c, 2, cache.HostBehind)

				w.write(client)
				time.Sleep(10 * time.Second) // virtual time
				if st, held := c.Nodes[2].Status().Order, c.Nodes[2].Memory().Data; st.Obstacle != cache.ObstacleRefused || held > w.mostHeld {
					t.Errorf("replica holds %d bytes with obstacle %q (%s), want at most %d and ObstacleRefused", held, st.Obstacle, st.Problem, w.mostHeld)
				}

				// The log still has the large write, so only a full sync brings the replica back.
				client.Run("FLUSHALL", "SELECT 0", "SET last 1")
				c.Disks[2].SetFailure(nil)
				awaitStateOfHost(c, 2, cache.HostCurrent)
				clustertest.Dialogue(c.Client(2), "KEYS * -> [last]")
			})
		})
	}
}

//ci:race
func TestSkippedMessageDisconnectsOnlyItsSubscribers(t *testing.T) {
	t.Parallel()
	cluster.Run(t, withSmallSecondHost(cluster.Options{Light: 2}), func(c *cluster.Cluster) {
		publisher, byName, byPattern, other := c.Client(1), c.Client(2), c.Client(2), c.Client(2)
		byName.Run("SUBSCRIBE large")
		byPattern.Run("PSUBSCRIBE l*")
		other.Run("SUBSCRIBE other")
		publisher.Do("PUBLISH", "large", mebibytes(4))
		publisher.Run("PUBLISH large next", "PUBLISH other next")
		for _, subscriber := range []*respconn.Conn{byName, byPattern} {
			if got, err := subscriber.TryReceive(); err == nil {
				t.Errorf("subscriber received %.100q, want a disconnect", got)
			}
		}
		if got := other.Receive(); got != "[message other next]" {
			t.Errorf("subscriber of another channel received %.100q, want [message other next]", got)
		}
	})
}
