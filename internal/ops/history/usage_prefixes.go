// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// A Prefix is one line in the outline of memory usage by key prefix. In a list, each line is
// followed by its children, which have a greater Depth.
type Prefix struct {
	Amount
	Region string `json:"region"`
	// Text is the key prefix. A * in it is a wildcard for many rarely used name segments, such as
	// the IDs in user:*:cart.
	Text []byte `json:"text"`
	// Exact is the length of Text up to its first wildcard, or the whole length if it has no
	// wildcard.
	Exact int `json:"exact"`
	Depth int `json:"depth"`
}

// A prefixTree sums up memory usage by key prefix. Keys are split into parts at separators, so that
// "user:42:cart" has the path "user:", "42:", "cart". To bound the tree's size, a node with too
// many children folds the small children into a single wildcard child, called a star.
type prefixTree struct {
	root  *prefixNode
	nodes int
}

type prefixNode struct {
	Amount
	children map[string]*prefixNode // keyed by the next part of the key, such as "user:"
	folded   bool                   // some children have been merged into a wildcard child; see fold
	newParts int                    // parts without a child that were seen since the first fold
}

// The two wildcard parts, called stars. anyFolder replaces a part that ends in a colon, and the
// rest of the key is still split into parts. anyRest replaces the whole rest of the key. It is used
// for all other parts, because separators such as "_" and "/" also occur inside random IDs.
const (
	anyFolder = "*:"
	anyRest   = "*"
)

const (
	maxChildren  = 256 // per node
	keptChildren = 64  // the children that remain after the rest are merged into wildcards
	maxNodes     = 50_000
	maxDepth     = 10
	maxPart      = 128 // bytes
	// Once a node has had too many children, only one in admitEvery new parts gets a child of its
	// own. A part that many keys share therefore gets a child soon, while unique IDs cause few
	// allocations. The exception is a key that is admitEvery times larger than the node's average
	// key, whose part always gets a child.
	admitEvery = 16

	maxPrefixes = 300 // lines of the outline
	maxBranches = 12  // children per line of the outline, not counting wildcards
	// If a line has more than maxBranches children, a child is shown only if it has at least
	// 1/minShare of the line's bytes.
	minShare = 100
)

func newPrefixTree() *prefixTree { return &prefixTree{root: new(prefixNode)} }

// nextPart returns the first part of text, including its separator. The part ends at the first
// colon, or if there is none at the first other separator, or else at the end of text. A separator
// in the first position does not count, because Django's keys begin with ":1:".
func nextPart(text string) string {
	for _, separators := range []string{":", "/|._-"} {
		if i := strings.IndexAny(text[1:], separators); i >= 0 {
			return text[:i+2]
		}
	}
	return text
}

func starFor(part string) string {
	if strings.HasSuffix(part, ":") {
		return anyFolder
	}
	return anyRest
}

func isStar(part string) bool { return part == anyFolder || part == anyRest }

func (t *prefixTree) add(key string, a Amount) {
	n := t.root
	n.add(a)
	for depth := 0; key != "" && depth < maxDepth; depth++ {
		part := nextPart(key)
		key = key[len(part):]
		if n.children[part] == nil && !t.admits(n, part, a) {
			part = starFor(part)
		}
		n = t.child(n, part)
		if n == nil {
			return
		}
		n.add(a)
		if part == anyRest {
			return
		}
	}
}

// admits reports whether a part that n has no child for should get a child of its own, instead of
// being counted under a wildcard. If so, and n already has maxChildren children, admits first
// merges the small children into wildcards.
func (t *prefixTree) admits(n *prefixNode, part string, a Amount) bool {
	if len(part) > maxPart {
		return false
	}
	if n.folded {
		n.newParts++
		if n.newParts%admitEvery != 0 && a.Bytes < admitEvery*n.Bytes/n.Keys {
			return false
		}
	}
	if len(n.children) >= maxChildren {
		t.fold(n, keptChildren, 0)
	}
	return true
}

// child returns n's child for part, creating it if necessary. It returns nil if the child does not
// exist and the tree is full.
func (t *prefixTree) child(n *prefixNode, part string) *prefixNode {
	c := n.children[part]
	if c != nil || t.nodes >= maxNodes {
		return c
	}
	if n.children == nil {
		n.children = map[string]*prefixNode{}
	}
	c = new(prefixNode)
	// Clone the part, because the key shares its memory with the value and would keep it alive.
	n.children[strings.Clone(part)] = c
	t.nodes++
	return c
}

// parts returns the parts of n's children, sorted by size, largest first.
func (n *prefixNode) parts() []string {
	return slices.SortedFunc(maps.Keys(n.children), func(a, b string) int {
		return cmp.Or(cmp.Compare(n.children[b].Bytes, n.children[a].Bytes), cmp.Compare(a, b))
	})
}

// fold merges n's small children into its wildcard children. A child stays separate only if it is
// among the maxKept largest children, and has at least minBytes bytes.
func (t *prefixTree) fold(n *prefixNode, maxKept int, minBytes int64) {
	n.folded = true
	for i, part := range slices.DeleteFunc(n.parts(), isStar) {
		if c := n.children[part]; i >= maxKept || c.Bytes < minBytes {
			delete(n.children, part)
			t.move(c, n, starFor(part))
		}
	}
}

// move merges the detached subtree n into parent's child for part. If parent is nil, the subtree is
// only subtracted from the node count.
func (t *prefixTree) move(n, parent *prefixNode, part string) {
	t.nodes--
	var to *prefixNode
	if parent != nil {
		to = t.child(parent, part)
	}
	if to != nil {
		to.add(n.Amount)
	}
	// The wildcard anyRest stands for the whole rest of a key and has no children, so the nodes
	// below n are discarded.
	if part == anyRest {
		to = nil
	}
	for below, c := range n.children {
		if to != nil && to.children[below] == nil && len(to.children) >= maxChildren {
			below = starFor(below)
		}
		t.move(c, to, below)
	}
}

// An outlineBranch is a tree node that is a candidate for a line in the outline.
type outlineBranch struct {
	node   *prefixNode
	region string
	// factor is the region's number of keys divided by the number that were scanned. It
	// extrapolates the scanned amounts to the whole region.
	factor float64

	text     string
	exact    int
	children []outlineBranch // set once the branch is expanded
}

func (b outlineBranch) amount() Amount { return b.node.times(b.factor) }

func (b outlineBranch) descend(part string) outlineBranch {
	if b.exact == len(b.text) && !isStar(part) {
		b.exact += len(part)
	}
	b.node, b.text, b.children = b.node.children[part], b.text+part, nil
	return b
}

// parts returns the key parts of b's children, largest first. If there are more than maxBranches
// children, it first merges the small children into wildcards.
func (b outlineBranch) parts() []string {
	if len(b.node.children) > maxBranches {
		// fold needs a tree only to count its nodes, and that count no longer matters here.
		new(prefixTree).fold(b.node, maxBranches, b.node.Bytes/minShare)
	}
	return b.node.parts()
}

// below returns the lines directly under b. A part that all keys of a line share is appended to
// that line instead of getting its own, so that ":1:django.contrib.sessions.*" is a single line.
func (b outlineBranch) below() (lines []outlineBranch) {
	for _, part := range b.parts() {
		line := b.descend(part)
		for {
			parts := line.parts()
			if len(parts) != 1 || line.node.children[parts[0]].Keys != line.node.Keys {
				break
			}
			line = line.descend(parts[0])
		}
		lines = append(lines, line)
	}
	return lines
}

func largestBranches(list []outlineBranch) []outlineBranch {
	slices.SortStableFunc(list, func(a, b outlineBranch) int { return cmp.Compare(b.amount().Bytes, a.amount().Bytes) })
	return firstN(list, maxRanked)
}

// outline returns the lines for the top-level branches and their descendants. It repeatedly expands
// the largest unexpanded branch, provided that the total stays within maxPrefixes lines.
func outline(tops []outlineBranch) []Prefix {
	var closed []*outlineBranch
	room := maxPrefixes
	list := func(branches []outlineBranch) {
		room -= len(branches)
		for i := range branches {
			closed = append(closed, &branches[i])
		}
	}
	for list(tops); len(closed) > 0; {
		b := slices.MaxFunc(closed, func(a, b *outlineBranch) int { return cmp.Compare(a.amount().Bytes, b.amount().Bytes) })
		closed = slices.DeleteFunc(closed, func(other *outlineBranch) bool { return other == b })
		if lines := b.below(); len(lines) <= room {
			b.children = lines
			list(lines)
		}
	}
	return appendLines(nil, tops, 0)
}

func appendLines(lines []Prefix, branches []outlineBranch, depth int) []Prefix {
	for _, b := range branches {
		lines = append(lines, Prefix{b.amount(), b.region, []byte(b.text), b.exact, depth})
		lines = appendLines(lines, b.children, depth+1)
	}
	return lines
}
