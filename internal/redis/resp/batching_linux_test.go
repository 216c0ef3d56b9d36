// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
)

// A teller wraps a store and counts the writes that have not yet been sent to peers.
type teller struct {
	keyspace.Store

	mu                 sync.Mutex // guards the fields below
	put                func(key string)
	acked              func(untold int)
	puts, tells, wakes int // tells counts flushed batches; wakes counts puts that were sent without batching
	untold             int
	news               chan struct{} // signals that writes were sent; has capacity 1
}

func (r *teller) Put(ctx context.Context, whole string, n int, a *cache.Attributes, caller uint64, more bool) error {
	r.mu.Lock()
	put := r.put
	r.mu.Unlock()
	if put != nil {
		put(whole[:n])
	}
	r.mu.Lock()
	r.puts++
	r.untold++
	if !more {
		r.wakes, r.untold = r.wakes+1, 0
	}
	r.mu.Unlock()
	return r.Store.Put(ctx, whole, n, a, caller, more)
}

// on sets f, which is called before each put, and g, which is called before each wait for
// peers.
func (r *teller) on(f func(key string), g func(untold int)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.put, r.acked = f, g
}

func (r *teller) Tell() {
	r.mu.Lock()
	r.tells, r.untold = r.tells+1, 0
	r.mu.Unlock()
	r.Store.Tell()
	select {
	case r.news <- struct{}{}:
	default:
	}
}

func (r *teller) Acked(ctx context.Context, want int) int {
	r.mu.Lock()
	acked, n := r.acked, r.untold
	r.mu.Unlock()
	if acked != nil {
		acked(n)
	}
	return r.Store.Acked(ctx, want)
}

// tellers starts two nodes. The returned store wrapper counts how the first node sends its writes to the second.
func tellers(t *testing.T) (*site, *teller) {
	r := &teller{news: make(chan struct{}, 1)}
	first := true
	s := newSite(t, 2, func(c *resp.Config) {
		if !first {
			return
		}
		first = false
		open := c.Open
		c.Open = func(name string) (keyspace.Store, error) {
			in, err := open(name)
			if name != "Rep" || err != nil {
				return in, err
			}
			r.Store = in
			return r, nil
		}
	})
	if err := s.nodes[0].WaitReady(t.Context()); err != nil { // a client that had to wait for startup would leave the event loop, which does the batching
		t.Fatal(err)
	}
	return s, r
}

// Pipelined writes are replicated in a few batches, and the last batch is sent without waiting for another write.
func TestWritesAreBatched(t *testing.T) {
	s, r := tellers(t)
	a, b := s.client(0, "2"), s.client(1, "2")
	var all strings.Builder
	const n = 100
	for i := range n {
		fmt.Fprintf(&all, "SET k%d v\r\n", i)
	}
	io.WriteString(a, all.String())
	for range n {
		if got := a.Receive(); got != "OK" {
			t.Fatalf("SET = %q, want OK", got)
		}
	}
	b.Until("v", "GET", fmt.Sprint("k", n-1))
	<-r.news
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.puts != n || r.wakes > 0 || r.tells == 0 || r.tells > n/4 || r.untold > 0 {
		t.Errorf("%d writes: %d batches, %d sent singly, %d unsent; want all writes sent in a few batches", r.puts, r.tells, r.wakes, r.untold)
	}
}

// WAIT sends the batched writes to peers before it blocks. The client's next write is sent without batching.
func TestBatchIsSentBeforeWait(t *testing.T) {
	s, r := tellers(t)
	untold := make(chan int, 1)
	r.on(nil, func(n int) { untold <- n })
	a := s.client(0, "2")
	io.WriteString(a, "SET k v\r\nWAIT 1 0\r\n")
	if got := a.Receive() + a.Receive(); got != "OK#1" {
		t.Fatalf("replies to SET and WAIT = %q, want OK#1", got)
	}
	if n := <-untold; n != 0 {
		t.Errorf("WAIT blocked with %d unsent writes, want 0", n)
	}
	a.Expect("OK", "SET", "k", "w")
	r.mu.Lock()
	if r.wakes != 1 {
		t.Errorf("%d writes were sent without batching, want 1", r.wakes)
	}
	r.mu.Unlock()
}

// An event loop sends its batched writes to peers before it blocks on the lock that another client's transaction
// holds.
//
//ci:race
func TestBatchIsSentBeforeCommandLock(t *testing.T) {
	for _, requests := range []string{"SET a 1\r\nMSET b 2 c 3\r\n", "SET a 1\r\nPING\r\nSET b 2\r\n"} {
		t.Run(strings.ReplaceAll(strings.TrimSpace(requests), "\r\n", "|"), func(t *testing.T) {
			t.Parallel()
			s, r := tellers(t)
			alone, a := s.client(0, "2"), s.client(0, "2")
			alone.Words("DBSIZE") // moves this client from the event loop to its own goroutine
			alone.Words("MULTI")
			alone.Words("SET x 1")
			r.on(func(key string) {
				switch key {
				case "a": // runs in the event loop, which holds the shared command lock
					alone.Send("EXEC")
					for end := time.Now().Add(20 * time.Second); !s.nodes[0].Server.Exclusive(); {
						if time.Now().After(end) {
							t.Error("EXEC did not request the exclusive command lock within 20s")
							return
						}
					}
				case "x": // in the transaction
					select {
					case <-r.news:
					case <-time.After(20 * time.Second):
						t.Error("writes are not sent while the loop waits")
					}
				}
			}, nil)
			io.WriteString(a, requests)
			for range strings.Count(requests, "\n") {
				a.Receive()
			}
			alone.Receive()
		})
	}
}
