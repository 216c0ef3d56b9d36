// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/jcs/javanodes"
	"lateral/internal/regions/jcs/link"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/region"
	"lateral/internal/regions/repair"
)

// Peers is an endpoint with the protocols that cache regions run on its links.
type Peers struct {
	Net       endpoints.Endpoint
	Repairer  *repair.Repairer
	Fetcher   *fetch.Fetcher
	Leases    *lease.Leases
	Voters    *lease.Voters
	Inspector *survey.Inspector
	Java      *javanodes.Side // nil: Java nodes are not spoken to
}

// Auxiliary is the endpoint as a region writes to it and asks it.
//
// A region with Acks whose values are replicated is one of sessions: what is put there
// must be found wherever the next request goes (docs/jcs/modes.md, "Sessions").
// A large value may take up to 30 s in place of AckTimeout, as long as its parts flow. A local or invalidated
// region cannot give acknowledgements, so a write that asks for them there is applied, and fails.
func (e *Peers) Auxiliary(session bool) cache.Auxiliary {
	switch {
	case e.Net.Config.ListenOnly:
		return noopAuxiliary{}
	case session:
		return sessionPeers{e.peers()}
	case e.Java != nil:
		return meshAndJavaPeers{e.peers(), e.Java.Links}
	}
	return e.peers()
}

// meshPeers is the auxiliary of a mesh: changes go to its log, and misses and accesses to its fetcher.
type meshPeers struct {
	*fetch.Fetcher
	mesh *mesh.Mesh
}

func (p meshPeers) Note(c cache.Change)    { p.mesh.Note(c) }
func (p meshPeers) Append(c *cache.Change) { p.mesh.Append(c) }
func (p meshPeers) Reserve(bytes int)      { p.mesh.Reserve(bytes) }

func (e *Peers) peers() meshPeers { return meshPeers{e.Fetcher, e.Net.Mesh} }

// noopAuxiliary is the auxiliary of an observed region, which neither sends nor asks.
type noopAuxiliary struct{}

// Note does nothing.
func (noopAuxiliary) Note(cache.Change) {}

// Fetch finds nothing.
func (noopAuxiliary) Fetch(context.Context, string, string) (cache.Element, bool, error) {
	return cache.Element{}, false, nil
}

// sessionPeers is the mesh for regions of sessions: it waits for the answers of all peers
// and takes the newest, in which a removal counts. Java nodes have no versions to
// compare, and are not asked.
type sessionPeers struct{ meshPeers }

// Fetch returns the newest version that any linked peer has, unless that is a
// removal. A peer that is sick, or does not answer in time, is left out.
func (n sessionPeers) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	e, known := n.NewestOfHealthy(ctx, region, key)
	return e, known && e.State == cache.Live, nil
}

// meshAndJavaPeers is the mesh with Java nodes, which are asked for what no member has.
type meshAndJavaPeers struct {
	meshPeers
	java *link.Links
}

// Fetch asks all mesh peers at once, and then all Java nodes.
func (a meshAndJavaPeers) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	el, ok, err := a.Fetcher.Fetch(ctx, region, key)
	if ok || err != nil {
		return el, ok, err
	}
	return a.java.Fetch(ctx, region, key)
}

func (m *Region) AskJava(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error) {
	if m.Observed != "" {
		return nil, fmt.Errorf("%w: endpoint %s only observes the cluster of region %s (ListenOnly); ask on one of that cluster's own nodes",
			cache.ErrObserved, m.Observed, c.Region)
	}
	out := []cache.JavaHeld{}
	for _, links := range m.JavaLinks() {
		held, err := links.ListHeld(ctx, c)
		if err != nil {
			return nil, fmt.Errorf("%s in region %s: %w", c.Op, c.Region, err)
		}
		out = append(out, held...)
	}
	return out, nil
}

func (m *Region) JavaLinks() (all []*link.Links) {
	for _, e := range m.Endpoints {
		if e.Java != nil {
			all = append(all, e.Java.Links)
		}
	}
	return all
}

// CheckAcks returns an error if a caller asks for acknowledgements in a region that sends no values.
// A local region has no linked peer, so it has the acknowledgements of all of those.
func (m *Region) CheckAcks(want cache.Acks) error {
	switch {
	case want == cache.RegionAcks, want == cache.NoAcks, m.Digest != nil:
		return nil
	case len(m.Endpoints) > 0:
		return fmt.Errorf("%w: region %s is invalidated, so peers hold no values and acknowledge none; use Mode=ordered or Mode=replicate",
			cache.ErrNotReplicated, m.Region.Name())
	case want == cache.LinkedAcks:
		return nil
	}
	return fmt.Errorf("%w: region %s is local, so no peer can acknowledge a write; use Mode=ordered or Mode=replicate",
		cache.ErrNotReplicated, m.Region.Name())
}

// AwaitPeers gives up after a time: a peer that is so slow catches up as after any other writes.
func (m *Region) AwaitPeers(ctx context.Context, maxWait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for _, e := range m.Endpoints {
		e.Net.Mesh.Barrier(ctx)
	}
}

// VerifyObserved says what Java nodes disagree on, as far as can be heard.
func (e *Peers) VerifyObserved(m *Region) cache.RegionVerdict {
	v := cache.RegionVerdict{Region: m.Region.Name(), Endpoint: e.Net.Name, Verdict: cache.Unknown, At: e.Net.Process.Wall().UTC(), Members: []cache.VerifyMember{}, Observed: true}
	nodes := e.Java.Links.Observed().Nodes
	for _, n := range nodes {
		if slices.ContainsFunc(n.Regions, func(r cache.ObservedRegion) bool { return r.Region == m.Region.Name() }) {
			v.Members = append(v.Members, cache.VerifyMember{Name: n.Addr + " " + n.Generation, ID: n.ID})
		}
	}
	list, crossed, inTurn := e.Java.Links.Disputes(m.Region.Name())
	v.Disputes, v.Total, v.InTurn = list, crossed, inTurn
	if crossed > 0 {
		v.Verdict = cache.Different
		return v
	}
	v.Why = append(v.Why, fmt.Sprintf("no conflicting writes were observed from %d nodes; "+
		"their contents are unknown, because an observer sends no queries", len(v.Members)))
	return v
}

// AskMembers sets the questions that a replicated region has about the other members.
// Which changes are stable is known within one endpoint only: members of two that share a
// region would have to wait for each other.
func (m *Region) AskMembers(s *region.Settings, acks cache.Acks) {
	var meshes []*mesh.Mesh
	for _, e := range m.Endpoints {
		meshes = append(meshes, e.Net.Mesh)
	}
	if len(meshes) == 1 {
		s.Stable, s.Direct = meshes[0].Stable, meshes[0].Direct
	}
	s.Had = func(at cache.Stamp) bool {
		return slices.ContainsFunc(meshes, func(peers *mesh.Mesh) bool { return peers.HasReceived(at) })
	}
	s.Alone = func() bool {
		return !slices.ContainsFunc(meshes, func(peers *mesh.Mesh) bool { return !peers.IsOnlyMember() })
	}
	if acks == cache.AllAcks || acks == cache.LinkedAcks {
		s.Unanswered = func(writer cache.NodeID) (d time.Duration) {
			for _, peers := range meshes {
				d = max(d, peers.MemberList().RoundTrip(writer))
			}
			return d
		}
	}
	s.Plain = func() bool {
		return slices.ContainsFunc(meshes, (*mesh.Mesh).HasLegacyPeer)
	}
	s.TakesNotices = func() bool {
		return !slices.ContainsFunc(meshes, func(peers *mesh.Mesh) bool { return !peers.Supervisor().TakesNotices() })
	}
	s.MaxAbsence = mesh.MaxAbsence
}
