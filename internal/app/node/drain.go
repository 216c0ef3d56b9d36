// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
)

// A undrainedRegion is a replicated region that no peer has taken over.
type undrainedRegion struct {
	replica  *memoryEngine
	endpoint string
	elements int
	mesh.Share
}

// AwaitSuccessors is the first step of a stop, during which clients are still served: it waits
// while a peer loads a region of which no other peer has a full copy.
func (n *Node) AwaitSuccessors(ctx context.Context) {
	n.local.AwaitFiles()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.local.Life, cancel)()
	var all sync.WaitGroup
	for _, e := range n.endpoints {
		all.Go(func() { e.mesh.Supervisor().AwaitSuccessors(ctx, e.handoverShares(), e.c.DrainTimeout) })
	}
	if e := n.orderedEndpoint(); e != nil {
		e.replicator.Views.AwaitSuccessor(ctx, e.c.DrainTimeout)
	}
	all.Wait()
}

// drain hands the replicated regions over before the node leaves; new writes of sessions are
// refused by now. It waits while a successor makes progress, and for DrainTimeout without any. It
// returns what has not been handed over.
func (n *Node) drain() []undrainedRegion {
	out := make([][]undrainedRegion, len(n.endpoints))
	var all sync.WaitGroup
	for i, e := range n.endpoints {
		all.Go(func() { out[i] = e.handOver() })
	}
	all.Wait()
	left := slices.Concat(out...)
	for _, l := range left {
		l.replica.cached.Leftover.Store(l.replica.handoverAcks() != cache.NoAcks)
	}
	return left
}

// handoverError returns an error of what a successor has not taken over and is not on disk either; the
// disks have ended. What ends with the last node is only logged.
func (n *Node) handoverError(left []undrainedRegion) error {
	var errs []error
	for _, l := range left {
		nouns := textfmt.NounsFor(l.Region)
		log := n.local.Log.With("endpoint", l.endpoint, "region", l.Region, "elements", l.elements)
		switch {
		case l.replica.cached.Kept.Load():
			log.Info("no peer took over the " + nouns.Region() + ": it is on disk for the next start")
		case l.Last && l.elements == 0:
		case l.Last:
			log.Warn("this is the last " + nouns.Node() + " with the " + nouns.Region() + ": its keys in memory end with it; Persist=true or --persist would keep them")
		default:
			log.Error("a "+nouns.Region()+" was not handed over", "held_by", l.Held, "lacking", l.Lacking, "unacknowledged", l.Changes)
			errs = append(errs, fmt.Errorf("%w: %s, with %d keys, is held in full by %d peers, and not by %s: %d changes of this host have not been acknowledged",
				cache.ErrNotReplicated, textfmt.Region(l.Region), l.elements, l.Held, textfmt.Host(l.Lacking), l.Changes))
		}
	}
	return errors.Join(errs...)
}

// handoverShares are the endpoint's replicated regions that are not empty.
func (e *endpoint) handoverShares() (out []mesh.Share) {
	if e.c.ListenOnly {
		return nil
	}
	for _, m := range e.boundEngines() {
		if m.cached.Digest != nil && !m.Empty() {
			out = append(out, mesh.Share{Region: m.Region.Name(), Want: m.handoverAcks()})
		}
	}
	return out
}

func (e *endpoint) handOver() (left []undrainedRegion) {
	shares := e.handoverShares()
	replicas := e.boundEngines() // after shares, so that it has a region that was created meanwhile
	for _, s := range e.mesh.Supervisor().Handover(e.n.local.Life, shares, e.c.DrainTimeout) {
		i := slices.IndexFunc(replicas, func(m *memoryEngine) bool { return m.Region.Name() == s.Region })
		if i >= 0 {
			left = append(left, undrainedRegion{replicas[i], e.name, replicas[i].Region.Len(), s})
		}
	}
	return left
}

// handoverAcks is mesh.Share.Want. An ordered region holds what Acks=linked would.
func (m *memoryEngine) handoverAcks() cache.Acks {
	if m.replicator != nil {
		return cache.LinkedAcks
	}
	return m.cached.Acks
}
