// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

const installCLI = "apt-get install redis-tools"

// cli runs redis-cli on a host and returns its output.
func (s *site) cli(h *lab.Host, args ...string) string {
	s.t.Helper()
	return strings.TrimSuffix(s.output(h.Command("redis-cli", args...)), "\n")
}

// until repeats a redis-cli command on a host until it prints want.
func (s *site) until(h *lab.Host, want string, args ...string) {
	s.t.Helper()
	eventually(s.t, func() error {
		if got := s.cli(h, args...); got != want {
			return fmt.Errorf("%s: redis-cli %q says %q, want %q", h.Name, args, got, want)
		}
		return nil
	})
}

func (s *site) want(h *lab.Host, want string, args ...string) {
	s.t.Helper()
	if got := s.cli(h, args...); got != want {
		s.t.Errorf("%s: redis-cli %q says %q, want %q", h.Name, args, got, want)
	}
}

// Each redis-cli operation on one host must take effect on the other host.
func TestRedisCLI(t *testing.T) {
	t.Parallel()
	tool(t, "redis-cli", installCLI)
	s := newSite(t)
	for _, proto := range []string{"-2", "-3"} {
		s.want(s.a, "OK", proto, "set", "k", "v", "ex", "1000") // returns only after the other host has the write
		s.want(s.b, "v", proto, "get", "k")
		s.want(s.b, "1", proto, "del", "k")
		s.want(s.a, "", proto, "get", "k")
		s.want(s.b, "2", proto, "hset", "h", "f", "1", "g", "2")
		s.want(s.a, "1\n2", proto, "hvals", "h")
		s.want(s.a, "1", proto, "hdel", "h", "f")
		s.want(s.b, "g", proto, "hkeys", "h")
		s.want(s.a, "1", proto, "incr", "n")
		s.want(s.b, "2", proto, "incr", "n")
		s.want(s.a, "OK", proto, "flushdb")
		s.want(s.b, "0", proto, "dbsize")
	}
	// Overwrites and deletions in database 1 also reach the other host.
	s.want(s.a, "OK", "-n", "1", "set", "7", "old")
	s.until(s.b, "old", "-n", "1", "get", "7")
	s.want(s.b, "OK", "-n", "1", "set", "7", "new")
	s.until(s.a, "new", "-n", "1", "get", "7")
	s.want(s.b, "1", "-n", "1", "del", "7")
	s.until(s.a, "", "-n", "1", "get", "7")

	pipe := s.a.Command("redis-cli", "--pipe")
	var lines strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&lines, "SET pipe:%d %d\r\n", i, i)
	}
	pipe.Stdin = strings.NewReader(lines.String())
	if out := s.output(pipe); !strings.Contains(out, "errors: 0, replies: 1000") {
		t.Errorf("--pipe: %s", out)
	}
	if n := len(strings.Fields(s.cli(s.b, "--scan", "--pattern", "pipe:*"))); n != 1000 {
		t.Errorf("--scan on the other host finds %d keys of 1000", n)
	}
	if out := s.cli(s.b, "--bigkeys"); !strings.Contains(out, "Sampled 1000 keys") {
		t.Errorf("--bigkeys: %s", out)
	}
}

// redis-benchmark's default tests run to completion, and both hosts end up with the same number of keys.
func TestRedisBenchmark(t *testing.T) {
	t.Parallel()
	tool(t, "redis-benchmark", installCLI)
	s := newSite(t)
	out := s.output(exec.Command("redis-benchmark", "-s", socket(s.a), "-n", "500", "-c", "10", "-P", "4", "-r", "100", "--csv"))
	for name := range strings.FieldsSeq("PING_INLINE PING_MBULK SET GET INCR LPUSH RPUSH LPOP RPOP SADD HSET SPOP ZADD ZPOPMIN LRANGE_600 MSET") {
		if !strings.Contains(out, "\n\""+name) {
			t.Errorf("%s did not run:\n%s", name, out)
		}
	}
	// A benchmark with random keys and fields has changed the other host too.
	s.until(s.b, s.cli(s.a, "dbsize"), "dbsize")
}
