// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"

	"lateral/cache"
	"lateral/internal/regions/jcs/link"
	"lateral/internal/regions/jcs/resolve"
	"lateral/internal/regions/jcs/resolve/openxchange"
)

func (m *memoryEngine) javaLinks() (all []*link.Links) {
	for _, e := range m.endpoints {
		if e.java != nil {
			all = append(all, e.java.links)
		}
	}
	return all
}

func (m *memoryEngine) hasKey(key string) bool {
	_, held := m.Peek(m.n.now(), key)
	if !held && len(m.disks) > 0 {
		_, held = m.Stored(key)
	}
	return held
}

func (m *memoryEngine) isDatabase() bool { return m.db != nil }

func (n *Node) javaSamples() (all []link.Sample) {
	for _, e := range n.endpoints {
		if e.java != nil {
			all = append(all, e.java.links.Samples()...)
		}
	}
	return all
}

// Resolve returns the keys that the typed key of a command stands for. See package lateral.
func (n *Node) Resolve(ctx context.Context, c cache.Command) (cache.Resolution, error) {
	if n.closed.Load() {
		return cache.Resolution{}, cache.ErrClosed
	}
	r, err := n.regions.get(c.Region)
	if err != nil {
		return cache.Resolution{}, err
	}
	known := resolve.Region{Name: c.Region, OpenXchange: n.HasRegion(openxchange.MarkerRegion), Samples: n.javaSamples, Do: n.Do,
		Holds: r.hasKey, Database: r.isDatabase()}
	for _, links := range r.javaLinks() {
		known.Java = append(known.Java, links)
	}
	return known.Resolve(ctx, c)
}

// JavaRemovals returns the latest removals that Java nodes have sent for a region. See package lateral.
func (n *Node) JavaRemovals(region, pattern string) ([]cache.JavaRemoval, error) {
	if n.closed.Load() {
		return nil, cache.ErrClosed
	}
	matches, err := cache.KeyPattern(pattern)
	if err != nil {
		return nil, err
	}
	r, err := n.regions.get(region)
	if err != nil {
		return nil, err
	}
	all := []cache.JavaRemoval{}
	for _, links := range r.javaLinks() {
		all = append(all, links.Removals(region, matches)...)
	}
	slices.SortStableFunc(all, func(a, b cache.JavaRemoval) int { return a.At.Compare(b.At) })
	return all, nil
}
