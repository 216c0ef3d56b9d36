// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"

	"lateral/cache"
)

// Verify compares the replicas of a region, or with "" of every replicated region, on all
// members, while writers go on. See package lateral.
func (n *Node) Verify(ctx context.Context, region string, repair bool) (cache.Verification, error) {
	var out cache.Verification
	for _, b := range n.regions.all() {
		if region == "" && b.digest == nil && b.observed == "" || region != "" && b.Name() != region {
			continue
		}
		if b.exact != nil {
			return out, b.exact.unsupported("comparing replicas")
		}
		for _, e := range b.endpoints {
			out.Regions = append(out.Regions, e.verify(ctx, b, repair))
		}
		if region != "" && len(b.endpoints) == 0 {
			out.Regions = append(out.Regions, cache.RegionVerdict{Region: region, Verdict: cache.Unknown, At: n.wall().UTC(),
				Why: []string{"this region has no lateral auxiliary: no other node holds it"}})
		}
	}
	if region != "" && len(out.Regions) == 0 {
		return out, fmt.Errorf("%w: %.100q", cache.ErrNoRegion, region)
	}
	out.Sum()
	return out, nil
}

func (e *endpoint) verify(ctx context.Context, b *Region, repair bool) cache.RegionVerdict {
	if b.observed == e.name {
		return e.verifyObserved(b)
	}
	v := e.mesh.Verify(ctx, b.Name())
	if repair && v.Verdict == cache.Different {
		err := e.mesh.Repair(ctx, b.Name())
		v = e.mesh.Verify(ctx, b.Name())
		v.Repaired = v.Verdict == cache.Equal
		if err != nil {
			v.Why = append(v.Why, "it could not be repaired: "+err.Error())
		}
	}
	if v.Verdict == cache.Different {
		v.Settings = e.n.differingSettings(b.Name())
	}
	if e.java == nil || b.digest == nil {
		return v
	}
	links, _ := e.java.links.Status()
	for _, l := range links {
		v.Members = append(v.Members, cache.VerifyMember{Name: partyText(l.To), ID: l.PeerID, Why: "a Java node: it has no stamps"})
		v.Why = append(v.Why, partyText(l.To)+" is a Java node, which applies what arrives last and cannot be compared")
		if v.Verdict == cache.Equal {
			v.Verdict = cache.Unknown
		}
	}
	return v
}

// verifyObserved says what Java nodes disagree on, as far as can be heard.
func (e *endpoint) verifyObserved(b *Region) cache.RegionVerdict {
	v := cache.RegionVerdict{Region: b.Name(), Endpoint: e.name, Verdict: cache.Unknown, At: e.n.wall().UTC(), Members: []cache.VerifyMember{}, Observed: true}
	nodes := e.java.links.Observed().Nodes
	for _, n := range nodes {
		if slices.ContainsFunc(n.Regions, func(r cache.ObservedRegion) bool { return r.Region == b.Name() }) {
			v.Members = append(v.Members, cache.VerifyMember{Name: n.Addr + " " + n.Generation, ID: n.ID})
		}
	}
	list, crossed, inTurn := e.java.links.Disputes(b.Name())
	v.Disputes, v.Total, v.InTurn = list, crossed, inTurn
	if crossed > 0 {
		v.Verdict = cache.Different
		return v
	}
	v.Why = append(v.Why, fmt.Sprintf("no conflicting writes were observed from %d nodes; "+
		"their contents are unknown, because an observer sends no queries", len(v.Members)))
	return v
}
