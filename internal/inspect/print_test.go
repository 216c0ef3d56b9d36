// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"bytes"
	"strings"
	"testing"

	"lateral/cache"
	"lateral/internal/console"
)

// TestPrint: waiting for a connected peer is not reported, and the command
// that helps with missing links is named.
func TestPrint(t *testing.T) {
	var b bytes.Buffer
	s := &console.Screen{Writer: &b}
	r := &Report{Replicated: []Replicated{{Name: "a", Stable: cache.StableStatus{Holder: "x", Linked: true}}, {Name: "b", Stable: cache.StableStatus{Holder: "y"}}, {Name: "c"}}}
	r.Nodes, r.Expected, r.Present = 2, 1, 0
	Print(s, r)
	for _, line := range []string{"c: no other member is known\n", "b: waiting for the first progress report of y", "to find the cause, run lateral doctor", "mesh incomplete: 0 of 1 links, 2 nodes\n"} {
		if !strings.Contains(b.String(), line) {
			t.Errorf("no %q in\n%s", line, &b)
		}
	}
	if strings.Contains(b.String(), "remote") || strings.Contains(b.String(), "report of x") {
		t.Errorf("a table of nothing, or what is usual for each:\n%s", &b)
	}
	r.Nodes, r.Expected, r.Complete = 1, 0, true
	if h := r.hint(); !strings.Contains(h, "If there should be others") || !strings.HasSuffix(r.Summary(), ", 1 node") {
		t.Errorf("%q, %q", h, r.Summary())
	}
}
