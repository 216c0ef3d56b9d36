// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// A Prefix is a line in the outline of the keys. It is followed by the lines below it, which have a greater Depth.
type Prefix struct {
	Amount
	Region string `json:"region"`
	Text   []byte `json:"text"`  // a star stands for any of many small parts, such as the ids in user:*:cart
	Exact  int    `json:"exact"` // how many bytes of Text precede the first such star
	Depth  int    `json:"depth"`
}

// A prefixTree sums keys by their parts. Its size is bounded however many different parts there are: a node that gets too
// many children folds the small ones into a star.
type prefixTree struct {
	root  *prefixNode
	nodes int
}

type prefixNode struct {
	Amount
	children map[string]*prefixNode // by their part
	folded   bool                   // it has had more children than it keeps
	newParts int                    // new parts that it has seen since
}

// The stars. Only after a colon is the rest of a key told apart: other separators also occur within random ids.
const (
	anyFolder = "*:"
	anyRest   = "*"
)

const (
	maxChildren  = 256 // of a node
	keptChildren = 64  // by a fold
	maxNodes     = 50_000
	maxDepth     = 10
	maxPart      = 128 // bytes
	// A folded node admits one new part in admitEvery, and each that is so many times larger than its average key. A part
	// that many keys have soon gets in, and ids cost few allocations.
	admitEvery = 16

	maxPrefixes = 300 // lines of the outline
	maxBranches = 12  // below a line, without stars
	// Among more than maxBranches, a part is shown only if it has 1/minShare of its parent's bytes.
	minShare = 100
)

func newPrefixTree() *prefixTree { return &prefixTree{root: new(prefixNode)} }

// nextPart returns the start of a text up to a colon, or else up to another separator, or else all of it. A separator
// at the very start does not count, since Django's keys begin with ":1:".
func nextPart(text string) string {
	for _, separators := range []string{":", "/|._"} {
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

// admits reports whether a new part gets a node of its own, and makes room for it.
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

// child finds or makes one. It returns nil if the tree is full.
func (t *prefixTree) child(n *prefixNode, part string) *prefixNode {
	c := n.children[part]
	if c != nil || t.nodes >= maxNodes {
		return c
	}
	if n.children == nil {
		n.children = map[string]*prefixNode{}
	}
	c = new(prefixNode)
	n.children[strings.Clone(part)] = c // the key shares its memory with the value
	t.nodes++
	return c
}

// parts returns those of the children, the largest first.
func (n *prefixNode) parts() []string {
	return slices.SortedFunc(maps.Keys(n.children), func(a, b string) int {
		return cmp.Or(cmp.Compare(n.children[b].Bytes, n.children[a].Bytes), cmp.Compare(a, b))
	})
}

// fold keeps at most so many children that have at least so many bytes, and moves the others into the stars.
func (t *prefixTree) fold(n *prefixNode, keep int, least int64) {
	n.folded = true
	for i, part := range slices.DeleteFunc(n.parts(), isStar) {
		if c := n.children[part]; i >= keep || c.Bytes < least {
			delete(n.children, part)
			t.move(c, n, starFor(part))
		}
	}
}

// move adds a node that has left the tree, with all below it, to a child of parent.
func (t *prefixTree) move(n, parent *prefixNode, part string) {
	t.nodes--
	var to *prefixNode
	if parent != nil {
		to = t.child(parent, part)
	}
	if to != nil {
		to.add(n.Amount)
	}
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

// A outlineBranch is a node on its way into the outline.
type outlineBranch struct {
	node   *prefixNode
	region string
	factor float64 // from the keys that were scanned to all

	text     string
	exact    int
	children []outlineBranch // once they are listed
}

func (b outlineBranch) amount() Amount { return b.node.times(b.factor) }

func (b outlineBranch) descend(part string) outlineBranch {
	if b.exact == len(b.text) && !isStar(part) {
		b.exact += len(part)
	}
	b.node, b.text, b.children = b.node.children[part], b.text+part, nil
	return b
}

// parts returns those that are worth a line.
func (b outlineBranch) parts() []string {
	if len(b.node.children) > maxBranches {
		new(prefixTree).fold(b.node, maxBranches, b.node.Bytes/minShare) // the nodes need no counting any more
	}
	return b.node.parts()
}

// below returns the lines under a branch. A part that all keys share gets no line of its own, so that
// ":1:django.contrib.sessions.*" is one step.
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

// outline lists branches, and what is below them. While there is room it opens the largest one that is still closed.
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
