// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/resp"
	"lateral/internal/resp/keyspace"
	"lateral/internal/testutil/memnet"
)

// share is that of the clients in these tests; one request may have a third of it, and one reply half.
const share = 4 << 20

// testLimit is a memory limit of which clients have a tenth.
type testLimit struct{ bytes, largeBuffers atomic.Int64 }

func (l *testLimit) Status() cache.MemoryStatus {
	return cache.MemoryStatus{Limit: l.bytes.Load(), ClientLimit: l.bytes.Load() / 10, Policy: "volatile-lru"}
}
func (l *testLimit) Parse(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) }
func (l *testLimit) Set(bytes int64)                  { l.bytes.Store(bytes) }

func (l *testLimit) Prepare(int) { l.largeBuffers.Add(1) }

func limited(c *resp.Config) {
	l := &testLimit{}
	l.Set(10 * share)
	c.Limit = l
}

// infoField returns a field of INFO.
func (c *conn) infoField(name string) string {
	_, rest, _ := strings.Cut(c.do("INFO"), "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

// expectHeld checks what all clients hold when they can do no more.
func (c *conn) expectHeld(least, most int) {
	c.t.Helper()
	synctest.Wait()
	if n, err := strconv.Atoi(c.infoField("mem_clients_normal")); err != nil || n < least || n > most {
		c.t.Errorf("clients hold %d bytes (%v), want %d to %d", n, err, least, most)
	}
}

func (c *conn) expectError(part string, args ...string) {
	c.t.Helper()
	if got := c.do(args...); !strings.HasPrefix(got, "-") || !strings.Contains(got, part) {
		c.t.Errorf("%.40q: %.100q, want an error with %q", args[0], got, part)
	}
}

func TestMaxMemoryOption(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c := h.connect()
		large := strings.Repeat("v", share/2)
		if got := c.infoField("maxmemory") + " " + c.infoField("maxmemory_policy"); got != "41943040 volatile-lru" {
			t.Error(got)
		}
		c.expectError("that maxmemory allows", "SET", "k", large)
		c.expect("OK", "MULTI")
		c.expectError("that maxmemory allows", "SET", "k", large)
		c.expectError("EXECABORT", "EXEC")
		c.expectError("maxmemory allows at most 320 clients", "CONFIG", "SET", "maxclients", "321")
		c.expectError("CONFIG SET failed", "CONFIG", "SET", "maxmemory", "much")

		c.expect("OK", "CONFIG", "SET", "maxmemory", "0")
		c.expect("OK", "SET", "k", large)
		if got := c.infoField("maxmemory_policy") + " " + c.infoField("maxclients"); got != "noeviction 10000" {
			t.Error(got)
		}
	})
}

func TestMaxClientsFitsDescriptors(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.ClientCeiling = 2 }, func(t *testing.T, h *hall) {
		c := h.connect()
		h.connect().expect("PONG", "PING")
		if got := h.connect().answer(); got != "-ERR max number of clients reached" {
			t.Error(got)
		}
		c.expectError("open files allows at most 2", "CONFIG", "SET", "maxclients", "3")
		c.expect("OK", "CONFIG", "SET", "maxclients", "1")
	})
}

func TestEveryLongReplyIsRefused(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c := h.connect()
		for i := range 60 {
			text := fmt.Sprint(i, strings.Repeat("v", 50_000))
			c.do("RPUSH", "list", text)
			c.do("HSET", "hash", fmt.Sprint(i), text)
			c.do("SADD", "set", text)
			c.do("ZADD", "zset", "1", text)
			c.do("XADD", "stream", "*", "f", text)
		}
		c.do("SET", "k", strings.Repeat("v", 50_000))
		for _, line := range []string{"LRANGE list 0 -1", "HGETALL hash", "HVALS hash", "SMEMBERS set", "ZRANGE zset 0 -1",
			"XRANGE stream - +", "SRANDMEMBER set -99", "SORT list ALPHA", "MGET" + strings.Repeat(" k", 60),
			"LPOP list 60", "SPOP set 60", "ZPOPMIN zset 60", "LMPOP 1 list LEFT COUNT 60"} {
			c.expectError("more than 2 MiB", strings.Fields(line)...)
		}
		c.expectError("more than 2 MiB", "EVAL", "return #redis.call('lrange', 'list', 0, -1)", "0")
		c.expect("OK", "MULTI")
		c.expect("QUEUED", "LRANGE", "list", "0", "-1")
		c.expectError("more than 2 MiB", "EXEC")
		c.expect("#60", "LLEN", "list")
		c.expect("#60", "SCARD", "set")
		c.expect("#60", "ZCARD", "zset")
		c.expectHeld(0, 512<<10)
	})
}

func TestLargeRepliesShareOneBuffer(t *testing.T) {
	l := &testLimit{}
	l.Set(10 * share)
	inTime(t, func(c *resp.Config) { c.Limit = l }, func(t *testing.T, h *hall) {
		c, slow := h.connect(), h.connect()
		a, b := strings.Repeat("a", share/8), strings.Repeat("b", share/8)
		c.expect("OK", "SET", "a", a)
		c.expect("OK", "SET", "b", b)
		l.largeBuffers.Store(0)
		get := func(key, value string, buffers int64) {
			t.Helper()
			got := c.do("GET", key)
			synctest.Wait()
			if got != value || l.largeBuffers.Load() != buffers {
				t.Fatalf("GET %s: %.10q, after %d buffers, want %d", key, got, l.largeBuffers.Load(), buffers)
			}
		}
		get("a", a, 1)
		get("b", b, 1)

		slow.send("GET", "a")
		synctest.Wait()
		get("b", b, 2)
		if got, err := slow.read(); got != a {
			t.Fatalf("a reply that was read late: %.10q, %v", got, err)
		}

		time.Sleep(time.Minute)
		get("a", a, 3)
	})
}

// Clients that need more memory together than there is take turns, and none fails.
func TestLargeRequestsTakeTurns(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		value := strings.Repeat("v", share/4)
		observer := h.connect()
		var clients sync.WaitGroup
		for range 8 {
			c := h.connect()
			clients.Go(func() {
				request := fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", len(value), value)
				for piece := range slices.Chunk([]byte(request), share/8) {
					c.Write(piece)
					time.Sleep(10 * time.Millisecond)
				}
				stored, _ := c.read()
				c.send("GET", "k")
				time.Sleep(100 * time.Millisecond)
				if got, err := c.read(); stored != "OK" || got != value {
					t.Errorf("%.80q, %.80q, %v", stored, got, err)
				}
			})
		}
		for range 50 {
			observer.expectHeld(0, share)
			time.Sleep(17 * time.Millisecond)
		}
		clients.Wait()
		observer.expectHeld(0, share/4)
	})
}

func TestClientThatHoldsMemoryIsClosedWhenOthersWait(t *testing.T) {
	value := strings.Repeat("v", share*3/10)
	for name, hold := range map[string]func(c *conn){
		"a reply":        func(c *conn) { c.send("GET", "k") },
		"half a request": func(c *conn) { fmt.Fprintf(c, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s", len(value), value) },
		"a transaction":  func(c *conn) { c.do("MULTI"); c.do("ECHO", value[:share/5]); c.do("ECHO", value[:share/5]) },
	} {
		t.Run(name, func(t *testing.T) {
			inTime(t, limited, func(t *testing.T, h *hall) {
				c := h.connect()
				c.expect("OK", "SET", "k", value)
				for range 2 {
					hold(h.connect())
					synctest.Wait()
				}
				time.Sleep(20 * time.Second)
				c.expectHeld(share*3/10, share) // they stay while no client waits
				c.expect(value, "GET", "k")
				if got := c.infoField("client_output_buffer_limit_disconnections"); got == "0" {
					t.Error("no client was closed")
				}
			})
		})
	}
}

func TestBlockedReadersOfOneEntryTakeTurns(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		writer, value := h.connect(), strings.Repeat("v", share/8)
		var readers []*conn
		for range 20 {
			c := h.connect()
			c.send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
			readers = append(readers, c)
		}
		synctest.Wait()
		writer.expect("1-1", "XADD", "s", "1-1", "f", value)
		writer.expectHeld(share/8, share)
		var reading sync.WaitGroup
		for _, c := range readers {
			reading.Go(func() {
				if got, err := c.read(); !strings.Contains(got, value) {
					t.Errorf("%.80q, %v", got, err)
				}
			})
		}
		reading.Wait()
	})
}

func TestSlowSubscribersShareOneLimit(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		publisher, reader := h.connect(), h.connect()
		for range 20 {
			h.connect().do("SUBSCRIBE", "news")
		}
		reader.do("SUBSCRIBE", "news")
		message := strings.Repeat("m", 50_000)
		for range 15 { // below the limit of one subscriber
			publisher.do("PUBLISH", "news", message)
			if got := reader.answer(); !strings.Contains(got, message) {
				t.Fatalf("%.80q", got)
			}
			publisher.expectHeld(0, share*5/4)
		}
		if left, _ := strconv.Atoi(publisher.do("PUBLISH", "news", "")[1:]); left < 3 || left > 8 {
			t.Errorf("%d subscribers are left", left)
		}
	})
}

func TestTrackingFitsMemoryLimit(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c, observer := h.connect(), h.connect()
		c.expect("OK", "CLIENT", "TRACKING", "ON")
		go io.Copy(io.Discard, c.r)
		for i := range 200 {
			c.send("GET", fmt.Sprint(i, strings.Repeat("k", 10_000)))
		}
		synctest.Wait()
		if keys, _ := strconv.Atoi(observer.infoField("tracking_total_keys")); keys < 90 || keys > share/4/10_000+1 {
			t.Errorf("%d keys are tracked", keys)
		}
	})
}

func TestExactRepliesFollowMaxMemory(t *testing.T) {
	t.Parallel()
	s := &site{t: t, net: memnet.New(), more: "jcs.region.X.cacheattributes.Mode=exact\njcs.region.X.cacheattributes.Founders=1\n"}
	s.add(1, func(c *resp.Config) {
		limited(c)
		c.Map, _ = keyspace.ParseMap("0=X")
	})
	c := s.client(0, "0")
	c.until("OK", "SET", "k", strings.Repeat("v", 50_000))
	many := strings.Fields("MGET" + strings.Repeat(" k", 60))
	c.expectError("more than 2 MiB", many...)
	c.expect("OK", "CONFIG", "SET", "maxmemory", "0")
	if got := c.do(many...); len(got) < 60*50_000 {
		t.Errorf("without a limit: %.100s", got)
	}
	c.expect("OK", "SET", "brief", "v", "EX", "100")
	if got := c.infoField("db0"); !strings.HasPrefix(got, "keys=2,expires=1,") {
		t.Error(got)
	}
}

func TestFetchesFollowMaxMemory(t *testing.T) {
	t.Parallel()
	c := tieredSite(t, "DC UPDATE", 1, "", limited).client(0, "0")
	all := []string{"MGET"}
	for i := range 6 {
		all = append(all, fmt.Sprint("k", i))
		c.until("OK", "SET", all[i+1], strings.Repeat("v", share/5))
	}
	c.expectError("what this reads from other nodes has more than 2 MiB", all...)
	c.expect("OK", "CONFIG", "SET", "maxmemory", "0")
	if got := c.do(all...); len(got) < share {
		t.Errorf("without a limit: %.100s", got)
	}
}

func TestInfoCountsKeysWithALifetime(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c := h.connect()
		for _, line := range []string{"SET a v", "SET b v EX 9", "SET c v EX 9", "PERSIST c", "RPUSH d v", "EXPIRE d 9", "SET e v EX 9", "DEL e"} {
			c.do(strings.Fields(line)...)
		}
		if got := c.infoField("db0"); !strings.HasPrefix(got, "keys=4,expires=2,") {
			t.Error(got)
		}
	})
}
