// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/resp"
	"lateral/internal/resp/keyspace"
)

// The effect of SET on peers depends on the region.
func TestSetOnOneNodeSeenOnTheOther(t *testing.T) {
	s := newSite(t, 2)
	for _, c := range []struct{ db, want string }{{"0", "old"}, {"1", "nil"}, {"2", "new"}, {"3", "new"}} {
		a, b := s.client(0, c.db), s.client(1, c.db)
		b.do("SET", "k", "old")
		if c.db == "2" || c.db == "3" {
			a.until("old", "GET", "k")
		}
		switch c.db {
		case "1": // a fill is no change; a change of the source removes the key
			a.expect("#0", "DEL", "k")
		default:
			a.expect("OK", "SET", "k", "new")
		}
		b.until(c.want, "GET", "k")
	}
}

func TestLifetimesTravelWithValues(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	began := time.Now()
	a.expect("OK", "SET", "k", "v", "EX", "1000")
	b.until(a.do("PEXPIRETIME", "k"), "PEXPIRETIME", "k")
	b.expectTTL("k", 1000, began)
	b.expect("#1", "EXPIRE", "k", "5000")
	a.until(b.do("PEXPIRETIME", "k"), "PEXPIRETIME", "k")
	a.expectTTL("k", 5000, began)
	b.expect("#1", "PERSIST", "k")
	a.until("#-1", "TTL", "k")
	b.expect("#1", "PEXPIRE", "k", "1")
	a.until("nil", "GET", "k")
	a.expect("#-2", "TTL", "k")
}

// Two nodes write different fields of one session concurrently.
func TestHashesMergeByField(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	a.expect("#1", "HSET", "s", "user", "anna")
	b.until("anna", "HGET", "s", "user")
	for i := range 50 {
		a.send("HSET", "s", fmt.Sprint("a", i), "1")
		b.send("HSET", "s", fmt.Sprint("b", i), "1")
	}
	for range 50 {
		a.answer()
		b.answer()
	}
	a.until("#101", "HLEN", "s")
	b.until("#101", "HLEN", "s")
	a.expect("#1", "HDEL", "s", "user")
	b.until("#0", "HEXISTS", "s", "user")
	a.expect("#1", "DEL", "s")
	b.until("none", "TYPE", "s")
}

func TestMessagesReachOtherNodes(t *testing.T) {
	s := newSite(t, 2)
	a, b, p := s.client(0, "0"), s.client(1, "0"), s.client(1, "0")
	a.do("HELLO", "3")
	a.expect(">subscribe news #1<", "SUBSCRIBE", "news")
	b.expect("[subscribe news #1]", "SUBSCRIBE", "news")
	b.expect("[psubscribe n* #2]", "PSUBSCRIBE", "n*")
	if got := b.do("GET", "k"); !strings.HasPrefix(got, "-ERR Can't execute 'get'") {
		t.Errorf("a subscriber of RESP2 may do more: %s", got)
	}
	a.expect("nil", "GET", "k")
	p.expect("#2", "PUBLISH", "news", "hello") // subscribers of its own node
	if got := a.answer(); got != ">message news hello<" {
		t.Error(got)
	}
	if got := b.answer() + b.answer(); got != "[message news hello][pmessage n* news hello]" {
		t.Error(got)
	}
	p.until("[news #2]", "PUBSUB", "NUMSUB", "news")
	b.expect("[unsubscribe news #1]", "UNSUBSCRIBE")
	b.expect("[punsubscribe n* #0]", "PUNSUBSCRIBE", "n*")
	p.expect("#0", "PUBLISH", "news", "again")
	if got := a.answer(); got != ">message news again<" {
		t.Error(got)
	}
	b.expect("nil", "GET", "k")
}

// A message that was published before a client unsubscribed comes before the
// confirmation of that.
func TestNoMessageAfterUnsubscribe(t *testing.T) {
	s := newSite(t, 1)
	a, p := s.client(0, "0"), s.client(0, "0")
	for range 500 {
		a.expect("[subscribe news #1]", "SUBSCRIBE", "news")
		p.expect("#1", "PUBLISH", "news", "hello")
		a.send("UNSUBSCRIBE", "news")
		if got := a.answer() + a.answer(); got != "[message news hello][unsubscribe news #0]" {
			t.Fatal(got)
		}
	}
}

func TestNotificationsOfOwnAndOthersChanges(t *testing.T) {
	s := newSite(t, 2)
	a, b, l := s.client(0, "2"), s.client(1, "2"), s.client(1, "2")
	b.expect("OK", "CONFIG", "SET", "notify-keyspace-events", "AKE")
	b.expect("[notify-keyspace-events AKE]", "CONFIG", "GET", "notify-keyspace-events")
	l.do("PSUBSCRIBE", "__key*__:*")
	next := func(want string) {
		t.Helper()
		if got := l.answer() + l.answer(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	told := func(event, key string) string {
		return "[pmessage __key*__:* __keyspace@2__:" + key + " " + event + "][pmessage __key*__:* __keyevent@2__:" + event + " " + key + "]"
	}
	b.do("SET", "k", "v")
	next(told("set", "k"))
	b.do("RENAME", "k", "l")
	next(told("rename_to", "l"))
	next(told("rename_from", "k"))
	a.do("HSET", "h", "f", "v")
	next(told("hset", "h"))
	a.do("DEL", "h")
	next(told("del", "h"))
	b.do("SET", "gone", "v", "PX", "1")
	next(told("set", "gone"))
	next(told("expire", "gone"))
	b.until("nil", "GET", "gone")
	next(told("expired", "gone"))
}

func TestWait(t *testing.T) {
	s := newSite(t, 3)
	a := s.client(0, "2")
	a.expect("OK", "SET", "k", "v")
	a.expect("#2", "WAIT", "2", "10000")
	a.expect("#2", "WAIT", "5", "1")
	for i := range 2 {
		s.client(i+1, "2").expect("v", "GET", "k")
	}
	local := s.client(0, "0")
	local.expect("OK", "SET", "k", "v")
	local.expect("#0", "WAIT", "1", "1")
}

// A region of sessions waits for an acknowledgement, or reports that there is none.
func TestNoReplicas(t *testing.T) {
	s := newSite(t, 1)
	a := s.client(0, "3")
	for _, line := range []string{"SET k v", "HSET h f v", "INCR n", "DEL k", "EXPIRE n 100"} {
		if got := a.words(line); !strings.HasPrefix(got, "-NOREPLICAS ") {
			t.Errorf("%s alone: %s", line, got)
		}
	}
	a.expect("OK", "MULTI")
	a.expect("QUEUED", "SET", "k", "v")
	if got := a.do("EXEC"); !strings.HasPrefix(got, "-NOREPLICAS ") {
		t.Errorf("EXEC alone: %s", got)
	}
	a.expect("v", "GET", "k") // it is stored here
	a.expect("OK", "SELECT", "2")
	a.expect("OK", "SET", "k", "v")

	two := newSite(t, 2)
	a = two.client(0, "3")
	for i := range 100 {
		key := fmt.Sprint(i)
		a.expect("OK", "SET", key, "v")
		if _, err := two.nodes[1].Do(t.Context(), cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: "Ses", Key: key}); err != nil {
			t.Fatal(err)
		}
		two.client(1, "3").expect("v", "GET", key)
	}
}

// TestSubscribersOfAllNodes: subscribers are counted in the whole cluster, a pattern on two
// nodes once, as with a single Redis.
func TestSubscribersOfAllNodes(t *testing.T) {
	s := newSite(t, 3)
	a, b, c := s.client(0, "0"), s.client(1, "0"), s.client(1, "0")
	a.do("SUBSCRIBE", "news", "here")
	b.do("SUBSCRIBE", "news", "t\xffhere")
	c.do("PSUBSCRIBE", "n*", "x*")
	asks := s.client(0, "0")
	a.do("PSUBSCRIBE", "n*")
	// An answer omits nodes that take longer than listTime.
	asks.until("[news #2 none #0 t\xffhere #1]", "PUBSUB", "NUMSUB", "news", "none", "t\xffhere")
	asks.until("[here news t\xffhere]", "PUBSUB", "CHANNELS")
	asks.expect("[news]", "PUBSUB", "CHANNELS", "n*")
	asks.until("#2", "PUBSUB", "NUMPAT")
	asks.expect("[]", "PUBSUB", "NUMSUB")
	s.client(2, "0").until("[news #2]", "PUBSUB", "NUMSUB", "news")
}

func TestHashScanWithoutValues(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.do("HSET", "h", "a", "1", "b", "2", "c", "3")
	c.expect("[0 [a b c]]", "HSCAN", "h", "0", "NOVALUES")
	c.expect("[0 [b]]", "HSCAN", "h", "0", "MATCH", "b", "NOVALUES", "COUNT", "5")
	c.expect("[0 [b 2]]", "HSCAN", "h", "0", "MATCH", "b")
	c.expect("-ERR syntax error", "HSCAN", "h", "0", "MATCH", "NOVALUES", "x")
}

// TestWatchWhereValuesStay: in an invalidated region, where each node has its own values,
// WATCH notices that a peer removes a key, and not that it stores another value for itself.
func TestWatchWhereValuesStay(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "1"), s.client(1, "1")
	a.expect("OK", "SET", "k", "v")
	a.expect("OK", "WATCH", "k")
	b.expect("OK", "SET", "k", "w")
	a.expect("OK", "MULTI")
	a.expect("QUEUED", "GET", "k")
	a.expect("[v]", "EXEC")

	a.expect("OK", "WATCH", "k")
	b.do("DEL", "k")
	s.client(0, "1").until("nil", "GET", "k")
	a.expect("OK", "MULTI")
	a.expect("QUEUED", "GET", "k")
	a.expect("nil", "EXEC")
}

// TestWatchBeforeFilling: in an invalidated region an absent key is filled from its source. If
// a client changes the source in between and removes the key, the old value is not stored.
func TestWatchBeforeFilling(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "1"), s.client(1, "1")
	fill := func(want string) {
		t.Helper()
		a.expect("OK", "MULTI")
		a.expect("QUEUED", "SET", "row", "old")
		a.expect(want, "EXEC")
	}
	a.expect("OK", "SET", "marker", "v")
	a.expect("OK", "WATCH", "row")
	a.expect("nil", "GET", "row")
	b.expect("#0", "DEL", "row")
	b.do("DEL", "marker") // peers receive it after that
	s.client(0, "1").until("nil", "GET", "marker")
	fill("nil")
	a.expect("nil", "GET", "row")

	a.expect("OK", "WATCH", "row")
	a.expect("nil", "GET", "row")
	fill("[OK]")
	a.expect("old", "GET", "row")
}

// A crossed region receives a removal just before it stores a value.
type crossed struct{ keyspace.Store }

func (r crossed) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if c.Op == cache.Put {
		if _, err := r.Store.Do(ctx, cache.Command{Op: cache.Remove, Key: c.Key}); err != nil {
			return cache.Reply{}, err
		}
	}
	return r.Store.Do(ctx, c)
}

// TestFilledBesideRemoval: a removal that arrives while EXEC stores a value that was read
// before it still removes the value.
func TestFilledBesideRemoval(t *testing.T) {
	s := newSite(t, 1, func(c *resp.Config) {
		open := c.Open
		c.Open = func(name string) (keyspace.Store, error) {
			r, err := open(name)
			return crossed{r}, err
		}
	})
	a := s.client(0, "1")
	a.expect("OK", "WATCH", "row")
	a.expect("OK", "MULTI")
	a.expect("QUEUED", "SET", "row", "old")
	a.expect("[OK]", "EXEC")
	a.expect("nil", "GET", "row")
	a.expect("OK", "SET", "row", "new") // without WATCH: the origin of the value is unknown
	a.expect("new", "GET", "row")
}

// Shard channels span the mesh, apart from ordinary channels of the same name.
func TestShardChannels(t *testing.T) {
	s := newSite(t, 2)
	shard, all, p := s.client(0, "0"), s.client(0, "0"), s.client(1, "0")
	shard.expect("[ssubscribe news #1]", "SSUBSCRIBE", "news")
	all.do("PSUBSCRIBE", "*")
	p.until("[news #1]", "PUBSUB", "SHARDNUMSUB", "news")
	p.expect("[news #0]", "PUBSUB", "NUMSUB", "news")
	for _, message := range []string{"one", "two"} {
		p.do("SPUBLISH", "news", "shard-"+message)
		p.do("PUBLISH", "news", message)
		shard.next("[smessage news shard-" + message + "]")
		all.next("[pmessage * news " + message + "]")
	}
}
