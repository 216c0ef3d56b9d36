// SPDX-License-Identifier: Apache-2.0

package view

import (
	"strings"
	"testing"
)

func TestPrimaryWithoutAStandbyIsTheSoleCopy(t *testing.T) {
	for _, c := range []struct {
		kinds, steps string
		want         bool
	}{
		{"d", "1s", false},
		{"dd", "1s", false},
		{"dd", "stop 1; 2s", true},
		{"dd", "stop 1; 2s; start 1; 2s", false},
		{"dd", "kill 0; 1s", true},
		{"dd", "remove 0 1; 2s", false},
		{"dw", "1s", true},
		{"ddw", "crash 1; 4s", true},
		{"ddd", "crash 1; 4s", false},
		{"de", "1s", false},
		{"dde", "stop 1; 2s", true}, // the ephemeral replica has no vote
		{"d", "light 0; 1s", true},
	} {
		w := newWorld(c.kinds)
		for step := range strings.SplitSeq(c.steps, "; ") {
			w.play(step)
		}
		if w.failure != "" || w.primary() < 0 {
			t.Fatalf("%s: %s: no primary: %s", c.kinds, c.steps, w.failure)
		}
		if got := w.hosts[w.primary()].out.SoleCopy; got != c.want {
			t.Errorf("%s: %s: SoleCopy is %v, want %v", c.kinds, c.steps, got, c.want)
		}
	}
}
