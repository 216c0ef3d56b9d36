// SPDX-License-Identifier: Apache-2.0

package history

import (
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// reportOfLiveStatus builds a health report from a peer's findings. It is needed for releases
// 513e499 and c582e3b, which send findings but no report.
func reportOfLiveStatus(peer string, p liveStatus) (r health.Report) {
	for _, f := range observedBy(peer, p.Findings) {
		if c := health.Lookup(f.Kind); c.Sampled && !c.Relative {
			f.addTo(&r)
		}
	}
	return r
}

// rewordLeft replaces the text "HOST left", which release 86bf055d and earlier record whenever a
// peer disappears. That text suggests lateral leave, although the peer has usually just stopped.
func rewordLeft(f *Finding) {
	if f.Kind == kindLeft && f.Saw == f.Subject+" left" {
		f.Saw = textfmt.Host(f.Subject) + " stopped or disconnected"
	}
}
