// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/respconn"
)

// others connects one more client for each event loop.
func others(s *site) []*respconn.Conn {
	s.T.Helper()
	_, loops := s.nodes[0].Server.Watched()
	if loops == 0 {
		s.T.Fatal("no loop serves the first client")
	}
	out := make([]*respconn.Conn, loops)
	for i := range out {
		out[i] = s.client(0, "0")
	}
	return out
}

// watched waits until the event loops serve exactly want clients.
func watched(s *site, want int) {
	s.T.Helper()
	got := 0
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if got, _ = s.nodes[0].Server.Watched(); got == want {
			return
		}
	}
	s.T.Fatalf("loops serve %d clients, want %d", got, want)
}

// A client that reads in bulk is served in a further loop, and loses no request when it moves there and back.
//
//ci:race
func TestBulkReaderMovesBetweenLoops(t *testing.T) {
	s := orderedSite(t)
	client, read := s.client(1, "0"), "MGET k"+strings.Repeat(" none", 20)
	// A client that has had to wait is served outside the loops for a while, so it may need further rounds.
	loops := 0
	for round := 0; round < 5 || (round < 500 && loops < runtime.GOMAXPROCS(0)); round++ {
		client.Run(fmt.Sprint("SET k v", round))
		for range 20 {
			if got, want := client.Words(read), fmt.Sprint("v", round, " "); !strings.Contains(got, want) {
				t.Fatalf("MGET = %s, want it to contain %q", got, want)
			}
		}
		_, loops = s.nodes[1].Server.Watched()
	}
	if loops != runtime.GOMAXPROCS(0) {
		t.Errorf("%d loops are running, want one for each of the %d processors", loops, runtime.GOMAXPROCS(0))
	}
}

// A client that does not read its replies must not block other clients on the same event loop, and gets all its
// replies once it starts reading.
//
//ci:race
func TestLoopAndDeafClient(t *testing.T) {
	s := newSite(t, 1)
	deaf := s.client(0, "0")
	value := strings.Repeat("v", 1<<20)
	deaf.Expect("OK", "SET", "big", value)
	rest := others(s)
	const asked = 50
	io.WriteString(deaf, strings.Repeat("GET big\r\n", asked))
	for _, c := range rest {
		c.Expect("PONG", "PING")
	}
	for i := range asked {
		if got := deaf.Receive(); got != value {
			t.Fatalf("reply %d (%d bytes) differs from the stored value", i, len(got))
		}
	}
	deaf.Expect("PONG", "PING")
}

// Slow or blocking requests run outside the event loop, so that they do not delay other clients.
//
//ci:race
func TestLoopAndWaiting(t *testing.T) {
	for _, request := range []string{"WAIT 1 0", "KEYS *", "DBSIZE", "MGET" + strings.Repeat(" k", 600)} {
		t.Run(strings.Fields(request)[0], func(t *testing.T) {
			s := newSite(t, 1)
			c := s.client(0, "0")
			id := c.Do("CLIENT", "ID")
			rest := others(s)
			watched(s, 1+len(rest))
			c.Send(strings.Fields(request)...)
			watched(s, len(rest))
			for _, other := range rest {
				other.Expect("PONG", "PING")
			}
			rest[0].Expect("#1", "CLIENT", "KILL", "ID", id[1:])
			if _, err := io.ReadAll(c); err != nil {
				t.Error("the connection of the killed client does not end: ", err)
			}
		})
	}
}

// A paused client waits outside the event loop, so that it does not delay other clients.
//
//ci:race
func TestLoopAndPause(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	rest := others(s)
	rest[0].Expect("OK", "CLIENT", "PAUSE", "600000", "WRITE")
	c.Send("SET", "k", "v")
	watched(s, len(rest))
	for _, other := range rest {
		other.Expect("nil", "GET", "k")
	}
	rest[0].Expect("OK", "CLIENT", "UNPAUSE")
	if got := c.Receive(); got != "OK" {
		t.Errorf("SET after UNPAUSE = %q, want OK", got)
	}
}

// A request from a subscriber with a backlog of unread messages must not block the event loop. The reply arrives
// after the backlog.
//
//ci:race
func TestLoopAndDeafSubscriber(t *testing.T) {
	s := newSite(t, 1, withSetting("client-output-buffer-limit", "pubsub 64mb 8mb 60"))
	deaf := s.client(0, "0")
	deaf.Expect("[subscribe c #1]", "SUBSCRIBE", "c")
	rest := others(s)
	message := strings.Repeat("m", 1<<19)
	const sent = 16
	for range sent {
		if got := rest[0].Do("PUBLISH", "c", message); got != "#1" {
			t.Fatalf("PUBLISH = %q, want #1", got)
		}
	}
	io.WriteString(deaf, "PING\r\n")
	for _, c := range rest {
		c.Expect("PONG", "PING")
	}
	for range sent {
		if got, want := deaf.Receive(), "[message c "+message+"]"; got != want {
			t.Fatalf("subscriber received %.40s, want the published message", got)
		}
	}
	if got := deaf.Receive(); got != "[pong ]" {
		t.Errorf("PING = %q, want [pong ]", got)
	}
}

// Closed connections leak no file descriptors, whether an event loop or a dedicated goroutine served them.
//
//ci:race
func TestLoopDescriptors(t *testing.T) {
	s := newSite(t, 1)
	s.client(0, "0").Expect("PONG", "PING") // the event loops open their own descriptors on first use
	before := descriptors(t)
	for i := range 60 {
		c := s.client(0, "0")
		switch i % 3 {
		case 0:
			c.Expect("OK", "QUIT")
		case 1:
			c.Do("KEYS", "*")
		}
		c.Close()
	}
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if descriptors(t) <= before {
			return
		}
	}
	t.Errorf("%d open descriptors, want at most %d", descriptors(t), before)
}

func descriptors(t *testing.T) int {
	t.Helper()
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}

// Concurrent clients each get their own replies, even when DBSIZE moves some of them from an event loop to a
// dedicated goroutine.
//
//ci:race
func TestLoopManyClients(t *testing.T) {
	s := newSite(t, 1)
	done := make(chan error)
	const clients = 40
	for i := range clients {
		c := s.client(0, "0")
		go func() {
			for n := range 200 {
				key, value := fmt.Sprint("k", i), fmt.Sprint("v", n)
				c.Send("SET", key, value)
				c.Send("GET", key)
				if n == 100 && i%4 == 0 {
					c.Send("DBSIZE")
				}
				want := []string{"OK", value}
				for _, w := range want {
					if got, err := c.TryReceive(); got != w {
						done <- fmt.Errorf("client %d, round %d: %q, %v, want %q", i, n, got, err, w)
						return
					}
				}
				if n == 100 && i%4 == 0 {
					c.TryReceive()
				}
			}
			done <- nil
		}()
	}
	for range clients {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// An event loop must not miss a request that arrives just as it goes idle after a burst.
//
//ci:race
func TestLoopAfterBursts(t *testing.T) {
	s := newSite(t, 1)
	clients := make([]*respconn.Conn, 16)
	for i := range clients {
		clients[i] = s.client(0, "0")
	}
	for range 500 {
		for _, c := range clients {
			c.Send("PING")
		}
		for _, c := range clients {
			expectNext(c, "PONG")
		}
		clients[0].Expect("PONG", "PING")
	}
}

//ci:race
func TestClientReturnsToItsLoop(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	for round := range 3 {
		c.Do("BLPOP", "none", "0.001")
		watched(s, 0)
		for i := range 100 {
			c.Expect(fmt.Sprint("#", 100*round+i+1), "INCR", "n")
		}
		watched(s, 1)
	}
	c.Close()
	watched(s, 0)
}
