// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func sendLines(conn *respconn.Conn, lines ...string) {
	io.WriteString(conn, strings.Join(lines, "\r\n")+"\r\n")
}

// mutedLoad is a pipeline that increments the key n 300 times, mixed with transactions, reads and failing commands.
var mutedLoad = slices.Repeat([]string{"INCR n", "MULTI", "INCR n", "EXEC", "GET n", "LPUSH n wrong", "INCR n"}, 100)

func TestRepliesOffKeepsPipelining(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		for host := 2; host <= 3; host++ {
			conn, began := c.Client(host), time.Now()
			sendLines(conn, slices.Concat([]string{"SET n 0", "CLIENT REPLY OFF"}, mutedLoad,
				[]string{"CLIENT REPLY ON", "CLIENT REPLY SKIP", "INCR n", "INCR n"})...)
			for _, want := range []string{"OK", "OK", "#302"} {
				expectNext(conn, want)
			}
			if trips := time.Since(began) / clustertest.RoundTrip; trips > 20 {
				t.Errorf("h%d needed %d round trips, want at most 20", host, trips)
			}
			expectQuiet(conn)
		}
	})
}

// CLIENT REPLY OFF also suppresses the replies to forwarded commands, which reach the event loop asynchronously.
//
//ci:race
func TestRepliesOffInAnEventLoop(t *testing.T) {
	s := orderedSite(t)
	loader, reader := s.client(1, "0"), s.client(0, "0")
	sendLines(loader, append([]string{"CLIENT REPLY OFF"}, mutedLoad...)...)
	reader.Until("300", "GET", "n")
	sendLines(loader, "INCR x:n", "INCR x:n")
	reader.Until("2", "GET", "x:n")
	sendLines(loader, "INCR n", "RESET")
	expectNext(loader, "RESET")
	loader.Expect("301", "GET", "n")

	// All commands must run even if the client disconnects right after sending them.
	sendLines(loader, append([]string{"CLIENT REPLY OFF"}, mutedLoad...)...)
	loader.Close()
	reader.Until("601", "GET", "n")
}
