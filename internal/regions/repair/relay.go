// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"context"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
)

// relayEvery is how often a node syncs with two peers that cannot reach each other. Nodes never
// forward the changes that they receive, so these syncs carry the changes between the two peers.
const relayEvery = time.Second

type relay struct {
	memberList *mesh.MemberList
	self       func() cache.NodeID
	receives   bool
	poke       chan struct{} // signaled when a link comes up, or a peer reports a missing link
}

// run requests syncs every relayEvery for as long as two linked peers cannot reach each other.
func (r *relay) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.poke:
		}
		for apart := true; apart && ctx.Err() == nil; {
			// Sleep first, because most missing links come up a moment later.
			sleep.For(ctx, relayEvery)
			apart = r.relayOnce()
		}
	}
}

func (r *relay) wake() {
	if !r.receives {
		return
	}
	sleep.Wake(r.poke)
}

// relayOnce requests a round with each peer for which this node relays. It reports whether any
// linked peer cannot reach another.
func (r *relay) relayOnce() (apart bool) {
	peers := r.memberList.Linked()
	byID := make(map[string]*mesh.Member, len(peers))
	for _, p := range peers {
		byID[p.ID().String()] = p
	}
	compare := map[*mesh.Member]bool{}
	for _, a := range peers {
		for _, b := range a.UnreachablePeers(byID) {
			apart = true
			if r.relaysFor(a.ID(), b.ID(), peers) {
				compare[a], compare[b] = true, true
			}
		}
	}
	for p := range compare {
		if l := p.Link(); l != nil {
			l.RequestRound()
		}
	}
	return apart
}

// relaysFor reports whether this node should relay between a and b. Of the nodes that reach both,
// the maxDonors with the smallest IDs do. One relay is not enough, because it may not have all the
// regions of a and b.
func (r *relay) relaysFor(a, b cache.NodeID, peers []*mesh.Member) bool {
	before := 0
	for _, p := range peers {
		if p.State().Receive && p.Reaches(a) && p.Reaches(b) && p.ID() < r.self() {
			before++
		}
	}
	return before < maxDonors
}
