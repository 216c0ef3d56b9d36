// SPDX-License-Identifier: Apache-2.0

package store

import "github.com/tidwall/btree"

// A timedKey is a key together with a time, in Unix ms.
type timedKey struct {
	at  int64
	key string
}

func (a timedKey) before(b timedKey) bool {
	return a.at < b.at || (a.at == b.at && a.key < b.key)
}

// timedKeys is a set of keys, sorted by time. It is not safe for concurrent use.
//
// Go compiles all methods of a generic type again in every package that can reach the type through
// a field or an inlined function. The B-tree is therefore hidden in an interface value, behind
// functions that are not inlined. Unlike an interface's methods, these functions do not make their
// arguments escape to the heap.
type timedKeys struct{ tree any }

func treeOf(k *timedKeys) *btree.BTreeG[timedKey] { return k.tree.(*btree.BTreeG[timedKey]) }

// newTimedKeys returns an empty set whose B-tree has the given degree.
//
//go:noinline
func newTimedKeys(degree int) *timedKeys {
	return &timedKeys{btree.NewBTreeGOptions(timedKey.before, btree.Options{Degree: degree, NoLocks: true})}
}

//go:noinline
func (k *timedKeys) Set(item timedKey) { treeOf(k).Set(item) }

//go:noinline
func (k *timedKeys) Delete(item timedKey) { treeOf(k).Delete(item) }

//go:noinline
func (k *timedKeys) Clear() { treeOf(k).Clear() }

//go:noinline
func (k *timedKeys) Min() (first timedKey, found bool) { return treeOf(k).Min() }

//go:noinline
func (k *timedKeys) Ascend(from timedKey, yield func(timedKey) bool) { treeOf(k).Ascend(from, yield) }
