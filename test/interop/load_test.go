// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

const padding = 100 // bytes of each value

// No put is lost in a burst from Java to Lateral, or from Lateral to Java.
func TestLoad(t *testing.T) {
	needJava(t)
	for _, g := range generations {
		t.Run("JCS "+g.name, func(t *testing.T) { load(t, g) })
	}
}

func load(t *testing.T, g generation) {
	n := lab.Count(10_000, 100_000)
	j, l := pair(t, g)
	began, cpu := time.Now(), ownCPU()
	j.ask("fill alpha in %d %d", n, padding)
	arrives(t, "what Java put is here", n, func() int { return l.Status().Regions[0].Elements })
	report(t, "JCS "+g.name+" → Lateral", n, time.Since(began), ownCPU()-cpu)
	pad := strings.Repeat("x", padding)
	for i := 0; i < n; i += 97 {
		if e, ok := held(t, l, fmt.Sprint("in", i)); !ok || e.Value.Bytes != pad+fmt.Sprint(i) {
			t.Fatalf("in%d = %q, found = %v; want the value that Java put", i, e.Value.Bytes, ok)
		}
	}
	before := size(t, j)
	began, cpu = time.Now(), ownCPU()
	for i := range n {
		put(t, l, fmt.Sprint("out", i), pad+fmt.Sprint(i))
	}
	arrives(t, "what Lateral put is there", n, func() int { return size(t, j) - before })
	report(t, "Lateral → JCS "+g.name, n, time.Since(began), ownCPU()-cpu)
	j.want(strconv.Itoa(n), "check alpha out %d %d", n, padding)
	if c := l.Status().Endpoints[0].Counters; c["jcs_gaps"]+c["jcs_untold"]+c["jcs_skipped"]+c["jcs_unapplied"] > 0 {
		t.Errorf("counters = %v, want no gaps or dropped messages", c)
	}
}

// arrives waits until have returns at least n. It times out only if the count stops growing.
func arrives(t *testing.T, what string, n int, have func() int) {
	t.Helper()
	for last, began := 0, time.Now(); last < n; {
		pace(began)
		eventually(t, fmt.Sprintf("%s: more than %d of %d", what, last, n), func() bool {
			now := have()
			more := now > last
			last = max(last, now)
			return more
		})
	}
}

func report(t *testing.T, what string, n int, took, cpu time.Duration) {
	t.Helper()
	t.Logf("%-22s %7d messages in %8v: %7.0f/s; the receiver or sender under test spent %v CPU on each",
		what, n, took.Round(time.Millisecond), float64(n)/took.Seconds(), (cpu / time.Duration(max(n, 1))).Round(100*time.Nanosecond))
}

func size(t *testing.T, j *jvm) int {
	t.Helper()
	n, err := strconv.Atoi(j.ask("size alpha"))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// ownCPU returns the CPU time used by the test process, which includes the Lateral node.
func ownCPU() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
