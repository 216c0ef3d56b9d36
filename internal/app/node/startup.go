// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/ccf"
)

// A host of a running cluster needs no copy to serve, since the primary can run the commands of its clients. So a
// service links first, and reads its files afterwards. For a Go program Open returns when they have been read.

type linkFirstKey struct{}

// WithLinkFirst returns the context for Open of a node that may return before it has read its files. It calls filesRead
// when it has, or has failed to. Such a failure ends the node, and Close returns it.
func WithLinkFirst(ctx context.Context, filesRead func()) context.Context {
	return context.WithValue(ctx, linkFirstKey{}, filesRead)
}

// linkFirstDelay is how long Open waits for the files in any case. It spares small ones the detour by the primary.
const linkFirstDelay = 50 * time.Millisecond

// beginLoad returns when the files have been read, unless the node may link meanwhile.
func (n *Node) beginLoad(ctx context.Context) error {
	filesRead, linksFirst := ctx.Value(linkFirstKey{}).(func())
	var maxWait <-chan time.Time
	if linksFirst && n.mayLinkFirst() {
		maxWait = time.After(linkFirstDelay)
	}
	s := &n.local.Startup
	go func() {
		defer close(s.Done)
		s.Err = n.loadFiles()
		if s.Err == nil {
			n.startReplicator()
		}
		if linksFirst {
			filesRead()
		}
	}()
	select {
	case <-s.Done:
		return s.Err
	case <-maxWait:
		n.local.Log.Info("reading the data on disk; meanwhile the primary runs the commands of this host", "dir", n.local.DataDir())
		return nil
	}
}

// mayLinkFirst reports whether the files have only ordered regions, which other hosts hold too. A region that merges
// must know its files before it meets a peer.
func (n *Node) mayLinkFirst() bool {
	e, c := n.orderedEndpoint(), n.local.CCF
	if e == nil || len(n.endpoints) > 1 || e.Java != nil || !e.replicator.HasViews() {
		return false
	}
	merges := func(r ccf.Region) bool { return r.Persist && r.Mode != ccf.ModeOrdered }
	return len(e.replicator.View().Hosts) > 1 && !slices.ContainsFunc(slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand), merges)
}

// isRestoring reports whether the region belongs to the goroutine that reads the files.
func (m *memoryEngine) isRestoring() bool { return m.replicator != nil && m.replicator.Loading() }

var errRelink = errors.New("this host has read its files, and links anew")

// relink repeats the handshakes that have needed the files. Hosts that start together agree on the time in them, and a
// peer that merges has not been shown the regions.
func (e *endpoint) relink() {
	if e.n.local.Time.Synced() && !e.n.anyMergingPeer() {
		return
	}
	for _, l := range e.mesh.MemberList().Links() {
		l.End(errRelink)
	}
}
