// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/valkey-io/valkey-go"
)

// goRedis connects go-redis to node i.
func (s *site) goRedis(i, db, protocol int) *goredis.Client {
	c := goredis.NewClient(&goredis.Options{Network: "unix", Addr: s.socks[i], DB: db, Protocol: protocol})
	s.T.Cleanup(func() { c.Close() })
	return c
}

// eventually polls ok until it returns true, and fails the test after 20 seconds.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !ok(); {
		if time.Now().After(end) {
			t.Fatalf("not within 20 s: %s", what)
		}
	}
}

// Operations that go-redis performs on one node become visible on the other node.
func TestGoRedis(t *testing.T) {
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", protocol), func(t *testing.T) {
			s := newSite(t, 2)
			s.T = t
			a, b := s.goRedis(0, 2, protocol), s.goRedis(1, 2, protocol)
			ctx := t.Context()
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			check(a.Set(ctx, "k", "v", time.Hour).Err())
			eventually(t, "GET of the other's SET", func() bool { return b.Get(ctx, "k").Val() == "v" })
			if ttl := b.TTL(ctx, "k").Val(); ttl < 59*time.Minute || ttl > time.Hour {
				t.Errorf("TTL = %v, want about an hour", ttl)
			}
			if _, err := a.Get(ctx, "none").Result(); !errors.Is(err, goredis.Nil) {
				t.Errorf("GET of a missing key returned %v, want redis.Nil", err)
			}
			check(b.HSet(ctx, "h", map[string]any{"a": 1, "b": "two"}).Err())
			eventually(t, "HGETALL of the other's HSET", func() bool { return fmt.Sprint(a.HGetAll(ctx, "h").Val()) == "map[a:1 b:two]" })
			pipe := a.Pipeline()
			for i := range 100 {
				pipe.Incr(ctx, "n")
				pipe.Set(ctx, fmt.Sprint("p", i), i, 0)
			}
			_, err := pipe.Exec(ctx)
			check(err)
			eventually(t, "the other's counter", func() bool { return b.Get(ctx, "n").Val() == "100" })
			eventually(t, "the other's pipeline", func() bool { return b.Get(ctx, "p99").Val() == "99" })
			if keys, _, err := b.Scan(ctx, 0, "p*", 1000).Result(); err != nil || len(keys) != 100 {
				t.Errorf("SCAN = %d keys, %v; want 100", len(keys), err)
			}
			check(a.Watch(ctx, func(tx *goredis.Tx) error {
				_, err := tx.TxPipelined(ctx, func(p goredis.Pipeliner) error { return p.Set(ctx, "k", "w", 0).Err() })
				return err
			}, "k"))
			eventually(t, "the other's transaction", func() bool { return b.Get(ctx, "k").Val() == "w" })
			sub := b.Subscribe(ctx, "news")
			defer sub.Close()
			_, err = sub.Receive(ctx)
			check(err)
			check(a.Publish(ctx, "news", "hello").Err())
			if m, err := sub.ReceiveMessage(ctx); err != nil || m.Payload != "hello" {
				t.Errorf("received message %v, %v; want hello", m, err)
			}
			check(a.Del(ctx, "k").Err())
			eventually(t, "nothing after the other's DEL", func() bool { return b.Exists(ctx, "k").Val() == 0 })
			release := goredis.NewScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`)
			if ok, err := a.SetNX(ctx, "lock", "me", time.Minute).Result(); err != nil || !ok {
				t.Errorf("lock = %v, %v; want true", ok, err)
			}
			if n, err := release.Run(ctx, a, []string{"lock"}, "me").Int(); err != nil || n != 1 {
				t.Errorf("unlock = %d, %v; want 1", n, err)
			}
		})
	}
}

// A write on one node invalidates the client-side cache of a valkey-go client on another node.
func TestValkeyGoCaching(t *testing.T) {
	s := newSite(t, 2)
	open := func(i int) valkey.Client {
		c, err := valkey.NewClient(valkey.ClientOption{InitAddress: []string{"lateral"}, SelectDB: 2, ForceSingleClient: true,
			DialCtxFn: func(ctx context.Context, _ string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
				return d.DialContext(ctx, "unix", s.socks[i])
			}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	a, b := open(0), open(1)
	ctx := t.Context()
	set := func(v string) {
		t.Helper()
		if err := b.Do(ctx, b.B().Set().Key("k").Value(v).Build()).Error(); err != nil {
			t.Fatal(err)
		}
	}
	get := func() (string, bool) {
		t.Helper()
		r := a.DoCache(ctx, a.B().Get().Key("k").Cache(), time.Hour)
		v, err := r.ToString()
		if err != nil && !valkey.IsValkeyNil(err) {
			t.Fatal(err)
		}
		return v, r.IsCacheHit()
	}
	set("0")
	// Poll, because the invalidation for the SET above may arrive after the first read and clear the cached value.
	eventually(t, "a hit of the first value", func() bool { v, hit := get(); return v == "0" && hit })
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range 201 {
			set(fmt.Sprint(i))
		}
	})
	eventually(t, "the last value", func() bool { v, _ := get(); return v == "200" })
	wg.Wait()
	eventually(t, "a hit of the last value", func() bool { v, hit := get(); return v == "200" && hit })
}

// CLIENT LIST shows the name and library that another client has set with SETNAME and SETINFO.
func TestClientListNamesOthers(t *testing.T) {
	s := newSite(t, 1)
	a, b := s.client(0, "0"), s.client(0, "0")
	a.Expect("OK", "CLIENT", "SETNAME", "anna")
	a.Expect("OK", "CLIENT", "SETINFO", "LIB-NAME", "hand")
	if got := b.Do("CLIENT", "LIST"); strings.Count(got, " name=anna age=") != 1 || strings.Count(got, " lib-name=hand lib-ver=\n") != 1 {
		t.Errorf("a client is listed to others without its name:\n%s", got)
	}
}

// INCRBYFLOAT accepts numbers with hundreds of digits, since clients may format floats without an exponent.
func TestLongNumbers(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	c.Expect("OK", "SET", "n", strings.Repeat("9", 300))
	if got := c.Do("INCRBYFLOAT", "n", "-1"+strings.Repeat("0", 299)); !strings.HasPrefix(got, "89999999") {
		t.Errorf("INCRBYFLOAT with 300 digits = %s, want 89999999...", got)
	}
}
