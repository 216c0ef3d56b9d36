// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

// A peer that is too old is still running, so doctor must not advise a takeover or the peer's removal.
func TestNoTakeoverIsAdvisedWithAnOldPeer(t *testing.T) {
	findings := []doctor.Finding{{Do: "lateral takeover"}, {Do: "lateral remove h1"}, {Details: []string{"h1 " + health.TooOld}}}
	adviseUpgrade(findings)
	for _, f := range findings[:2] {
		if !strings.HasPrefix(f.Do, "upgrade all hosts") {
			t.Errorf("remedy = %q, want the advice to upgrade", f.Do)
		}
	}
}
