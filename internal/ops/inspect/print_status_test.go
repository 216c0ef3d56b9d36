// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"strings"
	"testing"

	"lateral/internal/app/console"
	"lateral/internal/ops/health"
)

// The status shows IDs only for hosts that share a name, because lateral remove needs the ID to distinguish them.
func TestStatusShowsTheIDsOfHostsWithOneName(t *testing.T) {
	var out strings.Builder
	hosts := []health.Host{{Name: "web", ID: "a1"}, {Name: "web", ID: "b2"}, {Name: "db", ID: "c3"}}
	PrintStatus(&console.Screen{Writer: &out}, &health.Status{Hosts: hosts})
	for text, want := range map[string]bool{"web (ID a1)": true, "web (ID b2)": true, "c3": false} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("contains %q: want %v\n%s", text, want, &out)
		}
	}
}
