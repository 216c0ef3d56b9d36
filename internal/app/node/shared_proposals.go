// SPDX-License-Identifier: Apache-2.0

package node

import (
	"path/filepath"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/db/shared"
	"lateral/internal/storage/vfs"
)

// What becomes of the settings that a host has had before it joined. Package shared describes the rule.

// bringSettings gives a new data directory the settings of the directory that was set aside, as proposals.
func (n *Node) bringSettings(aside string) error {
	entries, err := ReadShared(n.fs, aside)
	if err != nil {
		n.log.Warn("the settings and users that this host has had cannot be read, so only the cluster's count", "dir", aside, "error", err)
	}
	file := shared.ProposalFile(entries)
	if file == nil {
		return nil
	}
	return vfs.ReplaceFile(n.fs, filepath.Join(n.dataDir(), SharedFile), file)
}

func (n *Node) awaitsCluster() bool {
	e := n.orderedEndpoint()
	return e != nil && len(e.c.InvitedBy) > 0 && !e.order.HasViews()
}

func (n *Node) awaitsFounding() bool {
	if !n.awaitsCluster() {
		return false
	}
	obstacle, _ := n.orderedEndpoint().whyUnadmitted()
	return obstacle == cache.ObstacleFounding
}

// settleProposals adopts or withdraws the proposals once the host has a view. Until then it returns a channel that
// says when to try again.
func (n *Node) settleProposals() (again <-chan struct{}) {
	e := n.orderedEndpoint()
	if brought, _ := n.shared.Brought(); len(brought) == 0 || e == nil {
		return nil
	}
	again = e.order.Changed()
	v := e.order.View()
	if v == nil {
		return again
	}
	first := v.Epochs[0]
	isFounder := first.First == 1 && (first.Process == n.clock.Node || e.gossip.WaitedWith(first.Process))
	if isFounder {
		n.shared.AdoptProposals()
	} else {
		n.shared.WithdrawProposals()
	}
	n.founding.settled.Store(true)
	return nil
}

// logReplaced warns of the proposals that have lost their effect, unless they are the ones reported, and returns them.
func (n *Node) logReplaced(reported []string) []string {
	_, replaced := n.shared.Brought()
	if len(replaced) > 0 && !slices.Equal(replaced, reported) {
		n.log.Warn("the cluster's settings take the place of some that this host has had before it joined", "settings", strings.Join(replaced, ", "))
	}
	return replaced
}

func (n *Node) broughtSettings() *cache.BroughtSettings {
	settled := n.founding.settled.Load()
	all, replaced := n.shared.Brought()
	if len(all) == 0 {
		return nil
	}
	return &cache.BroughtSettings{Names: all, Pending: !settled, Replaced: replaced, OwnPassword: n.shared.IsProposed(shared.Password)}
}
