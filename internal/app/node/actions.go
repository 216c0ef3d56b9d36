// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// RecordAction adds an operator's action to the node's history, if the node records one. See
// history.Monitor.Action.
func (n *Node) RecordAction(kind, text, by string) {
	if monitor := n.recording.monitor.Load(); monitor != nil {
		monitor.Action(kind, text, by)
	}
}

// RecordFlush adds a flush to the node's history, if the node records one. See history.Monitor.Flush.
func (n *Node) RecordFlush(region string, stamp cache.Stamp, by string) {
	if monitor := n.recording.monitor.Load(); monitor != nil {
		monitor.Flush(region, stamp, by)
	}
}

// Takeover forces this host to become the primary, and records that an operator did so. See
// package lateral.
func (n *Node) Takeover(ctx context.Context, confirm bool) (risk string, err error) {
	risk, err = n.Hosts().Takeover(ctx, false)
	if err == nil && confirm {
		endAttempt := n.orderedEndpoint().gossip.BeginBranch()
		risk, err = n.Hosts().Takeover(ctx, true)
		endAttempt()
	}
	if err != nil {
		return "", err
	}
	// A peer that is too old looks like a missing host, although it is running.
	if refusal := n.orderedEndpoint().mesh.TooOldPeer(); refusal != "" {
		risk += ". A refused host is still running, and may be serving clients: " + refusal
	}
	if confirm {
		n.dropBacklog() // the operator has accepted that the files lack the backlog's writes
		n.RecordAction("takeover", "an operator made "+textfmt.Host(n.local.Host+"/"+n.local.Service)+" the primary with lateral takeover", "")
	}
	return risk, nil
}

// Recover lets an exact region resume service without a quorum. See package lateral.
func (n *Node) Recover(ctx context.Context, name string, confirm bool) (risk string, err error) {
	// A region that waits for the files of an earlier release needs a takeover only if it also lacks a
	// primary.
	importRisk, err := n.raftImport.Recover(ctx, name, confirm)
	if primary, _ := n.primary(); err != nil || (importRisk != "" && primary != "") {
		return importRisk, err
	}
	if m := n.regions.lookup(name); importRisk == "" && (m == nil || !m.Exact) {
		return "", fmt.Errorf("%w: %.100q with Mode=exact", cache.ErrNoRegion, name)
	}
	risk, err = n.Takeover(ctx, confirm)
	if errors.Is(err, cache.ErrHostsUnchanged) {
		err = fmt.Errorf("%w: %w", cache.ErrNotRecovered, err)
	}
	if importRisk != "" && err == nil {
		risk = importRisk + ". This host also takes over the databases: " + risk
	}
	return risk, err
}

// isFlushAction reports whether a flush that this host is applying belongs in its history. A light
// host also empties its cache for other reasons. A host that catches up applies old flushes, which
// the other hosts have recorded at the right time.
func (n *Node) isFlushAction(recorded cache.Stamp) bool {
	const maxAge = 5 * time.Second
	return !n.isLight() && n.Now()-recorded.UnixMilli() < maxAge.Milliseconds()
}
