// SPDX-License-Identifier: Apache-2.0

package stats

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// Each event loop has its own counters, and every figure must include all of them.
func TestFiguresIncludeAllLoops(t *testing.T) {
	table := command.NewTable(nil)
	get, server := table.Lookup([]byte("GET")), New(table, 2)
	client := Client{Server: server}
	for loop := range 3 {
		client.UseLoop(loop)
		client.CountRequest(get)
		client.Record(&command.Sample{Command: get, Count: 1, Took: 2 * time.Microsecond}, nil, "")
		client.CountOutput(5)
		client.Flush(&keyspace.Session{Hits: 1, Misses: 2}, int64(10*(loop+1)))
	}
	if got := server.stripes[1].out.Load(); got != 5 {
		t.Errorf("output bytes of loop 1 = %d, want 5", got)
	}
	st := server.Totals()
	server.AddDetails(st)
	if got, want := [...]uint64{st.Commands["get"], st.Hits, st.Misses, st.In, st.Out}, [...]uint64{3, 3, 6, 30, 15}; got != want {
		t.Errorf("requests, hits, misses, bytes in and out = %v, want %v", got, want)
	}
	if got := server.statsOf(get).histogram().total; got != 3 {
		t.Errorf("runs in the histogram = %d, want 3", got)
	}
	describe := func() (text string) {
		server.DescribeCommands(func(_ string, value any) { text += value.(string) })
		return text
	}
	if got := describe(); !strings.HasPrefix(got, "calls=3,usec=6,") {
		t.Errorf("commandstats = %q, want 3 calls in 6 µs", got)
	}
	server.Reset()
	if got := describe(); got != "" {
		t.Errorf("commandstats after a reset = %q, want nothing", got)
	}
}
