// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"lateral/internal/resp"
)

// TestRefusedSelect: a library that ignores that SELECT was refused, as phpredis does, cannot
// read, write or clear the previous database.
func TestRefusedSelect(t *testing.T) {
	var log logged
	s := newSite(t, 1, func(c *resp.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	kept := s.client(0, "0")
	kept.expect("OK", "SET", "session", "anna")
	kept.do("SET", "ses:1", "bob") // NOREPLICAS: it is stored all the same
	cache := s.client(0, "0")
	refused := func(args ...string) {
		t.Helper()
		if got := cache.do(args...); !strings.HasPrefix(got, "-ERR database 14") {
			t.Errorf("%q: %s", args, got)
		}
	}
	for range 2 {
		cache.expect("-ERR DB index is out of range", "SELECT", "14")
	}
	for _, line := range []string{"FLUSHDB", "FLUSHALL", "GET session", "GET ses:1", "SET session x", "DEL session", "HGETALL h", "KEYS *", "SCAN 0", "DBSIZE", "WATCH k",
		"EVAL x 1 session", "MSET session x", "RENAME session x"} {
		refused(strings.Fields(line)...)
	}
	cache.expect("PONG", "PING")
	cache.expect("OK", "MULTI")
	refused("SET", "session", "x")
	if got := cache.do("EXEC"); !strings.HasPrefix(got, "-EXECABORT") {
		t.Error(got)
	}
	cache.expect("OK", "SELECT", "0")
	cache.expect("anna", "GET", "session")

	cache.expect("OK", "MULTI")
	cache.expect("QUEUED", "SELECT", "14")
	cache.expect("QUEUED", "FLUSHDB")
	cache.expect("QUEUED", "SELECT", "2")
	cache.expect("QUEUED", "SET", "k", "v")
	if got := cache.do("EXEC"); !strings.HasPrefix(got, "[-ERR DB index is out of range -ERR database 14") || !strings.HasSuffix(got, " OK OK]") {
		t.Error(got)
	}
	cache.expect("v", "GET", "k")
	cache.do("SELECT", "14")
	cache.expect("RESET", "RESET")
	cache.expect("anna", "GET", "session")
	if got := log.count("database=14"); got != 1 {
		t.Errorf("%d lines in the log", got)
	}
}

// TestFlushDB: clearing a database keeps what another one uses by a prefix.
func TestFlushDB(t *testing.T) {
	s := newSite(t, 1)
	a, b := s.client(0, "0"), s.client(0, "2")
	a.do("SET", "ses:1", "anna") // NOREPLICAS: it is stored all the same
	a.expect("OK", "SET", "page", "html")
	b.expect("OK", "SET", "page", "html")
	b.expect("OK", "FLUSHDB")
	b.expect("nil", "GET", "page")
	a.expect("html", "GET", "page")
	a.expect("anna", "GET", "ses:1")
	a.do("FLUSHALL")
	a.expect("nil", "GET", "ses:1")
}

// TestNotifyFromTheStart: notifications that the configuration chooses are on before any
// client asks for them, and the choice of CONFIG SET is reported.
func TestNotifyFromTheStart(t *testing.T) {
	chosen := make(chan string, 9)
	s := newSite(t, 1, func(c *resp.Config) { c.Notify, c.Notified = "gnE$", func(s string) { chosen <- s } })
	c, listens := s.client(0, "0"), s.client(0, "0")
	c.expect("[notify-keyspace-events g$En]", "CONFIG", "GET", "notify-keyspace-events")
	listens.do("PSUBSCRIBE", "__keyevent@0__:*")
	c.expect("OK", "SET", "k", "v")
	c.expect("OK", "SET", "k", "w")
	c.expect("#1", "DEL", "k")
	for _, event := range []string{"new", "set", "set", "del"} {
		listens.next("[pmessage __keyevent@0__:* __keyevent@0__:" + event + " k]")
	}
	c.expect("OK", "CONFIG", "SET", "notify-keyspace-events", "KEA")
	if got := c.do("CONFIG", "SET", "notify-keyspace-events", "Em"); !strings.Contains(got, "no misses") {
		t.Errorf("misses are not reported, and accepted: %s", got)
	}
	if got := <-chosen; got != "AKE" || len(chosen) > 0 {
		t.Errorf("reported %q, and %d more", got, len(chosen))
	}
	if _, err := resp.New(resp.Config{Notify: "?"}); err == nil || !strings.Contains(err.Error(), "notifications") {
		t.Error(err)
	}
}

// TestEvictionIsTold: a region that evicts is logged once, and INFO counts the evicted
// elements.
func TestEvictionIsTold(t *testing.T) {
	var log logged
	inTime(t, func(c *resp.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, func(t *testing.T, h *hall) {
		c := h.connect()
		c.expect("0", "ECHO", c.stat("evicted_keys"))
		for i := range 2000 {
			c.do("SET", wide(8, i), "v")
		}
		left := c.do("DBSIZE")[1:]
		c.expect("OK", "SET", "short", "v", "PX", "10")
		time.Sleep(3 * time.Second)
		c.expect("nil", "GET", "short")
		c.expect("1", "ECHO", c.stat("expired_keys"))
		if got := c.stat("evicted_keys"); got == "0" || left == "2000" {
			t.Errorf("%s evicted, %s left", got, left)
		}
		if got := log.count("evicts elements"); got != 1 {
			t.Errorf("%d lines in the log", got)
		}
	})
}

// TestOnDemandDatabase: the region of a database exists from its first use on any node, also on
// a node that joins later, and FLUSHALL clears it from a node where it was never selected.
func TestOnDemandDatabase(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "0"), s.client(1, "0")
	a.expect("[databases 10]", "CONFIG", "GET", "databases")
	a.do("INFO", "keyspace")
	if s.nodes[0].HasRegion("RespDB9") {
		t.Error("an unused database has a region")
	}
	a.expect("OK", "SELECT", "9")
	a.expect("OK", "SET", "k", "v")
	a.expect("#1", "WAIT", "1", "20000")

	s.add(3)
	if err := errors.Join(s.nodes[2].WaitComplete(t.Context(), 3), s.nodes[2].WaitReady(t.Context())); err != nil {
		t.Fatal(err)
	}
	s.client(2, "9").expect("v", "GET", "k")

	b.expect("nil", "GET", "k")
	b.do("FLUSHALL")
	a.until("nil", "GET", "k")
}

// TestOnDemandNotifications: a subscriber receives the first event of a database that only a
// client of another node selects.
func TestOnDemandNotifications(t *testing.T) {
	s := newSite(t, 2, func(c *resp.Config) { c.Notify = "E$" })
	subscriber := s.client(0, "0")
	subscriber.do("SUBSCRIBE", "__keyevent@9__:set")
	s.client(1, "9").expect("OK", "SET", "k", "v")
	subscriber.next("[message __keyevent@9__:set k]")
}
