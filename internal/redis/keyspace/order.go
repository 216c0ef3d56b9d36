// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"

	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// FewMembers is the size up to which Redis keeps a collection as an array. Programs have come
// to rely on what follows: one call of a scan returns all of it, and integers come sorted.
const FewMembers = 128

// SortIfFew sorts a few members: integers by value and first, others by name.
func SortIfFew(members []collection.Member) []collection.Member {
	if len(members) > FewMembers {
		return members
	}
	number := func(m collection.Member) int64 {
		if m.Name == "" || m.Name[0] > '9' {
			return math.MaxInt64
		}
		if n, ok := wire.ParseInt([]byte(m.Name)); ok {
			return n
		}
		return math.MaxInt64
	}
	slices.SortFunc(members, func(a, b collection.Member) int {
		return cmp.Or(cmp.Compare(number(a), number(b)), strings.Compare(a.Name, b.Name))
	})
	return members
}

// isListedSorted reports whether a collection is small, and has no order of its own.
func isListedSorted(all *collection.Collection) bool {
	unordered := all.Kind() == collection.Set || (all.Kind() == collection.Hash && !all.KeepsOrder())
	return unordered && all.Len() <= FewMembers
}

// Listed returns all members in the order in which replies have them.
func Listed(all *collection.Collection) []collection.Member {
	members := slices.AppendSeq(make([]collection.Member, 0, all.Len()), all.All())
	if isListedSorted(all) {
		return SortIfFew(members)
	}
	return members
}

// EachListed is Listed without memory in proportion to the collection.
func EachListed(all *collection.Collection) iter.Seq[collection.Member] {
	if !isListedSorted(all) {
		return all.All()
	}
	return slices.Values(Listed(all))
}
