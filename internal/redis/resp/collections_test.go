// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

// fillCollection adds n numbered members to a key. For HSET and ZADD, each number is also the value or score.
func fillCollection(c *respconn.Conn, command, key string, n int) {
	args := []string{command, key}
	for i := range n {
		if args = append(args, strconv.Itoa(i)); command == "HSET" || command == "ZADD" {
			args = append(args, strconv.Itoa(i))
		}
	}
	c.Expect(fmt.Sprint("#", n), args...)
}

func TestWriteCostsTheLogTheSameAtAnySize(t *testing.T) {
	s := newSite(t, 2)
	c, peer := s.client(0, "2"), s.client(1, "2")
	logged := func() int { return s.nodes[0].Status().Endpoints[0].Log.Bytes }
	for command, length := range map[string]string{"HSET": "HLEN", "ZADD": "ZCARD"} {
		var costs []int
		for i, n := range []int{100, 70_000} {
			key := fmt.Sprint(command, i)
			fillCollection(c, command, key, n)
			before := logged()
			c.Expect("#1", command, key, "-1", "new")
			c.Expect("#1", "EXPIRE", key, "1000")
			costs = append(costs, logged()-before)
			peer.Until(fmt.Sprint("#", n+1), length, key)
		}
		if costs[1] > costs[0]+2 || costs[1] <= 0 || costs[0] > 200 { // allow 2 bytes for a variable-length timestamp
			t.Errorf("%s and EXPIRE logged %v bytes for a small and a large key, want about equal sizes of up to 200", command, costs)
		}
	}
}

func TestScanOfMembersThatAreRemovedMeanwhile(t *testing.T) {
	c := newSite(t, 1).client(0, "2")
	fillCollection(c, "SADD", "s", 1000)
	calls := 0
	for cursor := "0"; cursor != "0" || calls == 0; calls++ {
		words := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(c.Do("SSCAN", "s", cursor, "COUNT", "100")))
		cursor = words[0]
		c.Expect(fmt.Sprint("#", len(words)-1), append([]string{"SREM", "s"}, words[1:]...)...)
	}
	if c.Expect("#0", "DBSIZE"); calls != 10 {
		t.Errorf("SSCAN took %d calls, want 10", calls)
	}
}

func TestGoProgramsReadAndWriteALargeHash(t *testing.T) {
	s := newSite(t, 2)
	fillCollection(s.client(0, "2"), "HSET", "h", 200)
	rep, _ := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Get, Region: "Rep", Key: "h"})
	h, err := fields.Decode(rep.Element.Value.Bytes, rep.Element.Stamp)
	if err != nil || h.Len() != 200 || rep.Element.Value.Form != cache.FormHash {
		t.Fatalf("Get = %d fields, form %d, %v; want a hash with 200 fields", h.Len(), rep.Element.Value.Form, err)
	}
	h.Set("by", "Go")
	h.Remove("7", true)
	if _, err := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Put, Region: "Rep", Key: "h", Value: h.Value(), Seen: &rep.Element.Stamp}); err != nil {
		t.Fatal(err)
	}
	s.client(1, "2").Until("[Go nil 8]", "HMGET", "h", "by", "7", "8")
}

func TestMoveAndCopyBetweenDatabases(t *testing.T) {
	s := newSite(t, 2)
	c, peer := s.client(0, "0"), s.client(1, "2")
	c.Words("ZADD z 1 a")
	c.Words("EXPIRE z 1000")
	c.Expect("#1", "COPY", "z", "copy", "DB", "2")
	c.Expect("#1", "MOVE", "z", "2")
	c.Expect("#0", "DBSIZE")
	peer.Until("[a 2]", "ZUNION", "2", "z", "copy", "WITHSCORES")
	peer.Expect("#1", "PERSIST", "z")
}

// contended simulates a competing writer: every removal conflicts unless it runs under the exclusive command lock.
type contended struct {
	keyspace.Store
	front *atomic.Pointer[resp.Server]
}

func (r contended) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if c.Op == cache.Remove && !r.front.Load().Exclusive() {
		c.Seen = &cache.Stamp{}
	}
	return r.Store.Do(ctx, c)
}

func TestSlowWriteIsNotStarvedByQuickOnes(t *testing.T) {
	var front atomic.Pointer[resp.Server]
	s := newSite(t, 1, func(c *resp.Config) {
		open := c.Open
		c.Open = func(name string) (keyspace.Store, error) {
			r, err := open(name)
			return contended{r, &front}, err
		}
	})
	front.Store(s.nodes[0].Server)
	c := s.client(0, "0")
	c.Expect("#2", "RPUSH", "l", "x", "x")
	c.Expect("#2", "LREM", "l", "0", "x")
	c.Expect("#0", "EXISTS", "l")
}

// An observedStore wraps a Store, and calls before at the start of each Do.
type observedStore struct {
	keyspace.Store
	before func()
}

func (s observedStore) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	s.before()
	return s.Store.Do(ctx, c)
}

// LMPOP and ZMPOP with several keys must hold the exclusive lock. Otherwise, another client could push to the
// high-priority key after it was found empty, and the pop would take a low-priority item first.
func TestPopFromSeveralKeysExcludesOtherClients(t *testing.T) {
	var server atomic.Pointer[resp.Server]
	var exclusive atomic.Bool
	s := newSite(t, 1, func(c *resp.Config) {
		open := c.Open
		c.Open = func(name string) (keyspace.Store, error) {
			r, err := open(name)
			return observedStore{r, func() { exclusive.Store(server.Load().Exclusive()) }}, err
		}
	})
	server.Store(s.nodes[0].Server)
	c := s.client(0, "0")
	for push, pop := range map[string]string{"RPUSH low a": "LMPOP 2 high low LEFT", "ZADD low 1 a": "ZMPOP 2 high low MIN"} {
		c.Run(push)
		exclusive.Store(false)
		c.Run(pop)
		if !exclusive.Load() {
			t.Errorf("%s ran under the shared command lock, want the exclusive lock", pop)
		}
	}
}

func TestReadOfTheLastEntry(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Expect("nil", "XREAD", "STREAMS", "x", "+")
	for _, id := range []string{"1-1", "2-0"} {
		c.Expect(id, "XADD", "x", id, "f", "v")
		c.Expect("[[x [["+id+" [f v]]]]]", "XREAD", "STREAMS", "x", "+")
	}
}

func TestLCSRefusesLongStrings(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Expect("OK", "SET", "k", strings.Repeat("x", 12000))
	c.Expect("-ERR the strings are too long for LCS: the product of their lengths must be below 134217728", "LCS", "k", "k")
}
