// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/jcs/link"
)

// auxiliary is the endpoint as a region writes to it and asks it.
//
// A region with Acks whose values are replicated is one of sessions: what is put there
// must be found wherever the next request goes (docs/jcs/modes.md, "Sessions").
// A large value may take up to 30 s in place of AckTimeout, as long as its parts flow. A local or invalidated
// region cannot give acknowledgements, so a write that asks for them there is applied, and fails.
func (e *endpoint) auxiliary(session bool) cache.Auxiliary {
	switch {
	case e.c.ListenOnly:
		return unconnected{}
	case session:
		return newest{e.peers()}
	case e.java != nil:
		return withJava{e.peers(), e.java.links}
	}
	return e.peers()
}

// meshPeers is the auxiliary of a mesh: changes go to its log, and misses and accesses to its fetcher.
type meshPeers struct {
	*mesh.Mesh
	*fetch.Fetcher
}

func (e *endpoint) peers() meshPeers { return meshPeers{e.mesh, e.fetcher} }

// unconnected is the auxiliary of an observed region, which neither sends nor asks.
type unconnected struct{}

// Note does nothing.
func (unconnected) Note(cache.Change) {}

// Fetch finds nothing.
func (unconnected) Fetch(context.Context, string, string) (cache.Element, bool, error) {
	return cache.Element{}, false, nil
}

// newest is the mesh for regions of sessions: it waits for the answers of all peers
// and takes the newest, in which a removal counts. Java nodes have no versions to
// compare, and are not asked.
type newest struct{ meshPeers }

// Fetch returns the newest version that any linked peer has, unless that is a
// removal. A peer that is sick, or does not answer in time, is left out.
func (n newest) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	e, known := n.NewestOfHealthy(ctx, region, key)
	return e, known && e.State == cache.Live, nil
}

// withJava is the mesh with Java nodes, which are asked for what no member has.
type withJava struct {
	meshPeers
	java *link.Links
}

// Fetch asks all mesh peers at once, and then all Java nodes.
func (a withJava) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	el, ok, err := a.Fetcher.Fetch(ctx, region, key)
	if ok || err != nil {
		return el, ok, err
	}
	return a.java.Fetch(ctx, region, key)
}
