// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/redis/resp"
)

// After a failed SELECT, data commands fail until a valid database is selected. Otherwise, a library that ignores the
// error, such as phpredis, would read, write or flush the previous database.
func TestRefusedSelect(t *testing.T) {
	var log logged
	s := newSite(t, 1, func(c *resp.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	kept := s.client(0, "0")
	kept.Expect("OK", "SET", "session", "anna")
	kept.Do("SET", "ses:1", "bob") // replies NOREPLICAS, but stores the key
	cache := s.client(0, "0")
	refused := func(args ...string) {
		t.Helper()
		if got := cache.Do(args...); !strings.HasPrefix(got, "-ERR database 14") {
			t.Errorf("%q = %s, want an error about database 14", args, got)
		}
	}
	for range 2 {
		cache.Expect("-ERR DB index is out of range", "SELECT", "14")
	}
	for _, line := range []string{"FLUSHDB", "FLUSHALL", "GET session", "GET ses:1", "SET session x", "DEL session", "HGETALL h", "KEYS *", "SCAN 0", "DBSIZE", "WATCH k",
		"EVAL x 1 session", "MSET session x", "RENAME session x"} {
		refused(strings.Fields(line)...)
	}
	cache.Expect("PONG", "PING")
	cache.Expect("OK", "MULTI")
	refused("SET", "session", "x")
	if got := cache.Do("EXEC"); !strings.HasPrefix(got, "-EXECABORT") {
		t.Errorf("EXEC = %s, want EXECABORT", got)
	}
	cache.Expect("OK", "SELECT", "0")
	cache.Expect("anna", "GET", "session")

	cache.Expect("OK", "MULTI")
	cache.Expect("QUEUED", "SELECT", "14")
	cache.Expect("QUEUED", "FLUSHDB")
	cache.Expect("QUEUED", "SELECT", "2")
	cache.Expect("QUEUED", "SET", "k", "v")
	if got := cache.Do("EXEC"); !strings.HasPrefix(got, "[-ERR DB index is out of range -ERR database 14") || !strings.HasSuffix(got, " OK OK]") {
		t.Errorf("EXEC = %s, want two database errors and two OKs", got)
	}
	cache.Expect("v", "GET", "k")
	cache.Do("SELECT", "14")
	cache.Expect("RESET", "RESET")
	cache.Expect("anna", "GET", "session")
	if got := log.count("database=14"); got != 1 {
		t.Errorf("the refused SELECT was logged %d times, want 1", got)
	}
}

// FLUSHDB keeps the keys of a region that the databases share through a key prefix. FLUSHALL removes them.
func TestFlushDB(t *testing.T) {
	s := newSite(t, 1)
	a, b := s.client(0, "0"), s.client(0, "2")
	a.Do("SET", "ses:1", "anna") // replies NOREPLICAS, but stores the key
	a.Expect("OK", "SET", "page", "html")
	b.Expect("OK", "SET", "page", "html")
	b.Expect("OK", "FLUSHDB")
	b.Expect("nil", "GET", "page")
	a.Expect("html", "GET", "page")
	a.Expect("anna", "GET", "ses:1")
	a.Do("FLUSHALL")
	a.Expect("nil", "GET", "ses:1")
}

// Config.Notify enables keyspace notifications at startup, and CONFIG SET reports changes through Config.Notified.
func TestNotifyFromTheStart(t *testing.T) {
	chosen := make(chan string, 9)
	s := newSite(t, 1, func(c *resp.Config) { c.Notify, c.Notified = "gnE$", func(s string) { chosen <- s } })
	c, listens := s.client(0, "0"), s.client(0, "0")
	c.Expect("[notify-keyspace-events g$En]", "CONFIG", "GET", "notify-keyspace-events")
	listens.Do("PSUBSCRIBE", "__keyevent@0__:*")
	c.Expect("OK", "SET", "k", "v")
	c.Expect("OK", "SET", "k", "w")
	c.Expect("#1", "DEL", "k")
	for _, event := range []string{"new", "set", "set", "del"} {
		expectNext(listens, "[pmessage __keyevent@0__:* __keyevent@0__:"+event+" k]")
	}
	c.Expect("OK", "CONFIG", "SET", "notify-keyspace-events", "KEA")
	if got := c.Do("CONFIG", "SET", "notify-keyspace-events", "Em"); !strings.Contains(got, "does not report key misses") {
		t.Errorf("enabling key miss events = %s, want an error", got)
	}
	if got := <-chosen; got != "AKE" || len(chosen) > 0 {
		t.Errorf("Notified got %q and %d more calls, want only AKE", got, len(chosen))
	}
	if _, err := resp.New(resp.Config{Notify: "?"}); err == nil || !strings.Contains(err.Error(), "notify-keyspace-events") {
		t.Error(err)
	}
}

// Evictions cause a single log message, and INFO counts evicted and expired keys separately.
func TestEvictionIsReported(t *testing.T) {
	var log logged
	inTime(t, func(c *resp.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, func(t *testing.T, h *hall) {
		c := h.connect()
		c.Expect("0", "ECHO", statOf(c, "evicted_keys"))
		for i := range 2000 {
			c.Do("SET", wide(8, i), "v")
		}
		left := c.Do("DBSIZE")[1:]
		c.Expect("OK", "SET", "short", "v", "PX", "10")
		time.Sleep(3 * time.Second)
		c.Expect("nil", "GET", "short")
		c.Expect("1", "ECHO", statOf(c, "expired_keys"))
		if got := statOf(c, "evicted_keys"); got == "0" || left == "2000" {
			t.Errorf("%s keys evicted, %s left; want some evictions", got, left)
		}
		if got := log.count("evicts keys"); got != 1 {
			t.Errorf("eviction was logged %d times, want 1", got)
		}
	})
}

// A database that is created on first use is replicated to all nodes, including nodes that join later. FLUSHALL
// clears it even from a node where no client has selected it.
func TestOnDemandDatabase(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "0"), s.client(1, "0")
	a.Expect("[databases 10]", "CONFIG", "GET", "databases")
	a.Do("INFO", "keyspace")
	if node.OfNode(s.nodes[0]).HasRegion("RespDB9") {
		t.Error("an unused database has a region")
	}
	a.Expect("OK", "SELECT", "9")
	a.Expect("OK", "SET", "k", "v")
	a.Expect("#1", "WAIT", "1", "20000")

	s.add(3)
	if err := errors.Join(s.nodes[2].WaitComplete(t.Context(), 3), s.nodes[2].WaitReady(t.Context())); err != nil {
		t.Fatal(err)
	}
	s.client(2, "9").Expect("v", "GET", "k")

	b.Expect("nil", "GET", "k")
	b.Do("FLUSHALL")
	a.Until("nil", "GET", "k")
}

// A subscriber receives the first keyspace event of a database that a client of another node has just created with
// SELECT.
func TestOnDemandNotifications(t *testing.T) {
	s := newSite(t, 2, func(c *resp.Config) { c.Notify = "E$" })
	subscriber := s.client(0, "0")
	subscriber.Do("SUBSCRIBE", "__keyevent@9__:set")
	s.client(1, "9").Expect("OK", "SET", "k", "v")
	expectNext(subscriber, "[message __keyevent@9__:set k]")
}
