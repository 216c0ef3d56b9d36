// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"os"
	"slices"
	"testing"
	"time"
)

// polled returns the fraction of a simulated second spent polling, if data arrives after each gap
// and each check of the sockets takes step.
func polled(gap, step time.Duration) float64 {
	var now, arrival, spent time.Duration
	p := poller{now: func() time.Duration { return now }, readable: func([]int) bool { now += step; return now >= arrival }}
	for now < time.Second {
		began := now
		arrival = now + gap
		p.poll(3, now, 200*time.Microsecond)
		spent, now = spent+now-began, max(now, arrival)
	}
	return spent.Seconds()
}

func TestPollingStaysWithinBudget(t *testing.T) {
	for name, c := range map[string]struct {
		gap, step   time.Duration
		least, most float64
	}{
		"quick answers":  {100 * time.Microsecond, time.Microsecond, 0.99, 1.01},
		"distant peers":  {300 * time.Microsecond, time.Microsecond, 0, 0.006},
		"sparse traffic": {10 * time.Millisecond, time.Microsecond, 0, 0.006},
		"a busy host":    {100 * time.Microsecond, 3 * time.Millisecond, 0, 0.009},
	} {
		if share := polled(c.gap, c.step); share < c.least || share > c.most {
			t.Errorf("%s: polling takes %.2f %% of the time, want %.2f to %.2f", name, 100*share, 100*c.least, 100*c.most)
		}
	}
}

func TestRecentSocketsArePolled(t *testing.T) {
	var p poller
	for fd := range 20 {
		p.remember(fd, 0)
	}
	p.remember(15, fdRetention/2)
	if want := []int{13, 14, 16, 17, 18, 19, 15}; len(p.fds) > maxSockets || !slices.Equal(p.fds[len(p.fds)-len(want):], want) {
		t.Errorf("polled sockets = %v, want at most %d, ending with %v", p.fds, maxSockets, want)
	}
	p.remember(2, fdRetention)
	if !slices.Equal(p.fds, []int{15, 2}) {
		t.Errorf("polled sockets after fdRetention = %v, want [15 2]", p.fds)
	}
}

func TestReadable(t *testing.T) {
	if !supported {
		t.Skip("needs Linux")
	}
	var fds []int
	var last *os.File
	for range 2 {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		defer w.Close()
		fds, last = append(fds, int(r.Fd())), w
	}
	always := func() bool {
		for range 10 { // a signal may interrupt a single poll
			if !anyReadable(fds) {
				return false
			}
		}
		return true
	}
	if always() {
		t.Error("empty pipes are readable")
	}
	last.WriteString("x")
	if !always() {
		t.Error("the byte is not noticed, or is consumed")
	}
}
