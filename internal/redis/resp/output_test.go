// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

// pipelined sends n requests before it reads the first answer, as redis-py,
// go-redis and phpredis do with a pipeline.
func pipelined(c *respconn.Conn, n int, request func(i int) string, want string) {
	c.T.Helper()
	var b strings.Builder
	for i := range n {
		b.WriteString(request(i))
	}
	if _, err := io.WriteString(c, b.String()); err != nil {
		c.T.Fatalf("writing the pipeline: %v", err)
	}
	for i := range n {
		if got := c.Receive(); got != want {
			c.T.Fatalf("answer %d of %d is %.60q, want %.60q", i, n, got, want)
		}
	}
}

// The server buffers replies far beyond the socket buffer until the client reads them, both in event loops and
// with a goroutine per client. The replies also arrive after a half-close.
func TestPipelineBeforeAnswers(t *testing.T) {
	const n = 12_000
	value := strings.Repeat("v", 1000)
	for _, region := range []string{"Loc", "Ses"} {
		s := newSite(t, 1, func(c *resp.Config) { c.Map = keyspace.Map{{Region: region}} })
		for network, addr := range map[string]string{"unix": s.socks[0], "tcp": s.ports[0]} {
			t.Run(region+"/"+network, func(t *testing.T) {
				c := respconn.Dial(t, addr)
				c.Do("SET", "k", value) // region Ses replies NOREPLICAS, but stores the key
				if region == "Loc" {
					pipelined(c, 5*n, func(i int) string { return fmt.Sprintf("SET n %d\r\n", i) }, "OK")
				}
				pipelined(c, n, cluster.Same("GET k\r\n"), value)

				io.WriteString(c, strings.Repeat("GET k\r\n", n)+"QUIT\r\n")
				all, err := io.ReadAll(c.In)
				if want := n*len("$1000\r\n"+value+"\r\n") + len("+OK\r\n"); err != nil || len(all) != want {
					t.Errorf("before QUIT: %d bytes, %v, want %d", len(all), err, want)
				}

				c = respconn.Dial(t, addr)
				io.WriteString(c, strings.Repeat("GET k\r\n", n))
				c.Conn.(interface{ CloseWrite() error }).CloseWrite()
				all, err = io.ReadAll(c.In)
				if want := n * len("$1000\r\n"+value+"\r\n"); err != nil || len(all) != want {
					t.Errorf("after its side was closed: %d bytes, %v, want %d", len(all), err, want)
				}
			})
		}
	}
}

// A client that reaches the output limit without reading is disconnected and logged. A client that keeps reading
// gets all its replies.
func TestOutputLimit(t *testing.T) {
	const limit = 1 << 20
	var log logged
	edit := func(c *resp.Config) { c.OutputLimit, c.Logger = limit, slog.New(slog.NewTextHandler(&log, nil)) }
	inTime(t, edit, func(t *testing.T, h *hall) {
		deaf, reads, other := h.connect(), h.connect(), h.connect()
		value := strings.Repeat("v", 1000)
		other.Expect("OK", "SET", "k", value)
		request := strings.Repeat("GET k\r\n", 1000)
		send := func(c *respconn.Conn) (n int) {
			for range 10 {
				if _, err := io.WriteString(c, request); err != nil {
					return n
				}
				n++
			}
			return n
		}
		sent := make(chan int)
		go func() { sent <- send(reads) }()
		for range 10_000 {
			if got := reads.Receive(); got != value {
				t.Fatalf("GET = %.40q, want the stored value", got)
			}
		}
		if n := <-sent; n != 10 {
			t.Errorf("the reading client sent %d pipelines, want 10", n)
		}

		began := time.Now()
		if n := send(deaf); n < 1 || n > 3 {
			t.Errorf("the client that does not read sent %d pipelines, want 1 to 3", n)
		}
		if took := time.Since(began); took < 5*time.Second || took > 8*time.Second {
			t.Errorf("the client was disconnected after %v, want 5s to 8s", took)
		}
		other.Expect("1", "ECHO", statOf(other, "client_output_buffer_limit_disconnections"))
		if got := log.count("output limit reached"); got != 1 {
			t.Errorf("the output limit was logged %d times, want 1: %s", got, log.text())
		}
		synctest.Wait()
	})
}

// logged is a buffer for log output that is safe for concurrent use.
type logged struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logged) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (l *logged) count(s string) int { return strings.Count(l.text(), s) }

// hello imitates a browser's TLS ClientHello, in which a malicious server has planted commands as the session
// ticket.
const hello = "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03random\x00\x23\x00\x20\nSET page 1\nQUIT\n"

// HTTP, TLS and other traffic that a web page can make a browser send must not run commands. The server closes
// such connections, and logs one warning.
func TestOtherProtocols(t *testing.T) {
	var log logged
	s := newSite(t, 1, func(c *resp.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	const body = "Host: 127.0.0.1:6379\r\nContent-Type: text/plain\r\n\r\nSET page 1\r\n*3\r\n$3\r\nSET\r\n$4\r\npage\r\n$1\r\n1\r\nFLUSHALL\r\nQUIT\r\n"
	first := respconn.Dial(t, s.socks[0])
	first.Expect("OK", "SET", "kept", "v")
	for _, text := range []string{
		"POST / HTTP/1.1\r\n" + body, "post / http/1.1\r\n" + body, "GET / HTTP/1.1\r\n" + body, "HEAD /x HTTP/1.1\r\n" + body, "OPTIONS * HTTP/1.1\r\n" + body,
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + body, "PUT /k HTTP/1.0\r\n" + body, "GET k\r\n" + body, "*1\r\n$4\r\nPOST\r\n" + body, "*2\r\n$5\r\nHost:\r\n$1\r\nx\r\n" + body,
		hello, "\x00\x03\x00\x08\x21\x12\xa4\x42\nSET page 1\n", "MULTI\r\nPOST / HTTP/1.1\r\n" + body,
	} {
		for _, addr := range []string{s.socks[0], s.ports[0]} {
			c := respconn.Dial(t, addr)
			io.WriteString(c, text)
			all, err := io.ReadAll(c.In)
			if _, reset := err.(*net.OpError); err != nil && !reset || strings.Contains(string(all), "unknown command") {
				t.Errorf("reply to %.30q = %q, %v; want a closed connection", text, all, err)
			}
		}
	}
	first.Expect("nil", "GET", "page")
	first.Expect("v", "GET", "kept")
	first.Expect("26", "ECHO", statOf(first, "protocol_errors"))
	if got := log.count("HTTP or TLS"); got != 1 {
		t.Errorf("the warning was logged %d times, want 1", got)
	}
	// Similar bytes inside a well-formed RESP request get an error reply, and the connection stays open.
	for _, words := range [][]string{{"\ufeffSET", "k", "v"}, {"\x00"}, {"GET", "k", "HTTP/1.1"}} {
		if got := first.Do(words...); !strings.HasPrefix(got, "-ERR") {
			t.Errorf("%q = %q, want an error reply", words, got)
		}
	}
	// A mistyped command gets an error reply, even if it resembles an HTTP method.
	if got := first.Words("POSTS k"); !strings.HasPrefix(got, "-ERR unknown command 'POSTS'") {
		t.Errorf("POSTS = %s, want an unknown command error", got)
	}
}
