// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strings"
)

// TooOld follows a peer's name in the message with which the mesh refuses that peer for its release.
// The message reaches the status as the reason why a link is missing.
const TooOld = "runs a release that is too old: " + upgradeRemedy

const upgradeRemedy = "upgrade all hosts to 5c49f551 first, or stop all hosts and upgrade them together"

// waitingForHostsCodes are the conditions whose usual remedy is to start the missing hosts or to
// take over.
var waitingForHostsCodes = []string{"host-unadmitted", "host-outdated", "host-lacks-writes", "no-majority"}

// adviseUpgrade replaces the remedies in s if a peer was refused for being too old. That peer is still
// running, so lateral takeover would cause a split brain.
func (s *Status) adviseUpgrade() {
	isRefusal := func(p Problem) bool {
		return slices.ContainsFunc(p.Details, func(reason string) bool { return strings.Contains(reason, TooOld) })
	}
	if !slices.ContainsFunc(s.Problems, isRefusal) {
		return
	}
	for i, p := range s.Problems {
		if isRefusal(p) || slices.Contains(waitingForHostsCodes, p.Code) {
			s.Problems[i].Remedy = upgradeRemedy
		}
	}
}
