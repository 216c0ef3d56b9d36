// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
)

// A write's effect on a peer depends on the region's mode: a local region leaves the peer's value alone, an
// invalidating region propagates DEL, and a replicated region propagates the new value.
func TestSetOnOneNodeSeenOnTheOther(t *testing.T) {
	s := newSite(t, 2)
	for _, c := range []struct{ db, want string }{{"0", "old"}, {"1", "nil"}, {"2", "new"}, {"3", "new"}} {
		a, b := s.client(0, c.db), s.client(1, c.db)
		b.Do("SET", "k", "old")
		if c.db == "2" || c.db == "3" {
			a.Until("old", "GET", "k")
		}
		switch c.db {
		case "1": // with Mode=invalidate, SET does not affect peers, but DEL does
			a.Expect("#0", "DEL", "k")
		default:
			a.Expect("OK", "SET", "k", "new")
		}
		b.Until(c.want, "GET", "k")
	}
}

func TestTTLsTravelWithValues(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	began := time.Now()
	a.Expect("OK", "SET", "k", "v", "EX", "1000")
	b.Until(a.Do("PEXPIRETIME", "k"), "PEXPIRETIME", "k")
	expectTTL(b, "k", 1000, began)
	b.Expect("#1", "EXPIRE", "k", "5000")
	a.Until(b.Do("PEXPIRETIME", "k"), "PEXPIRETIME", "k")
	expectTTL(a, "k", 5000, began)
	b.Expect("#1", "PERSIST", "k")
	a.Until("#-1", "TTL", "k")
	b.Expect("#1", "PEXPIRE", "k", "1")
	a.Until("nil", "GET", "k")
	a.Expect("#-2", "TTL", "k")
}

// Concurrent writes to different fields of a hash on two nodes are merged.
func TestHashesMergeByField(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	a.Expect("#1", "HSET", "s", "user", "anna")
	b.Until("anna", "HGET", "s", "user")
	for i := range 50 {
		a.Send("HSET", "s", fmt.Sprint("a", i), "1")
		b.Send("HSET", "s", fmt.Sprint("b", i), "1")
	}
	for range 50 {
		a.Receive()
		b.Receive()
	}
	a.Until("#101", "HLEN", "s")
	b.Until("#101", "HLEN", "s")
	a.Expect("#1", "HDEL", "s", "user")
	b.Until("#0", "HEXISTS", "s", "user")
	a.Expect("#1", "DEL", "s")
	b.Until("none", "TYPE", "s")
}

func TestMessagesReachOtherNodes(t *testing.T) {
	s := newSite(t, 2)
	a, b, p := s.client(0, "0"), s.client(1, "0"), s.client(1, "0")
	a.Do("HELLO", "3")
	a.Expect(">subscribe news #1<", "SUBSCRIBE", "news")
	b.Expect("[subscribe news #1]", "SUBSCRIBE", "news")
	b.Expect("[psubscribe n* #2]", "PSUBSCRIBE", "n*")
	if got := b.Do("GET", "k"); !strings.HasPrefix(got, "-ERR Can't execute 'get'") {
		t.Errorf("GET by a RESP2 subscriber = %s, want an error", got)
	}
	a.Expect("nil", "GET", "k")
	p.Expect("#3", "PUBLISH", "news", "hello")
	if got := a.Receive(); got != ">message news hello<" {
		t.Errorf("RESP3 subscriber received %s, want the message hello", got)
	}
	if got := b.Receive() + b.Receive(); got != "[message news hello][pmessage n* news hello]" {
		t.Errorf("RESP2 subscriber received %s, want hello as message and pmessage", got)
	}
	p.Until("[news #2]", "PUBSUB", "NUMSUB", "news")
	b.Expect("[unsubscribe news #1]", "UNSUBSCRIBE")
	b.Expect("[punsubscribe n* #0]", "PUNSUBSCRIBE", "n*")
	p.Expect("#1", "PUBLISH", "news", "again")
	if got := a.Receive(); got != ">message news again<" {
		t.Errorf("RESP3 subscriber received %s, want the second message", got)
	}
	b.Expect("nil", "GET", "k")
}

// A message published before UNSUBSCRIBE arrives before the reply to UNSUBSCRIBE.
func TestNoMessageAfterUnsubscribe(t *testing.T) {
	s := newSite(t, 1)
	a, p := s.client(0, "0"), s.client(0, "0")
	for range 500 {
		a.Expect("[subscribe news #1]", "SUBSCRIBE", "news")
		p.Expect("#1", "PUBLISH", "news", "hello")
		a.Send("UNSUBSCRIBE", "news")
		if got := a.Receive() + a.Receive(); got != "[message news hello][unsubscribe news #0]" {
			t.Fatalf("received %s, want the message and then the unsubscribe reply", got)
		}
	}
}

func TestNotificationsOfOwnAndOthersChanges(t *testing.T) {
	s := newSite(t, 2)
	a, b, l := s.client(0, "2"), s.client(1, "2"), s.client(1, "2")
	b.Expect("OK", "CONFIG", "SET", "notify-keyspace-events", "AKE")
	b.Expect("[notify-keyspace-events AKE]", "CONFIG", "GET", "notify-keyspace-events")
	l.Do("PSUBSCRIBE", "__key*__:*")
	next := func(want string) {
		t.Helper()
		if got := l.Receive() + l.Receive(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	told := func(event, key string) string {
		return "[pmessage __key*__:* __keyspace@2__:" + key + " " + event + "][pmessage __key*__:* __keyevent@2__:" + event + " " + key + "]"
	}
	b.Do("SET", "k", "v")
	next(told("set", "k"))
	b.Do("RENAME", "k", "l")
	next(told("rename_to", "l"))
	next(told("rename_from", "k"))
	a.Do("HSET", "h", "f", "v")
	next(told("hset", "h"))
	a.Do("DEL", "h")
	next(told("del", "h"))
	b.Do("SET", "gone", "v", "PX", "1")
	next(told("set", "gone"))
	next(told("expire", "gone"))
	b.Until("nil", "GET", "gone")
	next(told("expired", "gone"))
}

func TestWait(t *testing.T) {
	s := newSite(t, 3)
	a := s.client(0, "2")
	a.Expect("OK", "SET", "k", "v")
	a.Expect("#2", "WAIT", "2", "10000")
	a.Expect("#2", "WAIT", "5", "1")
	for i := range 2 {
		s.client(i+1, "2").Expect("v", "GET", "k")
	}
	local := s.client(0, "0")
	local.Expect("OK", "SET", "k", "v")
	local.Expect("#0", "WAIT", "1", "1")
}

// In a region that requires acknowledgements, a write waits for a peer, and returns NOREPLICAS if there is no
// peer.
func TestNoReplicas(t *testing.T) {
	s := newSite(t, 1)
	a := s.client(0, "3")
	for _, line := range []string{"SET k v", "HSET h f v", "INCR n", "DEL k", "EXPIRE n 100"} {
		if got := a.Words(line); !strings.HasPrefix(got, "-NOREPLICAS ") {
			t.Errorf("%s without a peer = %s, want NOREPLICAS", line, got)
		}
	}
	a.Expect("OK", "MULTI")
	a.Expect("QUEUED", "SET", "k", "v")
	if got := a.Do("EXEC"); !strings.HasPrefix(got, "-NOREPLICAS ") {
		t.Errorf("EXEC without a peer = %s, want NOREPLICAS", got)
	}
	a.Expect("v", "GET", "k") // the write is still stored locally
	a.Expect("OK", "SELECT", "2")
	a.Expect("OK", "SET", "k", "v")

	two := newSite(t, 2)
	a = two.client(0, "3")
	for i := range 100 {
		key := fmt.Sprint(i)
		a.Expect("OK", "SET", key, "v")
		if _, err := two.nodes[1].Do(t.Context(), cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: "Ses", Key: key}); err != nil {
			t.Fatal(err)
		}
		two.client(1, "3").Expect("v", "GET", key)
	}
}

// PUBSUB counts the subscribers of the whole cluster. A pattern subscribed on two nodes counts once, as on a
// single Redis.
//
//ci:race
func TestSubscribersOfAllNodes(t *testing.T) {
	s := newSite(t, 3)
	a, b, c := s.client(0, "0"), s.client(1, "0"), s.client(1, "0")
	a.Do("SUBSCRIBE", "news", "here")
	b.Do("SUBSCRIBE", "news", "t\xffhere")
	c.Do("PSUBSCRIBE", "n*", "x*")
	asks := s.client(0, "0")
	a.Do("PSUBSCRIBE", "n*")
	// Poll, because a reply can omit a node that is slow to respond.
	asks.Until("[news #2 none #0 t\xffhere #1]", "PUBSUB", "NUMSUB", "news", "none", "t\xffhere")
	asks.Until("[here news t\xffhere]", "PUBSUB", "CHANNELS")
	asks.Expect("[news]", "PUBSUB", "CHANNELS", "n*")
	asks.Until("#2", "PUBSUB", "NUMPAT")
	asks.Expect("[]", "PUBSUB", "NUMSUB")
	s.client(2, "0").Until("[news #2]", "PUBSUB", "NUMSUB", "news")
}

func TestHashScanWithoutValues(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Do("HSET", "h", "a", "1", "b", "2", "c", "3")
	c.Expect("[0 [a b c]]", "HSCAN", "h", "0", "NOVALUES")
	c.Expect("[0 [b]]", "HSCAN", "h", "0", "MATCH", "b", "NOVALUES", "COUNT", "5")
	c.Expect("[0 [b 2]]", "HSCAN", "h", "0", "MATCH", "b")
	c.Expect("-ERR syntax error", "HSCAN", "h", "0", "MATCH", "NOVALUES", "x")
}

// With Mode=invalidate, nodes share deletions but not values. WATCH therefore detects a peer's DEL, but not a peer's
// SET.
func TestWatchInInvalidatedRegion(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "1"), s.client(1, "1")
	a.Expect("OK", "SET", "k", "v")
	a.Expect("OK", "WATCH", "k")
	b.Expect("OK", "SET", "k", "w")
	a.Expect("OK", "MULTI")
	a.Expect("QUEUED", "GET", "k")
	a.Expect("[v]", "EXEC")

	a.Expect("OK", "WATCH", "k")
	b.Do("DEL", "k")
	s.client(0, "1").Until("nil", "GET", "k")
	a.Expect("OK", "MULTI")
	a.Expect("QUEUED", "GET", "k")
	a.Expect("nil", "EXEC")
}

// WATCH protects a client that fills the cache after a miss. If a peer deletes the still absent key while the client
// reads its data source, EXEC aborts and the stale value is not stored.
func TestWatchBeforeFilling(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "1"), s.client(1, "1")
	fill := func(want string) {
		t.Helper()
		a.Expect("OK", "MULTI")
		a.Expect("QUEUED", "SET", "row", "old")
		a.Expect(want, "EXEC")
	}
	a.Expect("OK", "SET", "marker", "v")
	a.Expect("OK", "WATCH", "row")
	a.Expect("nil", "GET", "row")
	b.Expect("#0", "DEL", "row")
	b.Do("DEL", "marker") // arrives after the removal of row
	s.client(0, "1").Until("nil", "GET", "marker")
	fill("nil")
	a.Expect("nil", "GET", "row")

	a.Expect("OK", "WATCH", "row")
	a.Expect("nil", "GET", "row")
	fill("[OK]")
	a.Expect("old", "GET", "row")
}

// crossed simulates a racing invalidation by removing each key just before it is stored.
type crossed struct{ keyspace.Store }

func (r crossed) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if c.Op == cache.Put {
		if _, err := r.Store.Do(ctx, cache.Command{Op: cache.Remove, Key: c.Key}); err != nil {
			return cache.Reply{}, err
		}
	}
	return r.Store.Do(ctx, c)
}

// If a watched key is invalidated after EXEC has checked it, but before the transaction's SET is stored, the stale
// value must not remain in the cache.
func TestFillRacingWithRemoval(t *testing.T) {
	s := newSite(t, 1, func(c *resp.Config) {
		open := c.Open
		c.Open = func(name string) (keyspace.Store, error) {
			r, err := open(name)
			return crossed{r}, err
		}
	})
	a := s.client(0, "1")
	a.Expect("OK", "WATCH", "row")
	a.Expect("OK", "MULTI")
	a.Expect("QUEUED", "SET", "row", "old")
	a.Expect("[OK]", "EXEC")
	a.Expect("nil", "GET", "row")
	a.Expect("OK", "SET", "row", "new") // without WATCH, the server cannot know that the value is stale
	a.Expect("new", "GET", "row")
}

// Shard channels reach all nodes, and are separate from ordinary channels of the same name.
func TestShardChannels(t *testing.T) {
	s := newSite(t, 2)
	shard, all, p := s.client(0, "0"), s.client(0, "0"), s.client(1, "0")
	shard.Expect("[ssubscribe news #1]", "SSUBSCRIBE", "news")
	all.Do("PSUBSCRIBE", "*")
	p.Until("[news #1]", "PUBSUB", "SHARDNUMSUB", "news")
	p.Expect("[news #0]", "PUBSUB", "NUMSUB", "news")
	for _, message := range []string{"one", "two"} {
		p.Do("SPUBLISH", "news", "shard-"+message)
		p.Do("PUBLISH", "news", message)
		expectNext(shard, "[smessage news shard-"+message+"]")
		expectNext(all, "[pmessage * news "+message+"]")
	}
}
