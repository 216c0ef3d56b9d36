// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/jcs/javanodes"
	"lateral/internal/regions/jcs/link"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/region"
	"lateral/internal/regions/repair"
	"lateral/internal/regions/supervisor"
)

// Peers bundles an endpoint with the protocols that cache regions run over its links.
type Peers struct {
	Net        endpoints.Endpoint
	Supervisor *supervisor.Supervisor
	Repairer   *repair.Repairer
	Fetcher    *fetch.Fetcher
	Leases     *lease.Leases
	Voters     *lease.Voters
	Inspector  *survey.Inspector
	Java       *javanodes.Side // nil if the endpoint does not talk to Java nodes
}

// Auxiliary returns the cache.Auxiliary through which a region sends changes to this endpoint's
// peers and fetches from them.
//
// session is true for a replicated region with Acks. Such a region holds sessions: a value that was
// put must be found on whichever node gets the next request (docs/jcs/modes.md, "Sessions"). The
// acknowledgement of a large value may take up to 30 s instead of AckTimeout, as long as the
// transfer makes progress. Local and invalidated regions cannot acknowledge writes, so a write that
// asks for acknowledgements there is applied but returns an error.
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

// meshPeers is the auxiliary for mesh peers. It appends changes to the mesh's log, and handles
// misses and touches with a Fetcher.
type meshPeers struct {
	*fetch.Fetcher
	mesh *mesh.Mesh
}

func (p meshPeers) Note(c cache.Change)    { p.mesh.Append(&c) }
func (p meshPeers) Append(c *cache.Change) { p.mesh.Append(c) }
func (p meshPeers) Reserve(bytes int)      { p.mesh.Reserve(bytes) }

func (e *Peers) peers() meshPeers { return meshPeers{e.Fetcher, e.Net.Mesh} }

// noopAuxiliary is the auxiliary of an endpoint with ListenOnly, which sends no changes and no
// requests.
type noopAuxiliary struct{}

// Note does nothing.
func (noopAuxiliary) Note(cache.Change) {}

// Fetch finds nothing.
func (noopAuxiliary) Fetch(context.Context, string, string) (cache.Element, bool, error) {
	return cache.Element{}, false, nil
}

// sessionPeers is the auxiliary for regions that hold sessions. On a miss it waits for all peers
// and takes the newest version, which may be a removal. Java nodes are not asked, because they have
// no versions to compare.
type sessionPeers struct{ meshPeers }

// Fetch returns the newest version held by any linked peer, unless that version is a removal. Peers
// that are excluded as unhealthy, or do not answer in time, are ignored.
func (n sessionPeers) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	e, known := n.NewestOfHealthy(ctx, region, key)
	return e, known && e.State == cache.Live, nil
}

// meshAndJavaPeers is the auxiliary for an endpoint that also has Java nodes. They are asked only
// for keys that no mesh peer has.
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

// CheckAcks returns an error if a caller asks for acknowledgements in a region that does not
// replicate values. LinkedAcks is allowed in any region, because it requires no peer to hold a value.
func CheckAcks(region string, mode coherence.Mode, want cache.Acks) error {
	switch {
	case want == cache.RegionAcks, want == cache.NoAcks, want == cache.LinkedAcks, mode.Replicated():
		return nil
	case mode.Invalidated():
		return fmt.Errorf("%w: region %s is invalidated, so peers hold no values; use acks linked, Mode=ordered or Mode=replicate",
			cache.ErrNotReplicated, region)
	}
	return fmt.Errorf("%w: region %s is local, so no peer can acknowledge a write; use Mode=ordered or Mode=replicate",
		cache.ErrNotReplicated, region)
}

// AwaitPeers waits up to maxWait for the peers to apply this node's changes. A slower peer catches
// up later through normal replication.
func (m *Region) AwaitPeers(ctx context.Context, maxWait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for _, e := range m.Endpoints {
		e.Net.Mesh.Barrier(ctx)
	}
}

// VerifyObserved reports the conflicting writes that this listen-only endpoint has observed among
// Java nodes. Without any, the verdict is Unknown, because an observer cannot query the nodes.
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

// SetPeerCallbacks installs in s the callbacks through which a replicated region queries the state of its
// peers.
func (m *Region) SetPeerCallbacks(s *region.Settings, acks cache.Acks) {
	var meshes []*mesh.Mesh
	for _, e := range m.Endpoints {
		meshes = append(meshes, e.Net.Mesh)
	}
	// The stable time (up to which every member has all changes) is known only per endpoint. A
	// region that is shared over two endpoints has none, because their members would have to wait
	// for each other.
	if len(meshes) == 1 {
		s.Stable, s.Direct = meshes[0].Stable, meshes[0].Direct
	}
	s.HasReceived = func(at cache.Stamp) bool {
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
	s.MaxAbsence = mesh.MaxAbsence
}
