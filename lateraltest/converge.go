// SPDX-License-Identifier: Apache-2.0

package lateraltest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral"
	"lateral/internal/base/cache"
)

// AssertConverged waits until the running nodes agree, and fails the test if they do not within two
// minutes (of virtual time, inside a bubble). They agree when the mesh is complete, every write has
// been applied on every node, and each replicated region holds the same elements everywhere.
// Invalidated regions may hold different elements, so for them it checks only that every removal
// has arrived.
//
// Elements that expire in the meantime do not count as differences. The program under test should
// have stopped writing.
func (c *Cluster) AssertConverged() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), convergeMax)
	defer cancel()
	for {
		why := c.disagreement(ctx)
		if why == "" {
			return
		}
		select {
		case <-ctx.Done():
			c.t.Fatalf("lateraltest: after %v the nodes do not agree: %s", convergeMax, why)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// disagreement describes how the running nodes differ, or returns "" if they agree.
func (c *Cluster) disagreement(ctx context.Context) string {
	nodes := c.running()
	for _, n := range nodes {
		st := n.Mesh()
		if len(st.Missing) > 0 || st.Nodes != len(nodes) {
			return fmt.Sprintf("the mesh is not complete: %d of %d nodes, %d of %d links", st.Nodes, len(nodes), st.Present, st.Expected)
		}
	}
	if len(nodes) < 2 {
		return "" // a node agrees with itself
	}
	// Wait for the writes in flight, and then compare the replicas.
	for _, n := range nodes {
		short, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := n.Barrier(short)
		cancel()
		if err != nil {
			return "what was written is not applied everywhere: " + err.Error()
		}
	}
	v, err := nodes[0].Verify(ctx, "", false)
	if err != nil {
		return err.Error()
	}
	var out []string
	for _, r := range v.Regions {
		switch have := holders(nodes, r.Region); {
		case r.Verdict != cache.Equal && !isHeldByOneNode(r):
			out = append(out, verdictText(r))
		// The nodes may not have told each other yet about a region that was just created.
		case len(r.Members) < have:
			out = append(out, fmt.Sprintf("region %s is held by %d nodes, of which %d know of each other", r.Region, have, len(r.Members)))
		}
	}
	return strings.Join(out, "; ")
}

// holders counts the nodes that have a region.
func holders(nodes []*lateral.Node, region string) (n int) {
	for _, node := range nodes {
		if slices.ContainsFunc(node.Status().Regions, func(r cache.RegionStatus) bool { return r.Region == region }) {
			n++
		}
	}
	return n
}

// isHeldByOneNode reports whether a region has only one member, so that there is nothing to compare
// it with.
func isHeldByOneNode(r cache.RegionVerdict) bool {
	return r.Verdict == cache.Unknown && len(r.Members) == 1
}

// verdictText summarizes a verdict in one line, with each member's state for the first few keys
// that differ.
func verdictText(r cache.RegionVerdict) string {
	b := &strings.Builder{}
	fmt.Fprintf(b, "region %s is %s", r.Region, r.Verdict)
	for _, w := range r.Why {
		fmt.Fprintf(b, ", %s", w)
	}
	for i, d := range r.Differences {
		if i == 5 {
			fmt.Fprintf(b, ", and %d more", r.Total-i)
			break
		}
		fmt.Fprintf(b, ", key %q: %v", cache.KeyText(d.Raw), d.Held)
	}
	return b.String()
}
