// SPDX-License-Identifier: Apache-2.0

//go:build ci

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

	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// share is the memory budget for client buffers in these tests. One request may use two thirds of it, and one
// reply half.
const share = 4 << 20

// testLimit is a fake maxmemory setting that gives a tenth of the memory to client buffers.
type testLimit struct{ bytes atomic.Int64 }

func (l *testLimit) Status() cache.MemoryStatus {
	return cache.MemoryStatus{Limit: l.bytes.Load(), ClientLimit: l.bytes.Load() / 10, Policy: "volatile-lru"}
}
func (l *testLimit) Parse(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) }
func (l *testLimit) Set(bytes int64)                  { l.bytes.Store(bytes) }

func limited(c *resp.Config) {
	l := &testLimit{}
	l.Set(10 * share)
	c.Limit = l
}

// infoField returns a field of INFO.
func infoField(c *respconn.Conn, name string) string {
	_, rest, _ := strings.Cut(c.Do("INFO"), "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

// expectHeld waits until all goroutines are blocked, and checks that client buffers use between least and most
// bytes.
func expectHeld(c *respconn.Conn, least, most int) {
	c.T.Helper()
	synctest.Wait()
	if n, err := strconv.Atoi(infoField(c, "mem_clients_normal")); err != nil || n < least || n > most {
		c.T.Errorf("clients hold %d bytes (%v), want %d to %d", n, err, least, most)
	}
}

func TestMaxMemoryOption(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c := h.connect()
		large := strings.Repeat("v", share*3/4)
		if got := infoField(c, "maxmemory") + " " + infoField(c, "maxmemory_policy"); got != "41943040 volatile-lru" {
			t.Errorf("maxmemory and policy = %s, want 41943040 volatile-lru", got)
		}
		clustertest.ExpectError(c, "that maxmemory allows", "SET", "k", large)
		c.Expect("OK", "MULTI")
		clustertest.ExpectError(c, "that maxmemory allows", "SET", "k", large)
		clustertest.ExpectError(c, "EXECABORT", "EXEC")
		clustertest.ExpectError(c, "maxmemory allows at most 320 clients", "CONFIG", "SET", "maxclients", "321")
		clustertest.ExpectError(c, "CONFIG SET failed", "CONFIG", "SET", "maxmemory", "much")

		c.Expect("OK", "CONFIG", "SET", "maxmemory", "0")
		c.Expect("OK", "SET", "k", large)
		if got := infoField(c, "maxmemory_policy") + " " + infoField(c, "maxclients"); got != "noeviction 10000" {
			t.Errorf("policy and maxclients = %s, want noeviction 10000", got)
		}
	})
}

func TestMaxClientsFitsDescriptors(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.ClientCeiling = 2 }, func(t *testing.T, h *hall) {
		c := h.connect()
		h.connect().Expect("PONG", "PING")
		if got := h.connect().Receive(); got != "-ERR max number of clients reached" {
			t.Errorf("third client got %q, want the maxclients error", got)
		}
		clustertest.ExpectError(c, "open files allows at most 2", "CONFIG", "SET", "maxclients", "3")
		c.Expect("OK", "CONFIG", "SET", "maxclients", "1")
	})
}

func TestLongReplyThatIsBuiltWholeIsRefused(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c := h.connect()
		for i := range 60 {
			text := fmt.Sprint(i, strings.Repeat("v", 50_000))
			c.Do("RPUSH", "list", text)
			c.Do("HSET", "hash", fmt.Sprint(i), text)
			c.Do("SADD", "set", text)
			c.Do("ZADD", "zset", "1", text)
			c.Do("XADD", "stream", "*", "f", text)
		}
		c.Do("SET", "k", strings.Repeat("v", 50_000))
		for _, line := range []string{"LRANGE list 0 -1", "HGETALL hash", "HVALS hash", "SMEMBERS set", "ZRANGE zset 0 -1", "XRANGE stream - +"} {
			c.Run("MULTI", line)
			if got := c.Do("EXEC"); !strings.Contains(got, "working memory") {
				t.Errorf("%s in a transaction = %.100q, want a working memory error", line, got)
			}
		}
		for _, line := range []string{"SRANDMEMBER set -99", "SORT list ALPHA", "MGET" + strings.Repeat(" k", 60),
			"LPOP list 60", "SPOP set 60", "ZPOPMIN zset 60", "LMPOP 1 list LEFT COUNT 60"} {
			clustertest.ExpectError(c, "split it into smaller", strings.Fields(line)...)
		}
		clustertest.ExpectError(c, "working memory", "EVAL", "return #redis.call('lrange', 'list', 0, -1)", "0")

		c.Expect("#60", "LLEN", "list")
		c.Expect("#60", "SCARD", "set")
		c.Expect("#60", "ZCARD", "zset")
		expectHeld(c, 0, 512<<10)
	})
}

// Clients whose requests together exceed the buffer budget take turns, and all succeed.
//
//ci:race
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
				stored, _ := c.TryReceive()
				c.Send("GET", "k")
				time.Sleep(100 * time.Millisecond)
				if got, err := c.TryReceive(); stored != "OK" || got != value {
					t.Errorf("SET = %.80q, GET = %.80q, %v; want OK and the value", stored, got, err)
				}
			})
		}
		for range 50 {
			expectHeld(observer, 0, share)
			time.Sleep(17 * time.Millisecond)
		}
		clients.Wait()
		expectHeld(observer, 0, share/4)
	})
}

func TestClientThatHoldsMemoryIsClosedWhenOthersWait(t *testing.T) {
	value := strings.Repeat("v", share*3/10)
	for name, hold := range map[string]func(c *respconn.Conn){
		"a reply":        func(c *respconn.Conn) { c.Send("GETRANGE", "k", "0", "-1") },
		"half a request": func(c *respconn.Conn) { fmt.Fprintf(c, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s", len(value), value) },
		"a transaction":  func(c *respconn.Conn) { c.Do("MULTI"); c.Do("ECHO", value[:share/5]); c.Do("ECHO", value[:share/5]) },
	} {
		t.Run(name, func(t *testing.T) {
			inTime(t, limited, func(t *testing.T, h *hall) {
				c := h.connect()
				c.Expect("OK", "SET", "k", value)
				for range 2 {
					hold(h.connect())
					synctest.Wait()
				}
				time.Sleep(20 * time.Second)
				expectHeld(c, share*3/10, share) // the clients stay connected while no other client needs memory
				c.Expect(value, "GETRANGE", "k", "0", "-1")
				if got := infoField(c, "client_output_buffer_limit_disconnections"); got == "0" {
					t.Error("no client was closed")
				}
			})
		})
	}
}

//ci:race
func TestBlockedReadersOfOneEntryTakeTurns(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		writer, value := h.connect(), strings.Repeat("v", share/8)
		var readers []*respconn.Conn
		for range 20 {
			c := h.connect()
			c.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
			readers = append(readers, c)
		}
		synctest.Wait()
		writer.Expect("1-1", "XADD", "s", "1-1", "f", value)
		expectHeld(writer, share/8, share)
		var reading sync.WaitGroup
		for _, c := range readers {
			reading.Go(func() {
				if got, err := c.TryReceive(); !strings.Contains(got, value) {
					t.Errorf("XREAD = %.80q, %v; want the added entry", got, err)
				}
			})
		}
		reading.Wait()
	})
}

//ci:race
func TestSlowSubscribersShareOneLimit(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		publisher, reader := h.connect(), h.connect()
		for range 20 {
			h.connect().Do("SUBSCRIBE", "news")
		}
		reader.Do("SUBSCRIBE", "news")
		message := strings.Repeat("m", 50_000)
		for range 15 { // in total, less than the output limit of a single subscriber
			publisher.Do("PUBLISH", "news", message)
			if got := reader.Receive(); !strings.Contains(got, message) {
				t.Fatalf("subscriber received %.80q, want the published message", got)
			}
			expectHeld(publisher, 0, share*5/4)
		}
		if left, _ := strconv.Atoi(publisher.Do("PUBLISH", "news", "")[1:]); left < 3 || left > 8 {
			t.Errorf("%d subscribers are left, want 3 to 8", left)
		}
	})
}

//ci:race
func TestTrackingFitsMemoryLimit(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c, observer := h.connect(), h.connect()
		c.Expect("OK", "CLIENT", "TRACKING", "ON")
		go io.Copy(io.Discard, c.In)
		for i := range 200 {
			c.Send("GET", fmt.Sprint(i, strings.Repeat("k", 10_000)))
		}
		synctest.Wait()
		if keys, _ := strconv.Atoi(infoField(observer, "tracking_total_keys")); keys < 90 || keys > share/4/10_000+1 {
			t.Errorf("%d keys are tracked, want about 100", keys)
		}
	})
}

func TestFetchesFollowMaxMemory(t *testing.T) {
	t.Parallel()
	c := tieredSite(t, "DC UPDATE", 1, "", limited).client(0, "0")
	all := []string{"MGET"}
	for i := range 6 {
		all = append(all, fmt.Sprint("k", i))
		c.Until("OK", "SET", all[i+1], strings.Repeat("v", share/5))
	}
	clustertest.ExpectError(c, "this request reads more than 2 MiB", all...)
	c.Expect("OK", "CONFIG", "SET", "maxmemory", "0")
	if got := c.Do(all...); len(got) < share {
		t.Errorf("MGET without maxmemory = %.100s, want all values", got)
	}
}

func TestInfoCountsKeysWithATTL(t *testing.T) {
	inTime(t, limited, func(t *testing.T, h *hall) {
		c := h.connect()
		for _, line := range []string{"SET a v", "SET b v EX 9", "SET c v EX 9", "PERSIST c", "RPUSH d v", "EXPIRE d 9", "SET e v EX 9", "DEL e"} {
			c.Do(strings.Fields(line)...)
		}
		if got := infoField(c, "db0"); !strings.HasPrefix(got, "keys=4,expires=2,") {
			t.Errorf("INFO db0 = %s, want keys=4,expires=2", got)
		}
	})
}
