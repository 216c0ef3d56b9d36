// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/sleep"
)

// Received changes are never forwarded. But if two members cannot talk and both reach a third,
// that one compares its replicated regions with each of them every relayEvery.
const relayEvery = time.Second

// relay runs the comparisons for as long as rows name such a pair.
func (m *Mesh) relay(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.relayPoke:
		}
		for apart := true; apart && ctx.Err() == nil; {
			// The pause comes first: most missing links are only a moment late.
			sleep.For(ctx, relayEvery)
			apart = m.relayOnce()
		}
	}
}

func (m *Mesh) pokeRelay() {
	if !m.c.Receive || mutant.Off(mutant.ThirdMemberRelays) {
		return
	}
	select {
	case m.relayPoke <- struct{}{}:
	default:
	}
}

// relayOnce reports whether two linked peers miss each other.
func (m *Mesh) relayOnce() (apart bool) {
	peers := m.roster.Linked()
	byID := make(map[string]*Member, len(peers))
	for _, p := range peers {
		byID[p.id.String()] = p
	}
	compare := map[*Member]bool{}
	for _, a := range peers {
		for _, b := range a.misses(byID) {
			apart = true
			if m.relaysFor(a.id, b.id, peers) {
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

// misses returns those of the peers with which p has reported that it has no link.
func (p *Member) misses(byID map[string]*Member) (missed []*Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.row.down {
		other := byID[id]
		if other == nil {
			continue
		}
		if _, up := p.row.up[other.id]; !up {
			missed = append(missed, other)
		}
	}
	return missed
}

// relaysFor reports whether this node is among the few with the smallest ids that reach both
// members. There are several, because they may not have all the regions of the two.
func (m *Mesh) relaysFor(a, b cache.NodeID, peers []*Member) bool {
	before := 0
	for _, p := range peers {
		p.mu.Lock()
		_, upA := p.row.up[a]
		_, upB := p.row.up[b]
		able := p.known.Receive && p.known.Version >= healthVersion
		p.mu.Unlock()
		if able && upA && upB && p.id < m.ID() {
			before++
		}
	}
	return before < maxDonors
}
