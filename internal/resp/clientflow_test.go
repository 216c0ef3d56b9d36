// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/resp"
	"lateral/internal/testutil/lab"
)

// answered returns what arrives at a connection within a second.
func answered(c *conn) string {
	c.SetReadDeadline(time.Now().Add(time.Second))
	defer c.SetReadDeadline(time.Time{})
	s, err := c.read()
	if err != nil {
		return "nothing"
	}
	return s
}

// CLIENT PAUSE blocks other clients until its time is over or it is ended: with WRITE only
// commands that write. A blocked client is not idle.
func TestPause(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.IdleTimeout = 20 * time.Second }, func(t *testing.T, h *hall) {
		admin, reads, writes := h.connect(), h.connect(), h.connect()
		admin.expect("OK", "SET", "k", "v")
		writes.expect("OK", "MULTI")
		writes.expect("QUEUED", "SET", "k", "w")
		admin.expect("OK", "CLIENT", "PAUSE", "10000", "WRITE")
		admin.expect("OK", "CLIENT", "PAUSE", "5000", "WRITE") // the later end counts
		began := time.Now()
		writes.send("EXEC")
		reads.expect("v", "GET", "k")
		reads.expect("OK", "MULTI")
		reads.expect("QUEUED", "GET", "k")
		reads.expect("[v]", "EXEC")
		if got := writes.answer(); got != "[OK]" || time.Since(began) != 10*time.Second {
			t.Errorf("%s after %v", got, time.Since(began))
		}
		reads.expect("w", "GET", "k")

		admin.expect("OK", "CLIENT", "PAUSE", "60000", "WRITE")
		admin.expect("OK", "CLIENT", "PAUSE", "60000")
		admin.expect("OK", "CLIENT", "PAUSE", "30000", "WRITE") // ALL counts
		reads.send("PING")
		writes.send("PUBLISH", "news", "v")
		if a, b := answered(reads), answered(writes); a != "nothing" || b != "nothing" {
			t.Errorf("a pause for all: %s, %s", a, b)
		}
		for range 40 { // longer than the idle timeout
			admin.do("CLIENT", "ID") // it is not idle
			time.Sleep(time.Second)
		}
		admin.expect("OK", "CLIENT", "UNPAUSE")
		if a, b := answered(reads), answered(writes); a != "PONG" || b != "#0" {
			t.Errorf("the pause has been ended: %s, %s", a, b)
		}
		time.Sleep(3 * time.Second)
		reads.expect("PONG", "PING")
		admin.expect("-ERR timeout is out of range", "CLIENT", "PAUSE", "9223372036854775807")
		admin.expect("OK", "CLIENT", "PAUSE", "9000000000000000000")
		reads.send("PING") // does not keep Run from returning
		synctest.Wait()
	})
}

// CLIENT UNBLOCK ends a WAIT, with the number of acknowledgements or with an error; for a
// client that is not blocked it answers 0.
func TestUnblock(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.IdleTimeout = 40 * time.Second }, func(t *testing.T, h *hall) {
		waits, other := h.connect(), h.connect()
		id := waits.do("CLIENT", "ID")[1:]
		other.expect("#0", "CLIENT", "UNBLOCK", id)
		for how, want := range map[string]string{"TIMEOUT": "#0", "ERROR": "-UNBLOCKED client unblocked via CLIENT UNBLOCK"} {
			waits.send("WAIT", "3", "0")
			synctest.Wait()
			other.expect("1", "ECHO", other.stat("blocked_clients"))
			for range 2 { // longer than the idle timeout
				time.Sleep(30 * time.Second)
				other.expect("PONG", "PING")
			}
			other.expect("#1", "CLIENT", "UNBLOCK", id, how)
			if got := waits.answer(); got != want {
				t.Errorf("%s: %s", how, got)
			}
			other.expect("#0", "CLIENT", "UNBLOCK", id)
			other.expect("0", "ECHO", other.stat("blocked_clients"))
		}
	})
}

// Where an error says to try HELP, HELP lists the subcommands.
func TestHelp(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	for name, sub := range map[string]string{"CLIENT": "TRACKING", "COMMAND": "GETKEYS", "CONFIG": "SET", "PUBSUB": "NUMSUB", "SCRIPT": "KILL"} {
		if got := c.do(name, "NOSUCH"); got != "-ERR unknown subcommand 'NOSUCH'. Try "+name+" HELP." {
			t.Error(got)
		}
		if got := c.do(name, "HELP"); !strings.HasPrefix(got, "["+name) || !strings.Contains(got, " "+sub+" ") {
			t.Errorf("%s HELP: %s", name, got)
		}
	}
}

// TestKillUser: connections can be closed by their user.
func TestKillUser(t *testing.T) {
	s := newSite(t, 1, locked(t))
	admin, reads := dial(t, s.socks[0]), dial(t, s.socks[0])
	reads.expect("OK", "AUTH", "reader", "look")
	if got := reads.do("CLIENT", "INFO"); !strings.Contains(got, "user=reader") {
		t.Error(got)
	}
	admin.expect("OK", "AUTH", "secret")
	admin.expect("#1", "CLIENT", "KILL", "USER", "reader")
	if s, err := reads.read(); err == nil {
		t.Errorf("it is still there: %s", s)
	}
	admin.expect("#0", "CLIENT", "KILL", "USER", "default")
}

// A read-only client cannot block others.
func TestReaderPausesNobody(t *testing.T) {
	s := newSite(t, 1, locked(t))
	c := dial(t, s.socks[0])
	c.expect("OK", "AUTH", "reader", "look")
	for _, line := range []string{"CLIENT PAUSE 1", "CLIENT UNPAUSE", "CLIENT UNBLOCK 1"} {
		if got := c.words(line); got != "-NOPERM this user has no permissions to run the 'client' command" {
			t.Errorf("%s: %s", line, got)
		}
	}
}

func TestClientThatHangsUpInWaitIsDropped(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	gone, other := s.client(0, "2"), s.client(0, "2")
	gone.expect("OK", "SET", "k", "v")
	gone.send("WAIT", "5", "0")
	other.untilInfo("blocked_clients:1")
	gone.Close()
	other.untilInfo("connected_clients:1")
}

// A pause that is over does not widen the next one, and replies to earlier requests are not held.
func TestPauseHoldsOnlyWhatItNames(t *testing.T) {
	s := newSite(t, 1)
	c, operator := s.client(0, "0"), s.client(0, "0")
	operator.expect("OK", "CLIENT", "PAUSE", "0", "ALL")
	operator.expect("OK", "CLIENT", "PAUSE", "600000", "WRITE")
	io.WriteString(c, "GET k\r\nSET k v\r\n")
	c.next("nil")
	operator.expect("nil", "GET", "k")
	operator.expect("OK", "CLIENT", "UNPAUSE")
	c.next("OK")
}

// untilInfo waits until INFO clients has a line.
func (c *conn) untilInfo(line string) {
	c.t.Helper()
	lab.Eventually(c.t, time.Minute, func() error {
		if info := c.do("INFO", "clients"); !strings.Contains(info, line+"\r\n") {
			return fmt.Errorf("no %s in %s", line, info)
		}
		return nil
	})
}
