// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/engine"
	"lateral/internal/regions/jcs/link"
	"lateral/internal/regions/jcs/resolve"
)

func (n *Node) javaSamples() (all []link.Sample) {
	for _, e := range n.endpoints {
		if e.Java != nil {
			all = append(all, e.Java.Links.Samples()...)
		}
	}
	return all
}

// Resolve interprets c.Key as text that a person has typed, and returns the stored keys that the
// text may mean:
//
//   - the text itself
//   - the Java objects that cache.KeyText displays as that text
//   - for text of the form CONTEXT:ID, the Java object that Open-Xchange uses as the key for that
//     context and ID
//
// Resolve changes nothing. Resolving the name of a Java object scans the region, and the first
// removal by CONTEXT:ID may query the Java nodes.
func (n *Node) Resolve(ctx context.Context, c cache.Command) (cache.Resolution, error) {
	if n.local.Closed.Load() {
		return cache.Resolution{}, cache.ErrClosed
	}
	r, err := n.regions.get(c.Region)
	if err != nil {
		return cache.Resolution{}, err
	}
	if cache.NeedsEscape(c.Key) && c.Op != cache.RemovePrefix && c.Op != cache.RemoveAll && c.Op != cache.RemoveGroup {
		return cache.Resolution{Keys: []string{c.Key}}, nil // Java has no such key
	}
	known := resolve.Region{Name: c.Region, OpenXchange: n.HasRegion(resolve.MarkerRegion), Samples: n.javaSamples, Do: n.Do,
		Holds: r.HasKey, Database: r.Cache == nil}
	for _, links := range r.javaLinks() {
		known.Java = append(known.Java, links)
	}
	return known.Resolve(ctx, c)
}

// JavaRemovals returns the latest removals that Java nodes have sent for a region, the oldest
// first. The pattern is a regular expression that the whole key must match; "" matches every key.
// An endpoint remembers 4 MiB of removals.
func (n *Node) JavaRemovals(region, pattern string) ([]cache.JavaRemoval, error) {
	if n.local.Closed.Load() {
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

func (e *endpoint) javaRegions() (out []link.Region) {
	for _, m := range e.boundRegions() {
		if m.Cache != nil {
			out = append(out, javaRegion{&m.Replica})
		}
	}
	return out
}

// javaRegion returns the cache region that a Java node refers to. Java nodes have no access to databases.
func (e *endpoint) javaRegion(name string) (link.Region, bool) {
	m := e.replica(name)
	if m == nil {
		return nil, false
	}
	if m.Cache == nil {
		m.usedByJavaAt.Store(e.n.local.Now())
		return nil, false
	}
	return javaRegion{&m.Replica}, true
}

// javaLinks returns the links to the Java nodes that may share the region.
func (m *Region) javaLinks() []*link.Links {
	if m.Cache == nil {
		return nil
	}
	return m.Cache.JavaLinks()
}

// javaUseMemory is how long status reports that a Java node has tried to use a database.
const javaUseMemory = 10 * time.Minute

// javaNodeWithDatabase describes a Java node that announces or has recently used a database, or returns "".
func (m *Region) javaNodeWithDatabase() string {
	if m.Replicator == nil || m.endpoints[0].Java == nil {
		return ""
	}
	if addr := m.endpoints[0].Java.Links.Sharer(m.Name()); addr != "" {
		return "the Java node " + addr
	}
	if at := m.usedByJavaAt.Load(); at != 0 && m.n.local.Now()-at < javaUseMemory.Milliseconds() {
		return "a Java node"
	}
	return ""
}

// A javaRegion is a region as Java nodes see it.
type javaRegion struct{ *engine.Replica }

func (r javaRegion) Apply(now int64, c cache.Command) (cache.Reply, error) {
	return r.ApplyForJava(now, c)
}

// AskJava asks every Java node that shares a region what it holds in memory and on disk. The only
// other calls that query Java nodes are a Get or a Touch that misses, if AllowGet and PutOnlyMode
// permit it. See package lateral.
//
// Like getKeySet in JCS, AskJava ignores those two settings, whose purpose is to limit the cost of
// a miss.
func (n *Node) AskJava(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error) {
	if n.local.Closed.Load() {
		return nil, cache.ErrClosed
	}
	if c.Op != cache.Keys && c.Op != cache.GetMatching {
		return nil, fmt.Errorf("%s cannot be sent to Java nodes: only keys and get-matching can", c.Op)
	}
	r, err := n.regions.get(c.Region)
	if err != nil {
		return nil, err
	}
	if r.Cache == nil {
		return []cache.JavaHeld{}, nil
	}
	return r.Cache.AskJava(ctx, c)
}
