// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/endpoints"
)

// A host of a running cluster can serve clients before it has any data, by relaying their commands
// to the primary. A service therefore connects to its peers first, and reads its data files
// afterwards. For a Go program, Open returns only after the files have been read.

type linkFirstKey struct{}

// WithLinkFirst returns a context that allows Open to return before the data files have been read.
// The node calls filesRead when reading has finished or failed. A failure stops the node, and Close
// returns the error.
func WithLinkFirst(ctx context.Context, filesRead func()) context.Context {
	return context.WithValue(ctx, linkFirstKey{}, filesRead)
}

// linkFirstDelay is how long Open waits for the data files in any case. Small files load within
// this time, which avoids relaying commands to the primary.
const linkFirstDelay = 50 * time.Millisecond

// beginLoad starts reading the data files, and waits until they have been read. If the node may
// connect to its peers first, it waits at most linkFirstDelay.
func (n *Node) beginLoad(ctx context.Context) error {
	filesRead, linksFirst := ctx.Value(linkFirstKey{}).(func())
	var maxWait <-chan time.Time
	if linksFirst && n.mayLinkFirst() {
		maxWait = time.After(linkFirstDelay)
	}
	s := &n.local.Startup
	go func() {
		defer close(s.Done)
		backlog := n.expectDatabases()
		s.Err = n.loadFiles()
		if s.Err == nil {
			s.Err = n.saveDiskTiers()
		}
		if s.Err == nil {
			n.startReplicator(backlog)
		}
		if linksFirst {
			filesRead()
		}
	}()
	select {
	case <-s.Done:
		return s.Err
	case <-maxWait:
		n.local.Log.Info("loading the data from disk; meanwhile, this host relays its commands to the primary", "dir", n.local.DataDir())
		return nil
	}
}

// mayLinkFirst reports whether the node may connect to its peers before it has read its files. The
// files must contain only databases, which other hosts hold too. A cache region must be restored
// before it merges with a peer, and the import of a disk tier may refuse the start.
func (n *Node) mayLinkFirst() bool {
	e, c := n.orderedEndpoint(), n.local.CCF
	if e == nil || n.diskTiers != nil || len(n.endpoints) > 1 || e.Java != nil || !e.replicator.HasView() {
		return false
	}
	merges := func(r ccf.Region) bool { return r.Persist && r.Mode != ccf.ModeOrdered }
	return len(e.replicator.View().Hosts) > 1 && !slices.ContainsFunc(slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand), merges)
}

var errRelink = errors.New("this host has loaded its files, and is reconnecting")

// relink is called once the data files have been read. It closes all links, so that their
// handshakes are repeated, in two cases. One is that the clock is not synchronized yet, because
// hosts that start together agree on the time during the handshake. The other is that there is a
// peer with another mode, which has not been told about the regions yet.
func (e *endpoint) relink() {
	if e.n.local.Time.Synced() && !e.n.anyOtherMode() {
		return
	}
	for _, l := range e.mesh.MemberList().Links() {
		l.End(errRelink)
	}
}

// whyPartitioned explains why a recently started node may be partitioned from its cluster, or
// returns "". Such a node has found no peer to load data from. It must still not serve clients,
// which would mistake its empty memory for the cluster's data.
func (n *Node) whyPartitioned() string {
	if time.Since(n.local.Started) >= endpoints.UnresolvedPeersWait {
		return ""
	}
	return strings.Join(n.partitionReasons(), "; ")
}

// Progress returns a number that changes while regions are being loaded or handed over.
func (n *Node) Progress() (sum uint64) {
	for _, e := range n.endpoints {
		sum += e.Supervisor.SyncProgress()
		if e.replicator != nil {
			sum += e.replicator.Transferred()
		}
	}
	// Count writes to the data files only during shutdown. Before that, ordinary disk writes would
	// look like progress even if the sync from a peer is stuck.
	if store := n.persistence.store; store != nil && n.local.Closed.Load() {
		sum += store.Progress()
	}
	return sum
}
