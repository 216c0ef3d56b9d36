// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/internal/base/valuecodec"

// WarmAtOnce is the maximum number of names that may be passed to Warm.
const WarmAtOnce = 32

// Cold reports whether calling Warm is worthwhile: the collection is large, and is not a list or
// stream, which are mostly accessed at their ends.
func (c *Collection) Cold() bool { return c.Len() >= 1024 && !c.members.order.numbered() }

// Warm loads the leaves for several names into the CPU cache, one tree level at a time. The
// collection must be Cold. A single lookup waits for three or four dependent cache misses; Warm
// overlaps the misses of all the names. BenchmarkWarm measures the effect.
func (c *Collection) Warm(names []string) {
	root := c.members.root
	if c.kind == SortedSet {
		root = c.index.root
	}
	var keys [WarmAtOnce]uint64
	var nodes [WarmAtOnce]*treeNode
	for i, name := range names {
		keys[i], nodes[i] = hashKey(name), root
	}
	for ; root.children != nil; root = root.children[0].node { // all leaves are at the same depth
		for i, name := range names {
			nodes[i] = nodes[i].children[nodes[i].childFor(keys[i], name)].node
		}
	}
	for _, leaf := range nodes[:len(names)] {
		leaf.prefetch()
	}
}

// warmWrites calls Warm for the members that the next few operations set or remove.
func (c *Collection) warmWrites(operations valuecodec.Reader) {
	names := make([]string, 0, WarmAtOnce)
	for op := operations.Byte(); (op == opSet || op == opRemove) && len(names) < WarmAtOnce; op = operations.Byte() {
		names = append(names, operations.Text())
		if op == opSet {
			operations.Text()
		}
	}
	if len(names) > 1 {
		c.Warm(names)
	}
}
