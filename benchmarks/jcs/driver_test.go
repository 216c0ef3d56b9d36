// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/base/cache"
)

// startTestDriver runs a benchmark driver, which operates one cache node, in this process. The returned function
// sends the driver a request and returns its reply.
func startTestDriver(t *testing.T, args ...string) func(question string) string {
	qr, qw := io.Pipe()
	ar, aw := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := serve(args, qr, aw)
		aw.Close()
		done <- err
	}()
	out := bufio.NewScanner(ar)
	t.Cleanup(func() {
		qw.Close()
		if err := <-done; err != nil {
			t.Errorf("driver %v failed: %v", args, err)
		}
	})
	next := func() string {
		if !out.Scan() {
			t.Fatalf("%v gave no answer", args)
		}
		return out.Text()
	}
	if got := next(); got != "ready" {
		t.Fatalf("first line of driver %v = %q, want ready", args, got)
	}
	return func(question string) string {
		fmt.Fprintln(qw, question)
		return next()
	}
}

// The drivers of two nodes on loopback answer requests as protocol.go specifies.
func TestDriverProtocol(t *testing.T) {
	ports, err := harness.FreePorts(2)
	if err != nil {
		t.Fatal(err)
	}
	dirs := []string{t.TempDir(), t.TempDir()}
	for i, dir := range dirs {
		if err := engineOf("lateral").setup(tiny, ports[i], ports[1-i]).writeTo(dir); err != nil {
			t.Fatal(err)
		}
	}
	b := startTestDriver(t, "lateral", "b", dirs[1])
	a := startTestDriver(t, "lateral", "a", dirs[0])
	for _, step := range []struct {
		ask      func(string) string
		question string
		want     string // regular expression
	}{
		{a, "seed 0 0 1", "ok"},
		{b, "reset two", "ok"},
		{b, "arrived 1 20 200000", "0 [0-9]{1,11}"}, // returns when nothing more arrives, long before 200 s
		{b, "reset one", "ok"},
		{a, "burst one 250 100 20", "[0-9]+"},
		{b, "arrived 250 20000 20000", "(2[5-9]|[3-9][0-9])[0-9] [0-9]+"}, // the initial sync may deliver some updates twice
		{b, "settle one 1 100 20000 20000 0 250", "100 100 [0-9]+"},
		{b, "settle two 1 100 1 1 0 250", "0 100 [0-9]+"},
		{b, "settle one 1 100 1 1 0 251", "99 100 [0-9]+"}, // as if the last put had been lost
		{a, "seed 6 40 1000", "ok"},
		{b, "ready 6 20000", "6"},
		{a, "paced 1000 5 40", "([0-9]+ ){10}"},
		{b, "poll 5 20000 0", "([0-9]+ ){10}"},
		{b, "poll 6 1 0", "([0-9]+ ){11}-1 "}, // the sixth was never put
		{a, "gets 2 100 20", "[0-9]+00 [0-9]+ 0"},
		{a, "has held", "ok"},
		{b, "await held", "ok"},
		{b, "one held", "[0-9]+ 1"},
		{b, "one nothing", "[0-9]+ 0"},
		{b, "digest", `\S+ 107`},
		{b, "filled", "107( [0-9]+){4}"},
		{a, "nonsense", "error .*nonsense.*"},
	} {
		if got := step.ask(step.question); !regexp.MustCompile("^" + step.want + "$").MatchString(got) {
			t.Errorf("%s: %q, want %s", step.question, got, step.want)
		}
	}
}

// A loadingMember refuses its first reads, and then has the first put of the run "bulk".
type loadingMember struct {
	member
	refusals int
}

func (m *loadingMember) get(string) (string, bool, error) {
	if m.refusals > 0 {
		m.refusals--
		return "", false, cache.ErrLoading
	}
	return "bulk:0 ", true, nil
}

// Filling a new node is measured even if it takes longer than one read may wait.
func TestSettleWaitsForALoadingNode(t *testing.T) {
	d := driver{m: &loadingMember{refusals: 3}}
	got, err := d.settle(strings.Fields("settle bulk 1 1 60000 60000 0 1"))
	if err != nil || !strings.HasPrefix(got, "1 1 ") {
		t.Errorf("settle = %q, %v; want 1 of 1 keys", got, err)
	}
}

// The benchmark's configurations for Lateral and JCS set TcpListenerHost, except for JCS 1.3, which lacks that
// attribute.
func TestListenerIsBound(t *testing.T) {
	for _, e := range append(enginesOf([]string{"lateral"}), generations...) {
		text := e.setup(full, 1, 2).String()
		if strings.Contains(text, "TcpListenerHost") == (e.short == "jcs13") {
			t.Errorf("%s: want TcpListenerHost in all versions except JCS 1.3, got:\n%s", e.name, text)
		}
	}
}
