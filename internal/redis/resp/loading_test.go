// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/engine"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const loading = "-LOADING Redis is loading the dataset in memory"

// loads lets a test control which regions appear to be still loading.
type loads struct {
	unloaded sync.Map // the set of region names that are still loading
	waiting  atomic.Int32
}

func (l *loads) unload(name string) { l.unloaded.Store(name, true) }
func (l *loads) load(name string)   { l.unloaded.Delete(name) }

// wrap makes a server's stores report the loading state that l specifies.
func (l *loads) wrap(c *resp.Config) {
	open, memory := c.Open, c.Memory
	c.Open = func(name string) (keyspace.Store, error) {
		r, err := open(name)
		return loadingRegion{r, l}, err
	}
	if memory != nil {
		c.Memory = func(r keyspace.Store) *keyspace.Memory { return memory(r.(loadingRegion).Store) }
	}
}

type loadingRegion struct {
	keyspace.Store
	l *loads
}

func (r loadingRegion) Loaded(int64) bool {
	_, unloaded := r.l.unloaded.Load(r.Name())
	return !unloaded
}

func (r loadingRegion) AwaitLoaded(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, engine.LoadTimeout)
	defer cancel()
	for !r.Loaded(0) {
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %s", cache.ErrLoading, r.Name())
		}
		r.l.waiting.Add(1)
		select {
		case <-ctx.Done():
		case <-time.After(10 * time.Millisecond):
		}
		r.l.waiting.Add(-1)
	}
	return nil
}

// whileLoading runs a test in virtual time, in which l controls which regions appear to be loading. Databases 0, 1
// and 2 are the regions A, B and C, and keys with the prefix p: are in region P. C is opened on first use.
func whileLoading(t *testing.T, test func(t *testing.T, h *hall, l *loads)) {
	l := &loads{}
	inTime(t, func(c *resp.Config) {
		c.Map, _ = keyspace.ParseMap("0=A,1=B,p:*=P")
		c.OnDemand, c.Exists = map[int]string{2: "C"}, func(string) bool { return false }
		l.wrap(c)
	}, func(t *testing.T, h *hall) { test(t, h, l) })
}

// takes checks how much virtual time f takes, to within half a second.
func takes(t *testing.T, want time.Duration, f func()) {
	t.Helper()
	began := time.Now()
	f()
	if took := time.Since(began); took < want || took > want+time.Second/2 {
		t.Errorf("the operation took %v, want %v", took, want)
	}
}

func TestLoadingRefusesWhatUsesTheRegion(t *testing.T) {
	const selecting = "EVAL redis.call('select',2)return_redis.call('incr','n') 0"
	for _, c := range []struct {
		unloaded string
		lines    []string
	}{
		{"A", []string{"GET k", "SET k 1", "SADD s a", "MGET p:k k", "BLPOP q 1", "XREAD STREAMS s 0", "OBJECT ENCODING k", "WATCH k", "PING"}},
		{"A", []string{"KEYS *", "SCAN 0", "DBSIZE", "RANDOMKEY", "FLUSHDB", "FLUSHALL", "EVAL return_1 0", "EVAL return_1 1 p:k"}},
		{"P", []string{"GET p:k", "RENAME k p:k", "DBSIZE", "SCAN 0", "SORT l BY p:*", "ZUNIONSTORE z 1 p:z", "EVAL return_1 1 k"}},
		{"B", []string{"MOVE k 1", "COPY k k DB 1", "FLUSHALL", "EVAL return_redis.pcall('move','k',1) 0"}},
		{"C", []string{"MOVE k 2", "COPY k k REPLACE DB 2", selecting}},
	} {
		whileLoading(t, func(t *testing.T, h *hall, l *loads) {
			l.unload(c.unloaded)
			for _, line := range c.lines {
				takes(t, engine.LoadTimeout, func() { clustertest.Dialogue(h.connect(), line+" -> "+loading) })
			}
		})
	}
}

func TestLoadingLeavesTheRestAlone(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		l.unload("A")
		c, subscriber := h.connect(), h.connect()
		takes(t, 0, func() {
			clustertest.Dialogue(subscriber, "SUBSCRIBE ch -> [subscribe ch #1]", "PING -> [pong ]")
			clustertest.Dialogue(c, "ECHO a -> a", "CLIENT SETNAME a -> OK", "PUBLISH ch m -> #1", "MULTI -> OK", "SET k 1 -> QUEUED", "DISCARD -> OK", "EXEC -> -ERR EXEC without",
				"SET p:k 1 -> OK", "SELECT 1 -> OK", "PING -> PONG", "INCR n -> #1", "DBSIZE -> #2", "FLUSHDB -> OK")
		})
		if got := statOf(c, "loading") + " " + statOf(c, "lateral_loading_reason"); !strings.HasPrefix(got, "1 ") || !strings.HasSuffix(got, ": A") {
			t.Errorf("INFO loading and reason = %s, want 1 and region A", got)
		}
		l.load("A")
		if got := statOf(c, "loading"); got != "0" {
			t.Errorf("INFO loading = %s, want 0", got)
		}
	})
}

func TestCommandsWaitForTheLoad(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		c := h.connect()
		for name, lines := range map[string][]string{
			"A": {"ECHO a -> a", "INCR n -> #1", "ECHO b -> b", "INCR n -> #2"},
			"B": {"MULTI -> OK", "SELECT 1 -> QUEUED", "INCR n -> QUEUED", "SELECT 0 -> QUEUED", "EXEC -> [OK #1 OK]"},
			"C": {"EVAL redis.call('select',2)return_redis.call('incr','n') 0 -> #1"},
		} {
			l.unload(name)
			time.AfterFunc(time.Second, func() { l.load(name) })
			takes(t, time.Second, func() { clustertest.Dialogue(c, lines...) })
		}
	})
}

func TestLoadingAndTransactions(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		c := h.connect()
		l.unload("P")
		clustertest.Dialogue(c, "MULTI -> OK", "SET k 1 -> QUEUED", "SET p:k 1 -> QUEUED", "EXEC -> "+loading, "GET k -> nil", "WATCH p:k -> "+loading)
		l.load("P")
		clustertest.Dialogue(c, "MULTI -> OK", "SET k 1 -> QUEUED", "EXEC -> nil", "WATCH p:k -> OK")
		l.unload("P")
		clustertest.Dialogue(c, "MULTI -> OK", "SET k 1 -> QUEUED", "EXEC -> "+loading, "GET k -> nil")

		// A script that has already written is rolled back when it reaches a loading region.
		l.load("P")
		l.unload("B")
		clustertest.Dialogue(c, "EVAL redis.call('incr','n')redis.call('select',1)return_redis.pcall('get','n') 0 -> "+loading, "GET n -> nil")
		time.Sleep(time.Minute) // so that the next requests count as a new pipeline
		time.AfterFunc(time.Second, func() { l.load("B") })
		clustertest.Dialogue(c, "MULTI -> OK", "INCR n -> QUEUED", "EVAL redis.call('select',1)return_redis.call('incr','m') 0 -> QUEUED", "EXEC -> [#1 #1]")
	})
}

func TestPipelineWaitsOnce(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		l.unload("A")
		l.unload("P")
		c := h.connect()
		const n = 100_000 // more requests than the server reads ahead
		go io.WriteString(c, strings.Repeat("MGET k p:k\r\n", n))
		takes(t, engine.LoadTimeout, func() {
			for range n {
				if got := c.Receive(); got != loading {
					t.Fatalf("MGET = %s, want LOADING", got)
				}
			}
		})
		time.Sleep(time.Second)
		for range 2 { // a client that repeats a command waits each time
			takes(t, engine.LoadTimeout, func() { c.Expect(loading, "GET", "k") })
		}
	})
}

func TestNoPopForAClientThatLeftDuringTheLoad(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		c, leaving := h.connect(), h.open()
		c.Expect("#1", "RPUSH", "q", "job")
		l.unload("A")
		leaving.Send("LPOP", "q")
		synctest.Wait()
		leaving.Close()
		synctest.Wait()
		l.load("A")
		time.Sleep(time.Second)
		c.Expect("#1", "LLEN", "q")
	})
}

func TestBlockedPopWaitsForTheLoad(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		c, worker := h.connect(), h.connect()
		worker.Send("BLMOVE", "q", "p:q", "LEFT", "LEFT", "0")
		synctest.Wait()
		l.unload("P")
		clustertest.Dialogue(c, "RPUSH q job -> #1", "LLEN q -> #1")
		time.AfterFunc(time.Minute, func() { l.load("P") })
		takes(t, time.Minute, func() {
			if got := worker.Receive(); got != "job" {
				t.Errorf("BLMOVE = %s, want job", got)
			}
		})
	})
}

func TestUnloadedRegionClearsClientCaches(t *testing.T) {
	whileLoading(t, func(t *testing.T, h *hall, l *loads) {
		c := h.connect()
		c.Do("HELLO", "3")
		clustertest.Dialogue(c, "CLIENT TRACKING on -> OK", "GET k -> nil")
		l.unload("B") // the client has cached no key of this region
		time.Sleep(time.Second)
		c.Expect("a", "ECHO", "a")
		l.unload("A")
		c.Send("GET", "other") // a waiting command must not delay invalidations
		takes(t, 0, func() {
			if got := c.Receive(); got != ">invalidate nil<" {
				t.Errorf("push = %s, want an invalidation of all keys", got)
			}
		})
	})
}

// Clients that wait for a loading region must not block their event loop. The test uses real sockets, which event
// loops serve.
func TestLoadingBlocksNoOtherClient(t *testing.T) {
	l := &loads{}
	s := newSite(t, 1, l.wrap)
	var waiting []*respconn.Conn
	l.unload("Rep")
	for i := range 8 {
		c := s.client(0, "2")
		io.WriteString(c, fmt.Sprintf("SADD s%d a\r\nSADD s%[1]d b\r\nSCARD s%[1]d\r\n", i))
		waiting = append(waiting, c)
	}
	lab.Eventually(t, 20*time.Second, func() error {
		if n := l.waiting.Load(); n != 8 {
			return fmt.Errorf("%d clients are waiting, want 8", n)
		}
		return nil
	})
	clustertest.Dialogue(s.client(0, "0"), "MSET a 1 b 2 -> OK", "GET a -> 1")
	l.load("Rep")
	for _, c := range waiting {
		if got := c.Receive() + c.Receive() + c.Receive(); got != "#1#1#2" {
			t.Errorf("replies after loading = %s, want #1#1#2", got)
		}
	}
}
