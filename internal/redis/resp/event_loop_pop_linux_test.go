// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// popSite starts a primary and a replica. The replica's clients leave their event loop if a pop is
// not answered within eagerTime.
func popSite(t *testing.T, eagerTime time.Duration) *site {
	t.Parallel()
	s := orderedSite(t)
	s.nodes[1].Server.SetEagerPopTime(eagerTime)
	return s
}

func awaitInfo(c *respconn.Conn, field, want string) {
	c.T.Helper()
	lab.Eventually(c.T, time.Minute, func() error {
		if got := infoField(c, field); got != want {
			return fmt.Errorf("%s = %s, want %s", field, got, want)
		}
		return nil
	})
}

// A popper is a worker that has sent a blocking pop.
type popper struct {
	*respconn.Conn
	reply chan string
}

func startPop(c *respconn.Conn, timeout string) popper {
	p := popper{c, make(chan string, 1)}
	c.Send("BRPOP", "jobs", timeout)
	go func() {
		reply, err := c.TryReceive()
		if err != nil {
			reply = err.Error()
		}
		p.reply <- reply
	}()
	return p
}

func (p popper) expect(want string) {
	p.T.Helper()
	if got := <-p.reply; got != want {
		p.T.Errorf("BRPOP = %q, want %q", got, want)
	}
}

// loseRace lets two workers on the replica compete for one job, and returns the loser. The link is
// slow, so both see the job in the replica's copy.
func loseRace(s *site, timeout string) popper {
	s.T.Helper()
	a, b := s.client(1, "0"), s.client(1, "0")
	a.Expect("#1", "LPUSH", "jobs", "only")
	s.Net.SetDelay(cluster.Addr(1), cluster.Addr(2), 10*time.Millisecond)
	s.Net.SetDelay(cluster.Addr(2), cluster.Addr(1), 10*time.Millisecond)
	winner, loser := startPop(a, timeout), startPop(b, timeout)
	select {
	case reply := <-winner.reply:
		winner.reply <- reply
	case reply := <-loser.reply:
		loser.reply <- reply
		winner, loser = loser, winner
	}
	winner.expect("[jobs only]")
	return loser
}

// Workers that find a job stay in their event loop, where their requests are batched.
//
//ci:race
func TestPopsOnABacklogStayInTheLoop(t *testing.T) {
	s := popSite(t, time.Hour)
	c := s.client(1, "0")
	c.Run("RPUSH jobs a b c", "ZADD ranks 1 x", "XADD events 1 f v", "XGROUP CREATE events g 0")
	for _, step := range [][2]string{
		{"BRPOP none jobs 0", "[jobs c]"},
		{"BLMOVE jobs working LEFT LEFT 1", "a"},
		{"BLMPOP 0 1 jobs LEFT", "[jobs [b]]"},
		{"BZPOPMIN ranks 0", "[ranks x 1]"},
		{"XREADGROUP GROUP g c BLOCK 0 STREAMS events >", "[[events [[1-0 [f v]]]]]"},
	} {
		worker := s.client(1, "0")
		before, _ := s.nodes[1].Server.Watched()
		if got := worker.Words(step[0]); got != step[1] {
			t.Errorf("%s = %q, want %q", step[0], got, step[1])
		}
		if after, _ := s.nodes[1].Server.Watched(); after != before {
			t.Errorf("event loops serve %d clients after %s, want %d", after, step[0], before)
		}
	}
}

// A worker that has lost the race for the last job waits, and is served before later workers.
//
//ci:race
func TestPopThatLosesTheRaceKeepsItsPlace(t *testing.T) {
	s := popSite(t, time.Millisecond)
	first, other := loseRace(s, "0"), s.client(1, "0")
	awaitInfo(other, "blocked_clients", "1")
	second := startPop(s.client(1, "0"), "0")
	awaitInfo(other, "blocked_clients", "2")
	other.Expect("#1", "LPUSH", "jobs", "a")
	first.expect("[jobs a]")
	other.Expect("#1", "LPUSH", "jobs", "b")
	second.expect("[jobs b]")
	first.Expect("PONG", "PING")
}

//ci:race
func TestPopThatLosesTheRaceTimesOut(t *testing.T) {
	s := popSite(t, time.Millisecond)
	loser := loseRace(s, "0.05")
	loser.expect("nil")
	loser.Expect("#1", "LPUSH", "jobs", "kept")
	loser.Expect("#1", "LLEN", "jobs")
}

// A waiting pop is withdrawn as soon as its worker hangs up, even if the worker is still in its event loop.
//
//ci:race
func TestPopThatLosesTheRaceIsWithdrawnAtAHangUp(t *testing.T) {
	s := popSite(t, time.Hour)
	loser, other := loseRace(s, "0"), s.client(1, "0")
	connected, _ := clustertest.Number(infoField(other, "connected_clients"))
	loser.Close()
	awaitInfo(other, "connected_clients", fmt.Sprint(connected-1))
	other.Expect("#1", "LPUSH", "jobs", "kept")
	other.Expect("[kept]", "LRANGE", "jobs", "0", "-1")
}

// Requests that arrive while a pop waits are answered after it.
//
//ci:race
func TestRequestsWaitBehindAPopThatLostTheRace(t *testing.T) {
	s := popSite(t, time.Hour)
	loser, other := loseRace(s, "0"), s.client(1, "0")
	io.WriteString(loser.Conn.Conn, "LLEN jobs\r\n")
	awaitInfo(other, "blocked_clients", "1")
	other.Expect("#2", "LPUSH", "jobs", "a", "b")
	loser.expect("[jobs a]")
	if got := loser.Receive(); got != "#1" {
		t.Errorf("LLEN behind the pop = %q, want #1", got)
	}
}

// A host that stops withdraws the waiting pops of its event loops, so that they take no job.
//
//ci:race
func TestPopThatLosesTheRaceIsWithdrawnAtAStop(t *testing.T) {
	s := popSite(t, time.Hour)
	loser := loseRace(s, "0")
	s.nodes[1].StopServer()
	loser.expect("EOF")
	c := s.client(0, "0")
	c.Expect("#1", "LPUSH", "jobs", "kept")
	c.Expect("[kept]", "LRANGE", "jobs", "0", "-1")
}

// A waiting pop moves to the next primary.
//
//ci:race
func TestPopThatLosesTheRaceSurvivesAHandover(t *testing.T) {
	s := popSite(t, time.Hour)
	loser := loseRace(s, "0")
	leaveOrder(t, s.nodes[0])
	s.client(1, "0").Expect("#1", "LPUSH", "jobs", "later")
	loser.expect("[jobs later]")
}
