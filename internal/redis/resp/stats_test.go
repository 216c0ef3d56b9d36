// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

// status polls the server's status until want accepts it, because sent bytes are counted only after the reply.
func status(s *site, want func(st *cache.RespStatus) bool) *cache.RespStatus {
	s.T.Helper()
	for range 1 << 20 {
		if st := s.nodes[0].Server.Status(); want(st) {
			return st
		}
	}
	st := s.nodes[0].Server.Status()
	s.T.Errorf("the status never met the expected condition: %+v", st)
	return st
}

// Status counts all requests, errors and connections, using a fixed set of command names.
func TestStatus(t *testing.T) {
	s := newSite(t, 1, withSetting("maxclients", "3"))
	a := s.client(0, "0")
	sent := len("SELECT 0") + len("*2\r\n$6\r\n\r\n$1\r\n\r\n") - 1
	for _, line := range []string{"SET k v", "set k v", "GET k", "GET none", "NOSUCH", "nosuch2 a", "GET", "INCR k", "HGET k f", "MULTI", "GET k", "NOSUCH", "EXEC", "SUBSCRIBE c d", "PSUBSCRIBE p*", "PING"} {
		a.Words(line)
		if line == "SUBSCRIBE c d" {
			a.Receive()
		}
	}
	b := s.client(0, "0")
	b.Words("HELLO 3")
	b.Words("CLIENT TRACKING ON")
	b.Words("GET k")
	b.Words("SET k " + strings.Repeat("x", 1000))
	b.Receive() // the invalidation of k
	s.client(0, "0")
	full := respconn.Dial(t, s.socks[0])
	if got := full.Receive(); !strings.Contains(got, "max number") {
		t.Errorf("fourth client got %q, want the maxclients error", got)
	}
	st := status(s, func(st *cache.RespStatus) bool { return st.Commands["set"] == 3 && st.Out > 100 })
	for name, want := range map[string]uint64{"set": 3, "get": 5, "unknown": 3, "incr": 1, "hget": 1, "multi": 1, "exec": 1, "subscribe": 1, "psubscribe": 1, "ping": 1,
		"select": 3, "hello": 1, "client": 1, "mget": 0} {
		if n, ok := st.Commands[name]; n != want || !ok {
			t.Errorf("%d calls of %s, want %d", n, name, want)
		}
	}
	if len(st.Commands) != len(resp.Rows())+1 {
		t.Errorf("Status has %d command names, want %d plus one for unknown commands", len(st.Commands), len(resp.Rows()))
	}
	for code, want := range map[string]uint64{"ERR": 5, "WRONGTYPE": 1, "EXECABORT": 1, "other": 0} {
		if n, ok := st.Errors[code]; n != want || !ok {
			t.Errorf("%d errors %s, want %d: %v", n, code, want, st.Errors)
		}
	}
	got := fmt.Sprint(st.Clients, st.MaxClients, st.Connections, st.Refused, st.Tracking, st.TrackedKeys, st.Channels, st.Patterns, st.Misses)
	if got != "3 3 3 1 1 0 2 1 1" {
		t.Errorf("clients, maxclients, accepted, refused, tracking, keys, channels, patterns, misses = %s, want 3 3 3 1 1 0 2 1 1", got)
	}
	if st.In < 1000+uint64(sent) || st.In > 2500 || st.Out < 500 || st.Out > 2500 {
		t.Errorf("%d bytes in, %d out; want about 1000 to 2500, and 500 to 2500", st.In, st.Out)
	}
	// CONFIG RESETSTAT resets INFO, but not the Status counters that monitoring reads.
	b.Words("CONFIG RESETSTAT")
	if n := statOf(b, "total_commands_processed"); n != "1" { // CONFIG RESETSTAT itself, which is counted after its answer
		t.Errorf("total_commands_processed after CONFIG RESETSTAT = %s, want 1", n)
	}
	if st := s.nodes[0].Server.Status(); st.Commands["set"] != 3 {
		t.Errorf("SET calls in Status after CONFIG RESETSTAT = %d, want 3", st.Commands["set"])
	}
	if info := b.Words("INFO commandstats"); !strings.Contains(info, "cmdstat_info:calls=") || strings.Contains(info, "cmdstat_set") {
		t.Errorf("INFO commandstats = %s, want cmdstat_info and no cmdstat_set", info)
	}
	if info := b.Words("INFO"); strings.Contains(info, "cmdstat") || !strings.Contains(info, "total_error_replies:0") {
		t.Errorf("INFO = %s, want total_error_replies:0 and no cmdstat lines", info)
	}
}

// Errors such as NOAUTH and NOSCRIPT are counted under their own codes, not under "other".
func TestErrorCodes(t *testing.T) {
	s := newSite(t, 1, locked(t))
	a := respconn.Dial(t, s.socks[0])
	for _, line := range []string{"GET k", "AUTH no", "HELLO 4", "AUTH secret", "EVALSHA x 0", "CLIENT PAUSE x"} {
		if got := a.Words(line); !strings.HasPrefix(got, "-") && line != "AUTH secret" {
			t.Errorf("%s = %s, want an error", line, got)
		}
	}
	if st := s.nodes[0].Server.Status(); st.Errors["other"] != 0 || st.Errors["NOAUTH"] == 0 || st.Errors["WRONGPASS"] == 0 || st.Errors["NOSCRIPT"] == 0 {
		t.Errorf("error counts = %v, want NOAUTH, WRONGPASS and NOSCRIPT, and 0 for other", st.Errors)
	}
}
