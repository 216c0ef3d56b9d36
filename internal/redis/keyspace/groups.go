// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/cache"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// OrdersWrites reports whether all writes of the region have one order: it is ordered, exact or local.
func (r *Region) OrdersWrites() bool { return r.Ordered || (!r.replicated && !r.invalidated) }

// CheckGroups returns an error unless a consumer group may be created in the region.
func (r *Region) CheckGroups() error {
	if err := r.CheckOrder(); err != nil {
		return err
	}
	return r.CheckExtension("consumer groups")
}

// CheckOrder refuses the commands of consumer groups in a region that can have none. A group gives each
// entry to one consumer, which takes one order of all writes.
func (r *Region) CheckOrder() error {
	if r.OrdersWrites() {
		return nil
	}
	return wire.Error("ERR consumer groups need one order of writes, and region " + r.Name() + " has Mode=" + r.Mode() +
		": use a region with Mode=ordered or Mode=exact (see docs/jcs/modes.md)")
}

// changesOnlyGroups reports whether a write that has no name has left the entries of a stream as they
// were, as far as its result shows. Trimming looks the same.
func changesOnlyGroups(e *cache.Element) bool {
	stream, ok := e.Value.Held.(*collection.Collection)
	return ok && stream.HasGroups() && !stream.StreamStateWrittenAt(e.Stamp)
}
