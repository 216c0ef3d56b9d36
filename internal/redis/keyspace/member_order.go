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

// FewMembers is the size up to which Redis stores a collection as an array. Programs rely on two
// side effects of that encoding: a single scan call returns all members, and integers are returned
// sorted.
const FewMembers = 128

// SortIfFew sorts members if there are at most FewMembers. Integers come first, by value, and then
// the other members by name.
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

// isListedSorted reports whether replies list the collection sorted, which they do if it is small
// and has no order of its own.
func isListedSorted(all *collection.Collection) bool {
	unordered := all.Kind() == collection.Set || (all.Kind() == collection.Hash && !all.KeepsOrder())
	return unordered && all.Len() <= FewMembers
}

// Listed returns all members in the order used in replies.
func Listed(all *collection.Collection) []collection.Member {
	members := slices.AppendSeq(make([]collection.Member, 0, all.Len()), all.All())
	if isListedSorted(all) {
		return SortIfFew(members)
	}
	return members
}

// EachListed iterates over all members in the order used in replies. It does not copy a large
// collection.
func EachListed(all *collection.Collection) iter.Seq[collection.Member] {
	if !isListedSorted(all) {
		return all.All()
	}
	return slices.Values(Listed(all))
}
