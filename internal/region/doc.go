// SPDX-License-Identifier: Apache-2.0

// Package region holds elements and decides what a command does to them:
// capacity, policy, expiry, attributes and fan-out.
//
// Apply does no I/O, starts no goroutine and reads no clock, so a whole cluster can run in one
// goroutine. It passes each change to the auxiliaries (fanout.go) under the element's lock.
//
// The mode follows from the settings, as in JCS:
//
//   - Local: there is no lateral auxiliary.
//   - Invalidate: peers are sent removals, which drop an element whatever its stamp. A loaded
//     value is kept only if its key was not invalidated during the load (Ticket, Fill).
//   - Replicate: peers are sent values, and the larger stamp wins. A removal leaves a tombstone,
//     a removal of many a range tombstone (floor). A full region evicts the smallest stamp, which
//     commutes with the merge. Bounds by bytes, expiry and differing bounds do not commute, and
//     are repaired by a sync.
//
// LocalOnly commands and elements with IsLateral=false stay on one node of a replicated region. A
// local removal leaves a Forgotten element, and a local value hides the replicated one (aside).
// Both keep the replicated version in the digest and give way to a newer one. Local values count
// towards the capacity.
//
// Lock order: an element's shard, then the floors, then an auxiliary's own or
// the digest's. Eviction alone holds two shards, one evictor at a time.
package region
