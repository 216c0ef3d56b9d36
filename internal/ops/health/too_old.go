// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"strings"
)

// TooOld follows a peer's name in the message with which the mesh refuses that peer for its release.
// The message reaches the status as the reason why a link is missing.
const TooOld = "runs a release that is too old: " + upgradeRemedy

const upgradeRemedy = "upgrade all hosts through each release up to e2c1e59c first, or stop all hosts and upgrade them together"

// OldExact replaces TooOld for a peer that keeps exact regions in the format of an earlier release.
const OldExact = "runs exact regions of an earlier release: " + exactUpgradeRemedy

const exactUpgradeRemedy = "stop all hosts and upgrade them together"

// oldPeerRemedy returns the remedy for a problem whose details include the refusal of a peer for its
// release, and "" for any other problem.
func oldPeerRemedy(details []string) string {
	switch all := strings.Join(details, "\n"); {
	case strings.Contains(all, OldExact):
		return exactUpgradeRemedy
	case strings.Contains(all, TooOld):
		return upgradeRemedy
	}
	return ""
}

// remedyWithOldPeer returns the remedy to show while a peer is refused for its release. That peer is still
// running, so a takeover or its removal would leave two clusters. upgrade is the result of oldPeerRemedy.
func remedyWithOldPeer(usual, upgrade string) string {
	if upgrade != "" && (strings.Contains(usual, "lateral takeover") || strings.Contains(usual, "lateral remove")) {
		return upgrade
	}
	return usual
}

// adviseUpgrade replaces the remedies in s if a peer was refused for its release.
func (s *Status) adviseUpgrade() {
	var upgrade string
	for _, p := range s.Problems {
		upgrade = cmp.Or(upgrade, oldPeerRemedy(p.Details))
	}
	for i, p := range s.Problems {
		s.Problems[i].Remedy = cmp.Or(oldPeerRemedy(p.Details), remedyWithOldPeer(p.Remedy, upgrade))
	}
}
