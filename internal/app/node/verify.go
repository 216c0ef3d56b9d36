// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/mesh/survey"
)

// Verify compares the replicas of a region, or with "" of every replicated or observed region, on
// all members, while writers go on. See package lateral.
func (n *Node) Verify(ctx context.Context, name string, repair bool) (out cache.Verification, err error) {
	if name == "" {
		return n.verifyAll(ctx, repair), nil
	}
	r := n.regions.lookup(name)
	if r == nil {
		return out, fmt.Errorf("%w: %.100q", cache.ErrNoRegion, name)
	}
	out.Regions, err = r.verify(ctx, repair)
	if err != nil {
		return out, err
	}
	out.Sum()
	return out, nil
}

func (n *Node) verifyAll(ctx context.Context, repair bool) (out cache.Verification) {
	for _, m := range n.regions.memories() {
		if m.digest != nil || m.observed != "" {
			out.Regions = append(out.Regions, m.verdicts(ctx, repair)...)
		}
	}
	out.Sum()
	return out
}

func (m *memoryEngine) verify(ctx context.Context, repair bool) ([]cache.RegionVerdict, error) {
	if len(m.endpoints) == 0 {
		why := []string{"this region has no lateral auxiliary: no other node holds it"}
		return []cache.RegionVerdict{{Region: m.Name(), Verdict: cache.Unknown, At: m.n.wall().UTC(), Why: why}}, nil
	}
	return m.verdicts(ctx, repair), nil
}

// verdicts returns one for each endpoint.
func (m *memoryEngine) verdicts(ctx context.Context, repair bool) (list []cache.RegionVerdict) {
	for _, e := range m.endpoints {
		list = append(list, e.verify(ctx, m, repair))
	}
	return list
}

func (e *endpoint) verify(ctx context.Context, m *memoryEngine, repair bool) cache.RegionVerdict {
	if m.observed == e.name {
		return e.verifyObserved(m)
	}
	if m.Backing() != nil {
		why := []string{"the remote tier has its keys, and each host caches other ones, so there is nothing to compare"}
		return cache.RegionVerdict{Region: m.Name(), Endpoint: e.name, Verdict: cache.Unknown, At: e.n.wall().UTC(), Why: why}
	}
	if m.isLight() {
		return cache.RegionVerdict{Region: m.Name(), Endpoint: e.name, Verdict: cache.Unknown, At: e.n.wall().UTC(), Why: []string{cache.ErrLight.Error()}}
	}
	v := e.inspector.Verify(ctx, m.Name())
	if repair && v.Verdict == cache.Different {
		err := e.repairer.Repair(ctx, m.Name())
		v = e.inspector.Verify(ctx, m.Name())
		v.Repaired = v.Verdict == cache.Equal
		if err != nil {
			v.Why = append(v.Why, "it could not be repaired: "+err.Error())
		}
	}
	if v.Verdict == cache.Equal && m.order != nil && m.order.Reads.Current() {
		e.compareContent(ctx, &v)
	}
	if v.Verdict == cache.Different {
		v.Settings = e.n.differingSettings(m.Name())
	}
	if e.java == nil || m.digest == nil {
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

// hostsToVerify is survey.Config.Hosts.
func (e *endpoint) hostsToVerify(region string) (hosts []survey.Host) {
	r := e.n.regions.lookup(region)
	if e.order == nil || !e.order.HasViews() || r == nil || r.Mode() != coherence.Ordered {
		return nil
	}
	for _, h := range e.order.View().Hosts {
		hosts = append(hosts, survey.Host{Name: h.Name, Process: h.Process, Witness: h.Witness})
	}
	return hosts
}

// awaitCommitted is survey.Config.Committed.
func (e *endpoint) awaitCommitted(ctx context.Context) error {
	if e.order == nil {
		return nil
	}
	return e.order.AwaitRead(ctx, e.order.Reads.UncommittedAny())
}

// verifyObserved says what Java nodes disagree on, as far as can be heard.
func (e *endpoint) verifyObserved(m *memoryEngine) cache.RegionVerdict {
	v := cache.RegionVerdict{Region: m.Name(), Endpoint: e.name, Verdict: cache.Unknown, At: e.n.wall().UTC(), Members: []cache.VerifyMember{}, Observed: true}
	nodes := e.java.links.Observed().Nodes
	for _, n := range nodes {
		if slices.ContainsFunc(n.Regions, func(r cache.ObservedRegion) bool { return r.Region == m.Name() }) {
			v.Members = append(v.Members, cache.VerifyMember{Name: n.Addr + " " + n.Generation, ID: n.ID})
		}
	}
	list, crossed, inTurn := e.java.links.Disputes(m.Name())
	v.Disputes, v.Total, v.InTurn = list, crossed, inTurn
	if crossed > 0 {
		v.Verdict = cache.Different
		return v
	}
	v.Why = append(v.Why, fmt.Sprintf("no conflicting writes were observed from %d nodes; "+
		"their contents are unknown, because an observer sends no queries", len(v.Members)))
	return v
}
