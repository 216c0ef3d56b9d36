// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"
)

// A gaugeRun feeds latency samples to a paceGauge, with a simulated pause of 100 ms between samples.
type gaugeRun struct {
	paceGauge
	now time.Time
}

func (r *gaugeRun) sample(delay time.Duration) {
	r.now = r.now.Add(100*time.Millisecond + delay)
	r.add(r.now, delay)
}

// until adds samples with the given delay until the gauge's state equals slow, for at most an hour. It returns the
// elapsed time.
func (r *gaugeRun) until(slow bool, delay time.Duration) time.Duration {
	began := r.now
	for r.slow != slow && r.now.Sub(began) < time.Hour {
		r.sample(delay)
	}
	return r.now.Sub(began)
}

func TestPausesMakeNoHostSlow(t *testing.T) {
	r := gaugeRun{now: time.Now()}
	for i := range 1000 {
		r.sample(time.Duration(bit(i%20 == 0)) * 10 * time.Second)
		if r.slow {
			t.Fatalf("slow after %d samples", i)
		}
	}
}

func TestProbationGrowsAndIsForgotten(t *testing.T) {
	r := gaugeRun{now: time.Now()}
	relapse := func(want time.Duration) {
		t.Helper()
		if took := r.until(true, 40*time.Millisecond); took < 1500*time.Millisecond || took > 3*time.Second {
			t.Errorf("slow after %v, want 1.5s to 3s", took)
		}
		if took := r.until(false, 0); took < want || took > want+time.Second {
			t.Errorf("probation = %v, want %v", took, want)
		}
	}
	for _, seconds := range []time.Duration{2, 8, 32, 128, 300, 300} {
		relapse(seconds * time.Second)
	}
	r.until(true, 0)
	relapse(firstProbation)
}

func TestOutpaces(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		why         string
		fast, other pace
		want        bool
	}{
		{"a clear gain", pace{false, 2 * ms}, pace{true, 40 * ms}, true},
		{"both are near the limit", pace{false, 15 * ms}, pace{true, 25 * ms}, false},
		{"it is on probation itself", pace{true, 0}, pace{true, 40 * ms}, false},
		{"the other has recovered", pace{false, 0}, pace{true, 5 * ms}, false},
		{"the other has had one pause", pace{false, 0}, pace{false, 900 * ms}, false},
	} {
		if c.fast.outpaces(c.other) != c.want {
			t.Errorf("%s: want outpaces = %v", c.why, c.want)
		}
	}
}
