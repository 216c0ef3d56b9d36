// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

func ExpectReplies(c *respconn.Conn, answers ...string) {
	c.T.Helper()
	for _, want := range answers {
		if got := c.Receive(); got != want {
			c.T.Fatalf("read %s, want %s", got, want)
		}
	}
}

func ExpectError(c *respconn.Conn, part string, args ...string) {
	c.T.Helper()
	if got := c.Do(args...); !strings.HasPrefix(got, "-") || !strings.Contains(got, part) {
		c.T.Errorf("%.40q: %.100q, want an error with %q", args[0], got, part)
	}
}

// Dialogue sends requests as one pipeline and checks the replies. Each line is "request -> reply". An error only
// has to match as a prefix. In a request, _ stands for a space inside an argument.
func Dialogue(c *respconn.Conn, lines ...string) {
	c.T.Helper()
	var all strings.Builder
	for _, line := range lines {
		request, _, _ := strings.Cut(line, " -> ")
		words := strings.Fields(request)
		fmt.Fprintf(&all, "*%d\r\n", len(words))
		for _, w := range words {
			fmt.Fprintf(&all, "$%d\r\n%s\r\n", len(w), strings.ReplaceAll(w, "_", " "))
		}
	}
	io.WriteString(c, all.String())
	for _, line := range lines {
		_, want, _ := strings.Cut(line, " -> ")
		if got := c.Receive(); got != want && !(want[0] == '-' && strings.HasPrefix(got, want)) {
			c.T.Errorf("%s: got %s", line, got)
		}
	}
}

// Timed returns the last reply to some requests, and the virtual time that they took.
func Timed(conn *respconn.Conn, requests ...string) (string, time.Duration) {
	began := time.Now()
	reply := conn.Try(requests...)
	return reply, time.Since(began)
}

// ExpectLast sends the requests as a pipeline, and checks that the last reply equals want.
func ExpectLast(conn *respconn.Conn, want string, requests ...string) {
	conn.T.Helper()
	if got := conn.Try(requests...); got != want {
		conn.T.Errorf("%.200q: got %.200s, want %s", requests, got, want)
	}
}

// Number parses an integer reply or a numeric string reply. It treats a nil reply as 0.
func Number(reply string) (n int, ok bool) {
	if reply == "nil" {
		return 0, true
	}
	n, err := strconv.Atoi(strings.TrimPrefix(reply, "#"))
	return n, err == nil
}

func SubscriberAt(c *cluster.Cluster, host int) *respconn.Conn {
	conn := c.Client(host)
	conn.Run("SUBSCRIBE c")
	return conn
}

func ExpectMessage(conn *respconn.Conn, text any) {
	conn.T.Helper()
	if got := conn.Receive(); got != fmt.Sprintf("[message c %v]", text) {
		conn.T.Fatalf("got %.100s, want the message %.100v", got, fmt.Sprint(text))
	}
}

// ExpectWakings reads a client's pending invalidations and checks their number.
func ExpectWakings(conn *respconn.Conn, want int, after string) {
	conn.T.Helper()
	time.Sleep(300 * time.Millisecond)
	conn.Send("ECHO", "end")
	got := 0
	for reply := conn.Receive(); reply != "end"; reply = conn.Receive() {
		got += strings.Count(reply, "invalidate")
	}
	if got != want {
		conn.T.Errorf("%d invalidations after %s, want %d", got, after, want)
	}
}
