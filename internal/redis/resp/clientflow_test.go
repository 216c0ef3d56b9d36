// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// answered returns the next reply, or "nothing" if none arrives within a second.
func answered(c *respconn.Conn) string {
	c.SetReadDeadline(time.Now().Add(time.Second))
	defer c.SetReadDeadline(time.Time{})
	s, err := c.TryReceive()
	if err != nil {
		return "nothing"
	}
	return s
}

// CLIENT PAUSE blocks other clients until the timeout or CLIENT UNPAUSE. With WRITE, it blocks only writes. The
// idle timeout does not apply to a paused client.
func TestPause(t *testing.T) {
	inTime(t, withSetting("timeout", "20"), func(t *testing.T, h *hall) {
		admin, reads, writes := h.connect(), h.connect(), h.connect()
		admin.Expect("OK", "SET", "k", "v")
		writes.Expect("OK", "MULTI")
		writes.Expect("QUEUED", "SET", "k", "w")
		admin.Expect("OK", "CLIENT", "PAUSE", "10000", "WRITE")
		admin.Expect("OK", "CLIENT", "PAUSE", "5000", "WRITE") // does not shorten the pause
		began := time.Now()
		writes.Send("EXEC")
		reads.Expect("v", "GET", "k")
		reads.Expect("OK", "MULTI")
		reads.Expect("QUEUED", "GET", "k")
		reads.Expect("[v]", "EXEC")
		if got := writes.Receive(); got != "[OK]" || time.Since(began) != 10*time.Second {
			t.Errorf("paused EXEC = %s after %v, want [OK] after 10s", got, time.Since(began))
		}
		reads.Expect("w", "GET", "k")

		admin.Expect("OK", "CLIENT", "PAUSE", "60000", "WRITE")
		admin.Expect("OK", "CLIENT", "PAUSE", "60000")
		admin.Expect("OK", "CLIENT", "PAUSE", "30000", "WRITE") // does not narrow the pause from ALL to WRITE
		reads.Send("PING")
		writes.Send("PUBLISH", "news", "v")
		if a, b := answered(reads), answered(writes); a != "nothing" || b != "nothing" {
			t.Errorf("replies during PAUSE ALL = %s, %s; want nothing", a, b)
		}
		for range 40 { // longer than the idle timeout
			admin.Do("CLIENT", "ID") // keeps admin from timing out
			time.Sleep(time.Second)
		}
		admin.Expect("OK", "CLIENT", "UNPAUSE")
		if a, b := answered(reads), answered(writes); a != "PONG" || b != "#0" {
			t.Errorf("replies after UNPAUSE = %s, %s; want PONG, #0", a, b)
		}
		time.Sleep(3 * time.Second)
		reads.Expect("PONG", "PING")
		admin.Expect("-ERR timeout is out of range", "CLIENT", "PAUSE", "9223372036854775807")
		admin.Expect("OK", "CLIENT", "PAUSE", "9000000000000000000")
		reads.Send("PING") // a paused request must not block shutdown
		synctest.Wait()
	})
}

// CLIENT UNBLOCK ends a WAIT, with the number of acknowledgements or with an error; for a
// client that is not blocked it answers 0.
func TestUnblock(t *testing.T) {
	inTime(t, withSetting("timeout", "40"), func(t *testing.T, h *hall) {
		waits, other := h.connect(), h.connect()
		id := waits.Do("CLIENT", "ID")[1:]
		other.Expect("#0", "CLIENT", "UNBLOCK", id)
		for how, want := range map[string]string{"TIMEOUT": "#0", "ERROR": "-UNBLOCKED client unblocked via CLIENT UNBLOCK"} {
			waits.Send("WAIT", "3", "0")
			synctest.Wait()
			other.Expect("1", "ECHO", statOf(other, "blocked_clients"))
			for range 2 { // longer than the idle timeout
				time.Sleep(30 * time.Second)
				other.Expect("PONG", "PING")
			}
			other.Expect("#1", "CLIENT", "UNBLOCK", id, how)
			if got := waits.Receive(); got != want {
				t.Errorf("WAIT after CLIENT UNBLOCK %s = %s, want %s", how, got, want)
			}
			other.Expect("#0", "CLIENT", "UNBLOCK", id)
			other.Expect("0", "ECHO", statOf(other, "blocked_clients"))
		}
	})
}

// Where an error says to try HELP, HELP lists the subcommands.
func TestHelp(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	for name, sub := range map[string]string{"CLIENT": "TRACKING", "COMMAND": "GETKEYS", "CONFIG": "SET", "PUBSUB": "NUMSUB", "SCRIPT": "KILL"} {
		if got := c.Do(name, "NOSUCH"); got != "-ERR unknown subcommand 'NOSUCH'. Try "+name+" HELP." {
			t.Errorf("unknown subcommand = %q, want an error that suggests HELP", got)
		}
		if got := c.Do(name, "HELP"); !strings.HasPrefix(got, "["+name) || !strings.Contains(got, " "+sub+" ") {
			t.Errorf("%s HELP = %s, want it to list %s", name, got, sub)
		}
	}
}

// CLIENT KILL USER closes the connections of a user, except for the caller's own.
func TestKillUser(t *testing.T) {
	s := newSite(t, 1, locked(t))
	admin, reads := respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[0])
	reads.Expect("OK", "AUTH", "reader", "look")
	if got := reads.Do("CLIENT", "INFO"); !strings.Contains(got, "user=reader") {
		t.Errorf("CLIENT INFO = %q, want user=reader", got)
	}
	admin.Expect("OK", "AUTH", "secret")
	admin.Expect("#1", "CLIENT", "KILL", "USER", "reader")
	if s, err := reads.TryReceive(); err == nil {
		t.Errorf("killed client received %s, want a closed connection", s)
	}
	admin.Expect("#0", "CLIENT", "KILL", "USER", "default")
}

// The read-only user may not run CLIENT PAUSE, UNPAUSE or UNBLOCK.
func TestReaderPausesNobody(t *testing.T) {
	s := newSite(t, 1, locked(t))
	c := respconn.Dial(t, s.socks[0])
	c.Expect("OK", "AUTH", "reader", "look")
	for _, line := range []string{"CLIENT PAUSE 1", "CLIENT UNPAUSE", "CLIENT UNBLOCK 1"} {
		if got := c.Words(line); got != "-NOPERM User reader has no permissions to run the 'client|"+strings.ToLower(strings.Fields(line)[1])+"' command" {
			t.Errorf("%s = %s, want NOPERM", line, got)
		}
	}
}

func TestClientThatHangsUpInWaitIsDropped(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	gone, other := s.client(0, "2"), s.client(0, "2")
	gone.Expect("OK", "SET", "k", "v")
	gone.Send("WAIT", "5", "0")
	untilInfo(other, "blocked_clients:1")
	gone.Close()
	untilInfo(other, "connected_clients:1")
}

// An expired PAUSE ALL must not make a later PAUSE WRITE block reads. A paused write must not delay earlier
// replies.
func TestWritePauseDoesNotDelayReads(t *testing.T) {
	s := newSite(t, 1)
	c, operator := s.client(0, "0"), s.client(0, "0")
	operator.Expect("OK", "CLIENT", "PAUSE", "0", "ALL")
	operator.Expect("OK", "CLIENT", "PAUSE", "600000", "WRITE")
	io.WriteString(c, "GET k\r\nSET k v\r\n")
	expectNext(c, "nil")
	operator.Expect("nil", "GET", "k")
	operator.Expect("OK", "CLIENT", "UNPAUSE")
	expectNext(c, "OK")
}

// untilInfo waits until the reply to INFO clients contains the given line.
func untilInfo(c *respconn.Conn, line string) {
	c.T.Helper()
	lab.Eventually(c.T, time.Minute, func() error {
		if info := c.Do("INFO", "clients"); !strings.Contains(info, line+"\r\n") {
			return fmt.Errorf("no %s in %s", line, info)
		}
		return nil
	})
}
