// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/mesh/survey"
)

// Verify compares the replicas of a region on all members, without stopping writes. If name is "",
// it checks every replicated or observed region. See package lateral.
func (n *Node) Verify(ctx context.Context, name string, repair bool) (out cache.Verification, err error) {
	if name == "" {
		return n.verifyAll(ctx, repair), nil
	}
	r := n.regions.lookup(name)
	if r == nil {
		return out, fmt.Errorf("%w: %.100q", cache.ErrNoRegion, name)
	}
	out.Regions, err = r.Verify(ctx, repair)
	if err != nil {
		return out, err
	}
	out.Sum()
	return out, nil
}

func (n *Node) verifyAll(ctx context.Context, repair bool) (out cache.Verification) {
	for _, m := range n.regions.all() {
		if m.Mode().Replicated() || m.observedEndpoint() != "" {
			out.Regions = append(out.Regions, m.verdicts(ctx, repair)...)
		}
	}
	out.Sum()
	return out
}

func (m *Region) Verify(ctx context.Context, repair bool) ([]cache.RegionVerdict, error) {
	if len(m.endpoints) == 0 {
		why := []string{"this region has no lateral auxiliary: no other node holds it"}
		return []cache.RegionVerdict{{Region: m.Name(), Verdict: cache.Unknown, At: m.n.local.Wall().UTC(), Why: why}}, nil
	}
	return m.verdicts(ctx, repair), nil
}

// verdicts verifies the region on each of its endpoints.
func (m *Region) verdicts(ctx context.Context, repair bool) (list []cache.RegionVerdict) {
	for _, e := range m.endpoints {
		list = append(list, e.Verify(ctx, m, repair))
	}
	return list
}

// Verify compares the replicas of a region among the endpoint's members. If repair is set and they
// differ, it repairs them and compares again.
func (e *endpoint) Verify(ctx context.Context, m *Region, repair bool) cache.RegionVerdict {
	if m.observedEndpoint() == e.name {
		return e.VerifyObserved(m.Cache)
	}
	if m.Local.Backing() != nil {
		why := []string{"the remote tier holds its keys, and each host caches a different subset, so there is nothing to compare"}
		return cache.RegionVerdict{Region: m.Name(), Endpoint: e.name, Verdict: cache.Unknown, At: e.n.local.Wall().UTC(), Why: why}
	}
	if m.Local.IsLight() {
		return cache.RegionVerdict{Region: m.Name(), Endpoint: e.name, Verdict: cache.Unknown, At: e.n.local.Wall().UTC(), Why: []string{cache.ErrLight.Error()}}
	}
	v := e.Inspector.Verify(ctx, m.Name())
	if repair && v.Verdict == cache.Different && m.Cache != nil {
		err := e.Repairer.Repair(ctx, m.Name())
		v = e.Inspector.Verify(ctx, m.Name())
		v.Repaired = v.Verdict == cache.Equal
		if err != nil {
			v.Why = append(v.Why, "it could not be repaired: "+err.Error())
		}
	}
	// For a database, also compare the contents. That replaces the replicas that differ.
	if (v.Verdict == cache.Equal || (repair && v.Verdict == cache.Different)) && m.Replicator != nil && m.Replicator.Reads.HasLease() {
		e.n.dbs.CompareContent(ctx, &v)
	}
	if v.Verdict == cache.Different {
		v.Settings = e.n.differingSettings(m.Name())
	}
	if e.Java == nil || m.Cache == nil || m.Cache.Digest == nil {
		return v
	}
	// Java nodes have no stamps, so their data cannot be compared. If one is linked, the verdict
	// Equal becomes Unknown.
	links, _ := e.Java.Links.Status()
	for _, l := range links {
		v.Members = append(v.Members, cache.VerifyMember{Name: partyText(l.To), ID: l.PeerID, Why: "a Java node, which has no versions"})
		v.Why = append(v.Why, partyText(l.To)+" is a Java node, which applies what arrives last and cannot be compared")
		if v.Verdict == cache.Equal {
			v.Verdict = cache.Unknown
		}
	}
	return v
}

// hostsToVerify returns the hosts in the view if the region is a database, and otherwise nil. It
// implements survey.Config.Hosts.
func (e *endpoint) hostsToVerify(region string) (hosts []survey.Host) {
	r := e.n.regions.lookup(region)
	if e.replicator == nil || !e.replicator.HasView() || r == nil || r.Mode() != coherence.Ordered {
		return nil
	}
	for _, h := range e.replicator.View().Hosts {
		hosts = append(hosts, survey.Host{Name: h.Name, Process: h.Process, Witness: h.Witness})
	}
	return hosts
}

// awaitCommitted waits until the pending database writes are committed. It implements
// survey.Config.Committed.
func (e *endpoint) awaitCommitted(ctx context.Context) error {
	if e.replicator == nil {
		return nil
	}
	return e.replicator.AwaitRead(ctx, e.replicator.Reads.UncommittedAny())
}

// Survey tests the network. Over the existing links, it asks all members of this node's groups to
// send, listen and dial at the same time, and returns what each member received and could reach.
// It takes a few seconds. Endpoints with ListenOnly do not take part.
func (n *Node) Survey(ctx context.Context) []cache.Survey {
	members := slices.DeleteFunc(slices.Clone(n.endpoints), func(e *endpoint) bool { return e.c.ListenOnly })
	out := make([]cache.Survey, len(members))
	var all sync.WaitGroup
	for i, e := range members {
		all.Go(func() { out[i] = e.Inspector.Survey(ctx) })
	}
	all.Wait()
	return out
}

// differingSettings describes the settings of a region that differ on peers in a way that can
// change results.
func (n *Node) differingSettings(region string) (list []string) {
	for _, f := range n.Mesh().Faults {
		if f.Kind == cache.FaultSettings && f.Region == region {
			list = append(list, f.Text)
		}
	}
	return list
}

// Explain reports what this node, its tiers and every connected peer know about a key, and which
// rules determine the result of a get. See package lateral.
func (n *Node) Explain(ctx context.Context, region, key string) (cache.Explanation, error) {
	key = cache.EscapeKey(key)
	out := cache.Explanation{Region: region, At: n.local.Wall().UTC(), KeyName: cache.NameKey(key)}
	r := n.regions.lookup(region)
	if r == nil {
		return out, fmt.Errorf("%w: %.100q", cache.ErrNoRegion, region)
	}
	err := r.Explain(ctx, key, &out)
	return out, err
}
