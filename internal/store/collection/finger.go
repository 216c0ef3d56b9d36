// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"math/bits"
	"runtime"
	"unsafe"
)

// A Finger is where a member was last seen in the tree of names. A write of an existing member
// follows it instead of searching again. It is checked at each use, so a stale one is harmless.
type Finger struct {
	leaf *node
	i    int
}

// Point sets the finger of a collection that may be changed in place.
func (c *Collection) Point(f Finger) { c.finger = f }

// pointed returns the item at the finger if that has the name, else nil. A leaf of the
// collection's owner is either in its tree or empty.
func (c *Collection) pointed(name string) *item {
	f := c.finger
	if f.leaf == nil || f.leaf.owner != c.owner || f.i >= len(f.leaf.items) {
		return nil
	}
	at := &f.leaf.items[f.i]
	if at.member.Name != name {
		return nil
	}
	return at
}

// getPointing is Get for a collection that may be changed in place.
func (c *Collection) getPointing(name string) (value string, ok bool) {
	if at := c.pointed(name); at != nil {
		return at.member.Value, true
	}
	for n, key := c.byName, c.kind.key(name); n != nil; {
		i, found := n.seek(key, name)
		if n.children != nil {
			n = n.children[i].node
			continue
		}
		c.finger = Finger{n, i}
		if found {
			return n.items[i].member.Value, true
		}
		break
	}
	return "", false
}

// WarmAtOnce is the most names that Warm takes.
const WarmAtOnce = 32

// Cold reports whether Warm pays: the collection is large, and is not only used at its ends.
func (c *Collection) Cold() bool { return c.Len() >= 1024 && c.kind != List && c.kind != Stream }

// Warm searches several names at once, and stores their fingers. In a large collection each search
// waits for three or four dependent cache misses; here those of all names overlap.
//
// With 100,000 members and pipelines of 16, a node serves 1.9 times as many SADD with it, 1.6 times
// as many HSET and 1.3 times as many ZADD (benchmarks/resp). BenchmarkWarm measures it alone.
func (c *Collection) Warm(names []string, fingers *[WarmAtOnce]Finger) {
	if c.Len() == 0 {
		return
	}
	var keys [WarmAtOnce]uint64
	for i, name := range names {
		keys[i] = c.kind.key(name)
	}
	c.byName.descend(keys[:len(names)], fingers)
	if c.kind == SortedSet {
		for i, f := range fingers[:len(names)] {
			keys[i] = prefix(f.leaf.items[f.i].member.Value)
		}
		c.byScore.descend(keys[:len(names)], new([WarmAtOnce]Finger))
	}
}

// descend goes down to the items nearest to some keys, level by level, and loads their members.
func (n *node) descend(keys []uint64, fingers *[WarmAtOnce]Finger) {
	at, loaded := fingers[:len(keys)], uint64(0)
	for i := range at {
		at[i] = Finger{n, n.lastUpTo(keys[i])}
	}
	for ; n.children != nil; n = n.children[0].node { // all leaves are at one depth
		for i, f := range at {
			at[i].leaf = f.leaf.children[f.i].node
			loaded += uint64(len(at[i].leaf.items))
		}
		for _, f := range at {
			items := f.leaf.items
			loaded += items[len(items)/6].key + items[len(items)/2].key + items[len(items)*5/6].key
		}
		for i, f := range at {
			at[i].i = f.leaf.lastUpTo(keys[i])
		}
	}
	for _, f := range at {
		if name := f.leaf.items[f.i].member.Name; name != "" {
			loaded += uint64(name[len(name)-1])
		}
	}
	runtime.KeepAlive(loaded)
}

// lastUpTo returns the index of the last item up to a key, or 0. It has no branch on the keys:
// a misprediction would cancel the loads of the searches that follow.
func (n *node) lastUpTo(key uint64) (i int) {
	items := n.items
	for size := len(items); size > 1; size -= size / 2 {
		_, above := bits.Sub64(key, items[i+size/2].key, 0)
		i += size / 2 & (int(above) - 1)
	}
	return i
}

// RootDepth is the number of dependent loads that reach the members of a small collection.
const RootDepth = 4

// RootAddresses returns what the load of a depth reads, for prefetching; 0 is nothing. It reads
// single words, so it may race with a change.
//
//go:norace
func (c *Collection) RootAddresses(depth int) (at [3]uintptr) {
	if p := uintptr(unsafe.Pointer(c)); depth == 0 {
		return [3]uintptr{p, p + 64, p + 128}
	}
	for i, n := range [...]*node{c.byName, c.byScore} {
		at[i] = uintptr(unsafe.Pointer(n))
		if n == nil || depth == 1 {
			continue
		}
		first := unsafe.SliceData(n.items)
		at[i] = uintptr(unsafe.Pointer(first))
		if first != nil && depth == 3 {
			at[i] = uintptr(unsafe.Pointer(first.member))
		}
	}
	return at
}
