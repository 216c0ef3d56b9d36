// SPDX-License-Identifier: Apache-2.0

package export

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/transfer/rdb"
)

// Checksum returns a hash of what clients see of a live element: its key, value and expiry time.
// The hash does not depend on the value's internal representation. now is the time on the region's
// clock. exists is false if all members of the element have expired.
func Checksum(e cache.Element, now int64) (sum uint64, exists bool) {
	exists = collection.DropExpired(&e, now)
	if !exists {
		return 0, false
	}
	end, _ := e.Ends()
	sum = xxh3.HashStringSeed(e.Key, uint64(end))
	if collection.KindOf(&e.Value) == collection.None {
		return xxh3.HashStringSeed(e.Value.Bytes, sum+uint64(e.Value.Form)), true
	}
	all, err := collection.Of(e.Value, e.Stamp)
	if err != nil { // the encoding is damaged, so hash the raw bytes
		return xxh3.HashStringSeed(e.Value.Bytes, sum), true
	}
	value := Collection(all, (*collection.Collection).All, 0)
	if value.Stream != nil {
		listReleasedOwnerAsConsumer(value.Stream, all)
	}
	return valueChecksum(&value, sum+uint64(value.Kind)), all.Len() > 0
}

// valueChecksum hashes a collection. It chains the hashes of ordered items, and sums the hashes of
// unordered members so that their order does not matter.
func valueChecksum(v *rdb.Value, seed uint64) uint64 {
	chain, unordered := seed, uint64(0)
	if s := v.Stream; s != nil {
		chain = xxh3.HashSeed(fmt.Append(nil, s.LastID, s.MaxDeleted, s.Added), chain)
		for _, g := range s.Groups {
			chain = xxh3.HashSeed(fmt.Append(nil, g), chain)
		}
	}
	for part := range v.Each {
		for _, m := range part.Members {
			if v.Kind == rdb.List {
				chain = xxh3.HashStringSeed(m.Name, chain)
				continue
			}
			name := xxh3.HashStringSeed(m.Name, seed+math.Float64bits(m.Score)+uint64(m.Expires))
			unordered += xxh3.HashStringSeed(m.Value, name)
		}
		if part.Stream != nil {
			chain = chainEntries(part.Stream.Entries, chain)
		}
	}
	return chain + unordered
}

func chainEntries(entries []rdb.StreamEntry, chain uint64) uint64 {
	for _, entry := range entries {
		chain = xxh3.HashStringSeed("", chain+entry.ID.Time) + entry.ID.Seq
		for _, word := range entry.Words {
			chain = xxh3.HashStringSeed(word, chain)
		}
	}
	return chain
}

// listReleasedOwnerAsConsumer adds the owner of released entries to the consumers of an exported
// stream. Hosts compare their checksums, so this rule is part of the protocol: a host that left the
// owner out would start a full sync at every comparison.
func listReleasedOwnerAsConsumer(exported *rdb.StreamValue, stream *collection.Collection) {
	for i := range exported.Groups {
		g := &exported.Groups[i]
		owner, listed := stream.ReleasedOwnerAsConsumer(g.Name)
		if !listed {
			continue
		}
		g.Consumers = slices.DeleteFunc(g.Consumers, func(c rdb.Consumer) bool { return c.Name == rdb.ReleasedOwner })
		g.Consumers = append(g.Consumers, rdb.Consumer{Name: owner.Name, Seen: owner.Seen, Active: owner.Active})
		slices.SortFunc(g.Consumers, func(a, b rdb.Consumer) int { return strings.Compare(a.Name, b.Name) })
	}
}
