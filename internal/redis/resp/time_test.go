// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
	"lateral/lateraltest"
)

// A hall is a RESP server in virtual time. Writes to its clients block until they read:
// nothing is buffered.
type hall struct {
	t    *testing.T
	ln   pipes
	stop func() // starts the shutdown without waiting for it
}

// inTime runs a test against a single server in virtual time. edit adjusts the server's configuration.
func inTime(t *testing.T, edit func(c *resp.Config), test func(t *testing.T, h *hall)) {
	synctest.Test(t, func(t *testing.T) {
		inHall(t, lateraltest.New(t, 1).Node(0), edit, test)
	})
}

// inHall starts a RESP server for n on in-memory connections, runs test, and stops the server.
// Call it inside synctest.Test.
func inHall(t *testing.T, n *lateral.Node, edit func(c *resp.Config), test func(t *testing.T, h *hall)) {
	m, err := keyspace.ParseMap("0=R")
	if err != nil {
		t.Fatal(err)
	}
	c := resp.Config{Map: m, Open: databases.StoreOpener(node.OfNode(n))}
	edit(&c)
	f, err := resp.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	h, done := &hall{t, make(pipes), stop}, make(chan error, 1)
	go func() { done <- f.Run(ctx, h.ln) }()
	test(t, h)
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func (h *hall) connect() *respconn.Conn {
	c := h.open()
	h.t.Cleanup(func() { c.Close() })
	return c
}

// open returns a new connection, which the caller must close.
func (h *hall) open() *respconn.Conn {
	ours, theirs := net.Pipe()
	h.ln <- theirs
	return &respconn.Conn{Conn: ours, T: h.t, In: bufio.NewReader(ours)}
}

// wantEnd discards input until the server closes the connection, and checks that this takes between least and
// most.
func wantEnd(t *testing.T, name string, c *respconn.Conn, least, most time.Duration) {
	t.Helper()
	began := time.Now()
	c.SetReadDeadline(began.Add(2 * most))
	_, err := io.Copy(io.Discard, c.In)
	if took := time.Since(began); err != nil || took < least || took > most {
		t.Errorf("%s: the connection closed after %v with error %v, want between %v and %v", name, took, err, least, most)
	}
}

// statOf returns a field of INFO.
func statOf(c *respconn.Conn, name string) string {
	c.T.Helper()
	for line := range strings.SplitSeq(c.Do("INFO"), "\r\n") {
		if v, ok := strings.CutPrefix(line, name+":"); ok {
			return v
		}
	}
	c.T.Fatalf("INFO has no field %s", name)
	return ""
}

// A client is disconnected unless it authenticates within ten seconds of connecting or of RESET. An authenticated
// client may stay idle.
func TestUnauthenticatedClientsTimeOut(t *testing.T) {
	inTime(t, func(c *resp.Config) { locked(t)(c) }, func(t *testing.T, h *hall) {
		in, out, silent := h.connect(), h.connect(), h.connect()
		in.Expect("OK", "AUTH", "secret")
		out.Expect("OK", "AUTH", "secret")
		time.Sleep(5 * time.Second)
		wantEnd(t, "silent", silent, 4*time.Second, 6*time.Second)
		time.Sleep(time.Minute)
		in.Expect("nil", "GET", "k")
		out.Expect("RESET", "RESET")
		wantEnd(t, "reset", out, 9*time.Second, 12*time.Second)
		in.Expect("nil", "GET", "k")
	})
}

// The timeout setting disconnects idle clients, but not active clients or subscribers.
func TestIdleTimeout(t *testing.T) {
	inTime(t, withSetting("timeout", "60"), func(t *testing.T, h *hall) {
		idle, busy, listens, tells := h.connect(), h.connect(), h.connect(), h.connect()
		idle.Expect("PONG", "PING")
		listens.Expect("[subscribe news #1]", "SUBSCRIBE", "news")
		for range 59 {
			busy.Expect("PONG", "PING")
			tells.Expect("PONG", "PING")
			time.Sleep(time.Second)
		}
		wantEnd(t, "idle", idle, 0, 3*time.Second)
		for range 10 {
			busy.Expect("PONG", "PING")
			tells.Expect("#1", "PUBLISH", "news", "v")
			if got := listens.Receive(); got != "[message news v]" {
				t.Errorf("subscriber received %s, want [message news v]", got)
			}
			time.Sleep(59 * time.Second)
		}
		listens.Expect("[unsubscribe news #0]", "UNSUBSCRIBE")
		wantEnd(t, "listens no longer", listens, 59*time.Second, 63*time.Second)
	})
}

// CONFIG SET timeout applies to existing and new clients, and 0 disables the timeout.
func TestConfigTimeout(t *testing.T) {
	inTime(t, func(c *resp.Config) {}, func(t *testing.T, h *hall) {
		there, admin := h.connect(), h.connect()
		there.Expect("PONG", "PING")
		time.Sleep(10 * time.Minute)
		admin.Expect("[timeout 0]", "CONFIG", "GET", "timeout")
		there.Expect("PONG", "PING")
		admin.Expect("OK", "CONFIG", "SET", "timeout", "30")
		admin.Expect("[timeout 30]", "CONFIG", "GET", "timeout")
		wantEnd(t, "there", there, 29*time.Second, 33*time.Second)
		wantEnd(t, "the client that set it", admin, 0, 3*time.Second)
		comes := h.connect()
		wantEnd(t, "comes", comes, 29*time.Second, 33*time.Second)
		admin = h.connect()
		admin.Expect("OK", "CONFIG", "SET", "timeout", "0")
		time.Sleep(10 * time.Minute)
		admin.Expect("PONG", "PING")
	})
}

// A client that does not read its replies is disconnected after SendTimeout, even without an idle timeout. A
// client that reads stays connected.
func TestSendTimeout(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.SendTimeout = 20 * time.Second }, func(t *testing.T, h *hall) {
		deaf, slow, other := h.connect(), h.connect(), h.connect()
		other.Expect("OK", "SET", "k", strings.Repeat("v", 1<<20))
		deaf.Send("GET", "k")
		synctest.Wait() // the server is now blocked writing the reply
		began := time.Now()
		for range 18 {
			time.Sleep(time.Second)
			other.Expect("0", "ECHO", statOf(other, "client_output_buffer_limit_disconnections"))
		}
		slow.Send("GET", "k")
		if got := slow.Receive(); len(got) != 1<<20 {
			t.Errorf("GET returned %d bytes, want 1 MiB", len(got))
		}
		for statOf(other, "client_output_buffer_limit_disconnections") == "0" && time.Since(began) < time.Minute {
			time.Sleep(time.Second)
		}
		if took := time.Since(began); took < 20*time.Second || took > 23*time.Second {
			t.Errorf("the client that does not read was disconnected after %v, want 20s to 23s", took)
		}
		synctest.Wait() // the counter is incremented before the connection is closed
		if _, err := deaf.TryReceive(); err == nil {
			t.Error("the disconnected client still received its reply")
		}
		other.Expect("1", "ECHO", statOf(other, "client_output_buffer_limit_disconnections"))
	})
}

// A subscriber that does not read its messages is disconnected after SendTimeout, and does not block publishers
// meanwhile.
func TestSendTimeoutOfMessages(t *testing.T) {
	inTime(t, func(c *resp.Config) { c.SendTimeout = 20 * time.Second }, func(t *testing.T, h *hall) {
		deaf, other := h.connect(), h.connect()
		deaf.Expect("[subscribe news #1]", "SUBSCRIBE", "news")
		other.Expect("#1", "PUBLISH", "news", "v")
		synctest.Wait()
		time.Sleep(19 * time.Second)
		other.Expect("#1", "PUBLISH", "news", "v")
		time.Sleep(4 * time.Second)
		other.Expect("#0", "PUBLISH", "news", "v")
		other.Expect("1", "ECHO", statOf(other, "client_output_buffer_limit_disconnections"))
	})
}

// In a region that waits for a peer's acknowledgement, a plain SET takes one round trip. A SET that
// depends on the old value takes two, because it first reads the key from the peer.
func TestPlainSetDoesNotReadFromPeers(t *testing.T) {
	const way = 50 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2, ccf.Source{Name: "test.ccf", Data: []byte(file)})
		c.WaitComplete()
		c.Delay(0, 1, way)
		edit := func(c *resp.Config) { c.Map = keyspace.Map{{Database: 0, Region: "Ses"}} }
		inHall(t, c.Node(0), edit, func(t *testing.T, h *hall) {
			conn := h.connect()
			for line, ways := range map[string]time.Duration{"SET a v": 2, "SET b v EX 100": 2, "SETEX c 100 v": 2, "SET d v NX": 4, "SET e v KEEPTTL": 4, "GET f": 2} {
				began := time.Now()
				conn.Words(line)
				if took := time.Since(began); took < ways*way || took >= (ways+1)*way {
					t.Errorf("%s took %v, want about %v", line, took, ways*way)
				}
			}
		})
	})
}
