// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"

	"lateral/internal/base/textfmt"
)

// What a node without a view tells its order about the founding of the first.

// foundsViews is order.Host.MayFound.
func (e *endpoint) foundsViews() bool {
	return len(e.mesh.Supervisor().OrderedRegions()) > 0 && e.mayFound()
}

// awaitedByFounder is order.Host.Awaits. Files without a view do not say which host has written last, so all
// that they record have to be compared.
func (e *endpoint) awaitedByFounder() string {
	if refusal := e.mesh.Roster().Refusal(); refusal != "" {
		return refusal
	}
	// No host can reach a standalone node, such as the one that reads a directory for lateral restore.
	if e.c.Standalone || e.orderedFiles() == nil || !e.n.persistence.found {
		return ""
	}
	var absent []string
	for _, member := range e.repairer.Members() {
		if member.Until != 0 {
			absent = append(absent, textfmt.Host(member.Name))
		}
	}
	if len(absent) == 0 {
		return ""
	}
	return "waiting for " + strings.Join(absent, ", ") + ", which may have newer data on disk; lateral takeover goes on with the data here"
}

// hasMergedFiles is order.Host.Merged. A build with views keeps the files of a member without a view only for
// regions of another mode.
func (e *endpoint) hasMergedFiles() bool {
	was := e.startMembership()
	return was.Met && was.Views
}
