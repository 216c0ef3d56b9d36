// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"strings"
	"testing"
)

// outlineOf builds a prefix tree from keys of 100 bytes each, and formats its largest prefixes. For example,
// "-user:|*:cart=3000" is the pattern user:*:cart with 3000 keys. Each dash is one level of nesting, and the bar
// marks the end of the literal part.
func outlineOf(keys int, key func(i int) string) (text string, tree *prefixTree) {
	tree = newPrefixTree()
	for i := range keys {
		tree.add(key(i), Amount{Keys: 1, Bytes: 100})
	}
	var lines []string
	for _, p := range outline(largestBranches(outlineBranch{node: tree.root, factor: 1}.below())) {
		lines = append(lines, fmt.Sprintf("%s%s|%s=%d", strings.Repeat("-", p.Depth), p.Text[:p.Exact], p.Text[p.Exact:], p.Keys))
	}
	return strings.Join(lines, " "), tree
}

func TestOutline(t *testing.T) {
	for _, c := range []struct {
		name string
		keys int
		key  func(i int) string
		want string
	}{
		{"Django", 6000, func(i int) string {
			return fmt.Sprintf([]string{":1:django.contrib.sessions.cache%x", ":1:django.contrib.sessions.cache%x", ":1:django.contrib.sessions.cache%x",
				":1:views.decorators.cache.cache_page.%x.en", ":1:views.decorators.cache.cache_page.%x.de", ":1:price:%d"}[i%6], i)
		}, ":1:|=6000 -:1:django.contrib.sessions.|*=3000 -:1:views.decorators.cache.cache_page.|*=2000 -:1:price:|*=1000"},
		{"ids in the middle", 9000, func(i int) string { return fmt.Sprint("user:", i/3, ":", []string{"cart", "mail:in", "mail:out"}[i%3]) },
			"user:|*:=9000 -user:|*:mail:=6000 --user:|*:mail:in=3000 --user:|*:mail:out=3000 -user:|*:cart=3000"},
		{"a key that is a prefix too", 3, func(i int) string { return []string{"a:", "a:b", ""}[i] }, "a:|=2 -a:b|=1"},
		{"separators within ids", 3000, func(i int) string { return fmt.Sprintf("sess:%x_%d", i, i%2) }, "sess:|*=3000"},
		{"prefixes that end in a hyphen", 900, func(i int) string {
			id := uint32(i) * 2654435761
			return []string{fmt.Sprintf("celery-task-meta-%08x-41d4-%x", id, i), fmt.Sprintf("celery-task-meta-%08x-9a7c-%x", id, i), fmt.Sprint("user-", i)}[i%3]
		}, "celery-task-meta-|*=600 user-|*=300"},
		{"a long part", 1, func(int) string { return "a:" + strings.Repeat("x", maxPart+1) }, "a:|*=1"},
	} {
		if got, _ := outlineOf(c.keys, c.key); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// A prefix with many keys is reported even if 20,000 single-key prefixes were seen first. This can happen because the
// store yields its oldest keys first.
func TestLatePrefixIsFound(t *testing.T) {
	got, _ := outlineOf(30_000, func(i int) string {
		if i < 20_000 {
			return fmt.Sprint("tenant", i, ":k")
		}
		return fmt.Sprint("large:", i)
	})
	var keys int
	_, rest, _ := strings.Cut(got, " large:|*=")
	fmt.Sscan(rest, &keys)
	if keys <= 10_000-admitEvery {
		t.Errorf("outline = %s, want the prefix large: with about 10000 keys", got)
	}
}

func TestPrefixesAreBounded(t *testing.T) {
	got, tree := outlineOf(100_000, func(i int) string { return strings.Join(strings.Split(fmt.Sprintf("%07d", i*7919), ""), ":") })
	var count func(n *prefixNode) int
	count = func(n *prefixNode) (nodes int) {
		for _, c := range n.children {
			nodes += 1 + count(c)
		}
		return nodes
	}
	if nodes, lines := count(tree.root), len(strings.Fields(got)); nodes != maxNodes || lines > maxPrefixes || lines < maxPrefixes-maxBranches {
		t.Errorf("%d nodes, %d lines; want maxNodes and about maxPrefixes", nodes, lines)
	}
}
