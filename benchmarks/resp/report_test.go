// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestRatiosCompareLikeWithLike(t *testing.T) {
	r := &results{tests: []string{"set"}, depths: []int{1, 16}, samples: map[trial]samples{}}
	add := func(product string, of role, setup string, cpu float64, rates ...float64) {
		s := spec{product: product, role: of, setup: setup}
		r.specs = append(r.specs, s)
		for i, rate := range rates {
			for _, noise := range []float64{9e3, 1e3, 1} {
				r.add(trial{s, "set", r.depths[i]}, sample{rate: rate * noise, cpu: cpu})
			}
		}
	}
	add("Redis", rival, alone, 2, 100, 500)
	add("Redis", rival, pair, 8, 50, 200)
	add("Valkey", rival, alone, 4, 80, 1000)
	add("Lateral", subject, local, 1, 120, 900)
	add("Baseline", previous, local, 5, 60) // failed at depth 16
	add("Baseline", previous, alone, 5, 70, 70)
	add("Lateral", subject, pair, 6, 100, 300)
	for _, want := range []string{
		"| SET | Lateral, local | 120 / 900 | 1.00 / 1.00 | 1.20 / 0.90 | 0.50 / 0.25 | 2.00 / – | 0.20 / – |",
		"| SET | Lateral, two nodes | 100 / 300 | 6.00 / 6.00 | 2.00 / 1.50 | 0.75 / 0.75 | – / – | – / – |",
	} {
		if got := r.ratios(); !strings.Contains(got, want) {
			t.Errorf("no row %s in\n%s", want, got)
		}
	}
}

func TestParseSample(t *testing.T) {
	const header = `"test","rps","avg","min","p50","p95","p99","max"` + "\n"
	if m, err := parseSample(header + `"SET","1500.5","1","2","3","4","5.5","6"` + "\n"); err != nil || m != (sample{rate: 1500.5, p99: 5.5}) {
		t.Errorf("got %+v, %v", m, err)
	}
	for _, out := range []string{"", header, `"SET","1500.5"`} {
		if _, err := parseSample(out); err == nil {
			t.Errorf("%q was accepted", out)
		}
	}
}
