// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"github.com/tidwall/btree"

	"lateral/internal/base/cache"
)

// An indexEntry is an item of an elementIndex. order is the hash of the key or an expiry time,
// depending on the index.
type indexEntry struct {
	order uint64
	key   string
	*cache.Element
}

// An elementIndex is a copy-on-write B-tree of elements, sorted by order and then by key.
//
// The tree's generic type is hidden in an interface value, behind functions that are not inlined.
// Otherwise every package that imports this package would compile the tree's methods again.
type elementIndex struct{ tree any }

func treeOf(x elementIndex) *btree.BTreeG[indexEntry] { return x.tree.(*btree.BTreeG[indexEntry]) }

//go:noinline
func newElementIndex() elementIndex {
	less := func(a, b indexEntry) bool { return a.order < b.order || (a.order == b.order && a.key < b.key) }
	return elementIndex{btree.NewBTreeGOptions(less, btree.Options{Degree: 16, NoLocks: true})}
}

//go:noinline
func (x elementIndex) Copy() elementIndex { return elementIndex{treeOf(x).Copy()} }

//go:noinline
func (x elementIndex) Len() int { return treeOf(x).Len() }

//go:noinline
func (x elementIndex) Get(e indexEntry) (stored indexEntry, found bool) { return treeOf(x).Get(e) }

//go:noinline
func (x elementIndex) Min() (first indexEntry, found bool) { return treeOf(x).Min() }

//go:noinline
func (x elementIndex) Set(e indexEntry) (old indexEntry, found bool) { return treeOf(x).Set(e) }

//go:noinline
func (x elementIndex) Delete(e indexEntry) (old indexEntry, found bool) { return treeOf(x).Delete(e) }

//go:noinline
func (x elementIndex) Clear() { treeOf(x).Clear() }

//go:noinline
func (x elementIndex) Scan(yield func(indexEntry) bool) { treeOf(x).Scan(yield) }

//go:noinline
func (x elementIndex) Ascend(from indexEntry, yield func(indexEntry) bool) {
	treeOf(x).Ascend(from, yield)
}
