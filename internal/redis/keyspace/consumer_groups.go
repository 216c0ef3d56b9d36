// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/base/cache"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// OrdersWrites reports whether all writes to the region happen in a single order, so that no
// concurrent writes need merging. This is true for Mode=ordered, Mode=exact and Mode=local.
func (r *Region) OrdersWrites() bool { return r.Ordered || (!r.replicated && !r.invalidated) }

// CheckOrder returns an error if the region cannot support consumer groups. A group delivers each
// entry to exactly one consumer, which requires a single order of all writes.
func (r *Region) CheckOrder() error {
	if r.OrdersWrites() {
		return nil
	}
	return wire.Error("ERR consumer groups need ordered writes, but region " + r.Name() + " has Mode=" + r.Mode() +
		": use a region with Mode=ordered or Mode=exact (see docs/jcs/modes.md)")
}

// changesOnlyGroups guesses, from the resulting element, whether a write without an event name
// changed only the consumer groups of a stream and not its entries. It also reports true for a
// trim.
func changesOnlyGroups(e *cache.Element) bool {
	stream, ok := e.Value.Held.(*collection.Collection)
	return ok && stream.HasGroups() && !stream.StreamStateWrittenAt(e.Stamp)
}
