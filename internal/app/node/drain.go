// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/regions/supervisor"
)

// An undrainedRegion is a replicated region that no peer took over during shutdown.
type undrainedRegion struct {
	replica  *Region
	endpoint string
	elements int
	supervisor.Share
}

// AwaitSuccessors waits while a peer is loading a region of which no other peer has a complete
// replica.
func (n *Node) AwaitSuccessors(ctx context.Context) {
	n.local.AwaitFiles()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.local.Life, cancel)()
	var all sync.WaitGroup
	for _, e := range n.endpoints {
		all.Go(func() { e.Supervisor.AwaitSuccessors(ctx, e.handoverShares(), e.c.DrainTimeout) })
	}
	if e := n.orderedEndpoint(); e != nil {
		e.replicator.Views.AwaitSuccessor(ctx, e.c.DrainTimeout)
	}
	all.Wait()
}

// drain hands the replicated regions over to peers before the node leaves. By this point, new
// writes to session regions are refused. It waits as long as a peer makes progress, and up to
// DrainTimeout without progress. It returns the regions that were not handed over.
func (n *Node) drain() []undrainedRegion {
	out := make([][]undrainedRegion, len(n.endpoints))
	var all sync.WaitGroup
	for i, e := range n.endpoints {
		all.Go(func() { out[i] = e.handOver() })
	}
	all.Wait()
	left := slices.Concat(out...)
	for _, l := range left {
		if c := l.replica.Cache; c != nil {
			c.Leftover.Store(c.Acks != cache.NoAcks)
		}
	}
	return left
}

// handoverError returns an error for each region that no peer took over and that is not on disk
// either. It must be called after the disks have been closed. If this node was the last to hold a
// region, the loss is only logged.
func (n *Node) handoverError(left []undrainedRegion) error {
	var errs []error
	for _, l := range left {
		nouns := textfmt.NounsFor(l.Region)
		log := n.local.Log.With("endpoint", l.endpoint, "region", l.Region, "elements", l.elements)
		switch {
		case l.replica.savedAtExit.Load(), l.replica.Cache != nil && l.replica.Cache.Kept.Load():
			log.Info("no peer took over the " + nouns.Region() + ": it is on disk for the next start")
		case l.Last && l.elements == 0:
		case l.Last:
			log.Warn("this is the last " + nouns.Node() + " with the " + nouns.Region() + ": the keys in memory will be lost; Persist=true or --appendonly yes would keep them")
		default:
			log.Error("a "+nouns.Region()+" was not handed over", "held_by", l.Held, "lacking", l.Lacking, "unacknowledged", l.Changes)
			errs = append(errs, fmt.Errorf("%w: %s, with %d keys, is complete on %d peers, but not on %s: %d changes of this host have not been acknowledged",
				cache.ErrNotReplicated, textfmt.Region(l.Region), l.elements, l.Held, textfmt.Host(l.Lacking), l.Changes))
		}
	}
	return errors.Join(errs...)
}

// handoverShares returns the regions to hand over at shutdown: the endpoint's replicated regions
// that are not empty.
func (e *endpoint) handoverShares() (out []supervisor.Share) {
	if e.c.ListenOnly {
		return nil
	}
	for _, m := range e.boundRegions() {
		if m.Mode().Replicated() && !m.Replica.Empty() {
			out = append(out, supervisor.Share{Region: m.Name(), Want: m.handoverAcks()})
		}
	}
	return out
}

func (e *endpoint) handOver() (left []undrainedRegion) {
	shares := e.handoverShares()
	// List the regions only now, so that every region in shares is included, even one that was
	// created a moment ago.
	replicas := e.boundRegions()
	for _, s := range e.Supervisor.Handover(e.n.local.Life, shares, e.c.DrainTimeout) {
		i := slices.IndexFunc(replicas, func(m *Region) bool { return m.Name() == s.Region })
		if i >= 0 {
			left = append(left, undrainedRegion{replicas[i], e.name, replicas[i].Len(), s})
		}
	}
	return left
}

// handoverAcks returns how many peers must hold the region at shutdown (supervisor.Share.Want). A
// database is treated like a region with Acks=linked.
func (m *Region) handoverAcks() cache.Acks {
	if m.Replicator != nil {
		return cache.LinkedAcks
	}
	return m.Cache.Acks
}
