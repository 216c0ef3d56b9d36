// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
)

// Received changes are never forwarded. But if two members cannot talk and both reach a third,
// that one compares its replicated regions with each of them every relayEvery.
const relayEvery = time.Second

type relay struct {
	memberList *mesh.MemberList
	self       func() cache.NodeID
	receives   bool
	poke       chan struct{} // a peer's row names a missing link
}

// run runs the comparisons for as long as rows name such a pair.
func (r *relay) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.poke:
		}
		for apart := true; apart && ctx.Err() == nil; {
			// The pause comes first: most missing links are only a moment late.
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

// relayOnce reports whether two linked peers miss each other.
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

// relaysFor reports whether this node is among the few with the smallest ids that reach both
// members. There are several, because they may not have all the regions of the two.
func (r *relay) relaysFor(a, b cache.NodeID, peers []*mesh.Member) bool {
	before := 0
	for _, p := range peers {
		state := p.State()
		able := state.Receive && state.Version >= mesh.HealthVersion
		if able && p.Reaches(a) && p.Reaches(b) && p.ID() < r.self() {
			before++
		}
	}
	return before < maxDonors
}
