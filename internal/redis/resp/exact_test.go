// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// exactSite starts nodes with the standard test regions and three exact regions: X, Small, which
// holds two keys, and Near, which allows local reads.
func exactSite(t *testing.T, nodes int, mapping string) *site {
	s := emptySite(t, fmt.Sprintf(`jcs.default.cacheattributes.Founders=%d
jcs.region.X.cacheattributes.Mode=exact
jcs.region.Small.cacheattributes.Mode=exact
jcs.region.Small.cacheattributes.MaxObjects=2
jcs.region.Near.cacheattributes.Mode=exact
jcs.region.Near.cacheattributes.LocalReads=true
`, nodes))
	for i := range nodes {
		s.add(i+1, func(c *resp.Config) {
			c.Map, _ = keyspace.ParseMap(mapping)
		})
	}
	for i := range nodes {
		for _, db := range []string{"0", "2"} {
			s.client(i, db).Until("#0", "DEL", "ready")
		}
	}
	return s
}

func TestExact(t *testing.T) {
	lab.Slow(t)
	t.Parallel()
	s := exactSite(t, 3, "0=X,1=Rep,2=Small,3=Near,x:*=X,rep:*=Rep")
	for name, test := range map[string]func(t *testing.T, a, b *respconn.Conn){
		"no two clients get one number, lock or item": func(t *testing.T, a, _ *respconn.Conn) {
			var seen sync.Map
			var clients sync.WaitGroup
			for i := range 6 {
				c := respconn.Dial(t, s.socks[i%3])
				clients.Go(func() {
					for round := range 30 {
						n := c.Do("INCR", "n")
						c.Do("RPUSH", "q", "item"+n)
						got := []string{n, c.Do("LPOP", "q")}
						if lock := fmt.Sprint("lock", round); c.Do("SET", lock, "me", "NX") == "OK" {
							got = append(got, lock)
						}
						for _, v := range got {
							if _, twice := seen.LoadOrStore(v, true); twice || v == "nil" {
								t.Errorf("got %s, want a value that is unique and not nil", v)
							}
						}
					}
				})
			}
			clients.Wait()
			clustertest.Dialogue(a, "GET n -> 180", "LLEN q -> #0")
		},
		"pipelines keep their order": func(t *testing.T, a, _ *respconn.Conn) {
			clustertest.Dialogue(a, "SET p 1 -> OK", "PING -> PONG", "INCR p -> #2", "GET -> -ERR wrong", "SET rep:p 7 -> OK", "BLPOP none 0.01 -> nil", "LPOP p -> -WRONGTYPE",
				"SELECT 1 -> OK", "GET p -> nil", "INCR x:p -> #1", "SELECT 0 -> OK", "MGET p x:p -> [2 1]", "WAIT 2 0 -> #2")
		},
		"requests that arrive during a call wait for it": func(t *testing.T, a, _ *respconn.Conn) {
			for range 200 {
				io.WriteString(a, "INCR stream\r\n")
			}
			for n := range 200 {
				if got := a.Receive(); got != fmt.Sprint("#", n+1) {
					t.Fatalf("pipelined INCR = %s, want #%d", got, n+1)
				}
			}
		},
		"clients that hang up during a call harm no other": func(t *testing.T, a, _ *respconn.Conn) {
			for range 50 {
				c := respconn.Dial(t, s.socks[0])
				io.WriteString(c, "INCR gone\r\n")
				c.Close()
				clustertest.Dialogue(a, "SET stays 1 -> OK")
			}
			// A request is dropped if it still waits for a primary when its client hangs up.
			if n := a.Do("INCRBY", "gone", "0"); !regexp.MustCompile(`^#([1-4]?\d|50)$`).MatchString(n) {
				t.Errorf("count of 50 abandoned increments = %s, want at most 50", n)
			}
		},
		"WATCH sees other hosts": func(t *testing.T, a, b *respconn.Conn) {
			clustertest.Dialogue(a, "SET w 1 -> OK", "WATCH w none -> OK", "MULTI -> OK", "INCR w -> QUEUED", "EXEC -> [#2]", "WATCH w -> OK")
			clustertest.Dialogue(b, "SET w 2 -> OK")
			clustertest.Dialogue(a, "WATCH w -> OK", "MULTI -> OK", "INCR w -> QUEUED", "EXEC -> nil", "GET w -> 2")
		},
		"regions mix": func(t *testing.T, a, _ *respconn.Conn) {
			clustertest.Dialogue(a, "MSET m 1 rep:m 1 -> OK", "MULTI -> OK", "INCR m -> QUEUED", "INCR rep:m -> QUEUED", "EXEC -> [#2 #2]", "MGET m rep:m -> [2 2]",
				"SET x:m 3 -> OK", "SELECT 1 -> OK", "EVAL return_redis.call('get','x:m') 0 -> 3")
		},
		"scripts select a database": func(t *testing.T, a, _ *respconn.Conn) {
			const incr = "EVAL redis.pcall('select',ARGV[1])return_redis.call('incr',KEYS[1]) 1 "
			clustertest.Dialogue(a, incr+"sel 0 -> #1", incr+"sel none -> #2", incr+"x:sel 1 -> #1", "INCR sel -> #3",
				"SELECT 1 -> OK", "GET sel -> nil", incr+"x:sel 0 -> #2", incr+"sel 0 -> #4")
		},
		"a full region refuses whole commands": func(t *testing.T, a, _ *respconn.Conn) {
			clustertest.Dialogue(a, "SELECT 2 -> OK", "SET a 1 -> OK", "MSET a 2 b 2 c 2 -> OK", "MSET a 3 d 3 -> -OOM", "MGET a b c d -> [2 2 2 nil]", "DEL c -> #1", "SET a 4 -> OK")
		},
		"scripts publish after the commit": func(t *testing.T, a, b *respconn.Conn) {
			b.Do("SUBSCRIBE", "ch")
			sum := a.Do("SCRIPT", "LOAD", "redis.call('publish','ch',ARGV[1]) return redis.call('incr',ARGV[1])")
			clustertest.Dialogue(a, "EVALSHA "+sum+" 0 s -> #1")
			if got := b.Receive(); got != "[message ch s]" {
				t.Errorf("subscriber received %s, want [message ch s]", got)
			}
		},
		"blocked reads are served from other hosts": func(t *testing.T, a, b *respconn.Conn) {
			for _, c := range [][3]string{{"BLPOP jobs 0", "RPUSH jobs j", "[jobs j]"}, {"XREAD BLOCK 0 STREAMS log $", "XADD log 1-1 f v", "[[log [[1-1 [f v]]]]]"}} {
				io.WriteString(a, "GET none\r\n"+c[0]+"\r\n")
				a.Receive() // the GET reply is flushed when the second command blocks
				b.Words(c[1])
				if got := a.Receive(); got != c[2] {
					t.Errorf("%s = %s, want %s", c[0], got, c[2])
				}
			}
		},
		"fencing tokens grow": func(t *testing.T, a, b *respconn.Conn) {
			clustertest.Dialogue(a, "SET f a NX EX 60 -> OK", "LATERAL.FENCE f b -> nil", "LATERAL.FENCE rep:f a -> -ERR only")
			token := a.Do("LATERAL.FENCE", "f", "a")
			clustertest.Dialogue(a, "EXPIRE f 90 -> #1", "LATERAL.FENCE f a -> "+token, "PEXPIRE f 1 -> #1")
			b.Until("OK", "SET", "f", "b", "NX")
			first, _ := strconv.ParseInt(token[1:], 10, 54)
			if second, err := strconv.ParseInt(b.Do("LATERAL.FENCE", "f", "b")[1:], 10, 54); err != nil || first == 0 || second <= first {
				t.Errorf("fencing tokens = %d, %d, %v; want increasing nonzero tokens", first, second, err)
			}
		},
		"large values": func(t *testing.T, a, b *respconn.Conn) {
			value := strings.Repeat("0123456789", 200_000)
			if a.Do("SET", "big", value) != "OK" || a.Do("GET", "big") != value || b.Do("GET", "big") != value {
				t.Error("the value differs")
			}
		},
		"local reads see own writes": func(t *testing.T, a, _ *respconn.Conn) {
			a.Do("SELECT", "3")
			a.Until("OK", "SET", "k", "1")
			clustertest.Dialogue(a, "SET k 2 EX 1000 -> OK", "GET k -> 2", "SADD s a -> #1", "SCARD s -> #1")
		},
		"client caches are invalidated": func(t *testing.T, a, b *respconn.Conn) {
			a.Do("HELLO", "3")
			clustertest.Dialogue(a, "CLIENT TRACKING on -> OK", "GET cached -> nil")
			clustertest.Dialogue(b, "SET cached 1 -> OK")
			if got := a.Receive(); got != ">invalidate [cached]<" {
				t.Errorf("tracking client received %s, want an invalidation of cached", got)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "client caches are invalidated" { // use a separate node, because tracking changes the code path for all of a node's clients
				test(t, respconn.Dial(t, s.socks[2]), respconn.Dial(t, s.socks[1]))
			} else {
				test(t, respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[1]))
			}
		})
	}
}

// inExactCluster runs a test on three hosts whose database 0 is the exact region R.
func inExactCluster(t *testing.T, test func(m *cluster.Cluster, primary int)) {
	const lines = "jcs.region.R.cacheattributes.Mode=exact\njcs.region.R.cacheattributes.Founders=3\n"
	o := cluster.Options{Hosts: 3, Together: true, File: cluster.Same(lines), Map: cluster.Same("0=R")}
	cluster.Run(t, o, func(m *cluster.Cluster) { test(m, m.AwaitPrimary()) })
}
