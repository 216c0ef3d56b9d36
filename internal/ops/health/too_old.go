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

// RefusesOldPeer reports whether one of a problem's details is the refusal of a peer that is too old.
func RefusesOldPeer(details []string) bool {
	return slices.ContainsFunc(details, func(reason string) bool { return strings.Contains(reason, TooOld) })
}

// RemedyWithOldPeer returns the remedy to show while a peer is refused for being too old. That peer is still
// running, so a takeover or its removal would leave two clusters.
func RemedyWithOldPeer(usual string) string {
	if strings.Contains(usual, "lateral takeover") || strings.Contains(usual, "lateral remove") {
		return upgradeRemedy
	}
	return usual
}

// adviseUpgrade replaces the remedies in s if a peer was refused for being too old.
func (s *Status) adviseUpgrade() {
	if !slices.ContainsFunc(s.Problems, func(p Problem) bool { return RefusesOldPeer(p.Details) }) {
		return
	}
	for i, p := range s.Problems {
		s.Problems[i].Remedy = RemedyWithOldPeer(p.Remedy)
		if RefusesOldPeer(p.Details) {
			s.Problems[i].Remedy = upgradeRemedy
		}
	}
}
