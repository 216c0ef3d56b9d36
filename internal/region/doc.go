// SPDX-License-Identifier: Apache-2.0

// Package region holds elements and decides what a command does to them: capacity, policy, expiry,
// attributes and fan-out.
//
// Apply does no I/O, starts no goroutine and reads no clock, so a whole cluster can run in one
// goroutine. It passes each change to the auxiliaries under the lock of the element's shard. Under
// that lock it also reads an element from a disk, if a put depends on it (recall.go).
//
// # Modes
//
// The mode follows from the settings, as in JCS:
//
//   - Local: there is no lateral auxiliary.
//   - Invalidate: peers are sent removals, which drop an element whatever its stamp. A loaded
//     value is kept only if its key was not invalidated during the load (Ticket, Fill).
//   - Replicate: peers are sent values, and the larger stamp wins. A removal leaves a tombstone,
//     a removal of many a range tombstone. A full region evicts the smallest stamp, which
//     commutes with the merge. Bounds by bytes, expiry and differing bounds do not commute, and
//     are repaired by a sync.
//
// LocalOnly commands and elements with IsLateral=false stay on one node of a replicated region. A
// local removal leaves a Forgotten element, and a local value hides the replicated one
// (hiddenVersion). Both keep the replicated version in the digest and give way to a newer one.
// Local values count towards the capacity.
//
// # The paths of a write
//
// A write of one key locks its shard, takes one of two paths, unlocks, and evicts (evict.go).
//
//	PutBytes, Count    Edit, OpenEditor       Apply (apply.go, check.go)
//	       |                  |                 | put.go          | remove.go, lifetime.go
//	       v                  v                 v                 v
//	   in place: inplace.go, editor.go  <--  Put only  -->  general path
//
// The in-place path changes the entry where it is, and appends to the log without allocating. It
// serves a region that has no watcher, and no auxiliary but that log, and only a write that needs
// no decision: inplace_guards.go gives each precondition with its reason. If one fails, nothing
// has changed. Apply then goes on to the general path; the caller of the other functions must call
// Apply.
//
// The general path copies the entry into a record (record.go), and makes a new one:
//
//  1. write.begin (write.go) finds what the key holds, and a conditional write is tested.
//  2. A write of this node gets a stamp (putOwn). One that has a stamp is merged (putForeign):
//     collections by member (collections_merge.go), flat hashes by field (join.go), lifetimes apart
//     from values (lifetime.go). For everything else admit (admit.go) compares the stamps.
//  3. publish passes the change to peers, disks and remote tiers (send.go), as Fanout says, and
//     updates the digest.
//  4. commit stores the record (table.go) and notifies the watchers. A removal stores a tombstone
//     instead (tombstone.go).
//
// A peer's put that a dependent write of this node has missed is counted as a collision
// (collisions.go). An ordered region has none, except between the sides of a partition (partition.go).
//
// A node remembers up to 128 dependent writes for each shard, and logs up to 16 prefixes of a region. It
// counts increments of a string, field or score; conditional writes; pops and moves; and appends, which
// include XADD, SETBIT and PFADD.
//
// Patch changes some bytes in place, and holds back the versions of a long value from the log
// (patch.go). A change of many members is merged before the shard is locked (plan.go).
//
// Each node removes the expired fields of a hash by itself, before any access (field_expiry.go). During a
// transaction (freeze.go), and ahead of the primary's log, it only hides what is due (expire.go).
//
// A removal of many keys (remove_many.go) first adds its range tombstone, which keeps out older
// versions, and then sweeps one shard at a time.
//
// A write that gets into the log takes its stamp between Begin and End of the clock, so that no
// time counts as settled while a change up to it is missing there.
//
// # Corner cases of merging
//
//   - If the later of two concurrent writes expires before any peer has it, the earlier remains. Idle
//     time is judged by each node. Setting a clock back extends no lifetime, and versions more than a
//     minute ahead are rejected.
//   - A region with two endpoints has no stable time, and keeps every tombstone for the retention, plus 2 %.
//   - Tombstones evict no elements. At their limit the oldest is dropped, and a peer that returns with
//     older data is asked to delete what is gone here.
//   - A removal of a hash takes concurrently written fields too; HDEL takes only fields that its node has
//     received. A hash that expires on one side of a partition is removed on both, with all fields
//     written meanwhile. Clearing a region can spare older fields of a small hash that is written
//     elsewhere at that moment.
//   - The lifetime of a field belongs to the value that it was set for, and of two lifetimes the later
//     wins. A field returns if another node has prolonged it in time. A concurrent HINCRBY keeps the
//     lifetime that it has seen, or none.
//   - While a member is unreachable, each collection remembers 4 MiB of removed or expired members (some
//     80,000); older removals can be undone. A collection that expires on one side of a partition stays
//     if the other side has prolonged it since, unless the first had also removed from it.
//   - A sync, a disk and a remote tier transfer a whole collection. A node that had evicted it shows only
//     the latest changes for about a second.
//   - Adding a member that exists is a write, also for WATCH, unless the region is ordered.
//   - Of a stream, two entries with one ID are delivered together and acknowledged as one. Of two changes
//     to a pending entry, or of the removal and the use of a group or consumer, the later holds. A
//     removed consumer is listed for as long as it owns entries of the other side. The counters
//     entries-added, entries-read and lag may lack what one side has done.
//   - Replicas can differ if their limits differ, or if elements with different lifetimes evict each
//     other.
//
// # Files
//
// A region with a Journal passes it the result of each change (journal.go), and repeats these after a restart
// (restore.go). deny.go keeps out what a peer has restored and this node has removed meanwhile.
//
// # Memory
//
// Each shard keeps the weight of its entries (weight.go), and adds it to the Budget of the node
// (budget.go). That chooses victims among all regions (victims.go), and has peers evict them too
// (notice.go). At a region's own bounds volatile.go puts the elements with a lifetime first.
//
// The victim is the least recently used of a sample, and a key that was read counts as a minute younger
// than one that was only written. Keys read in the last 30 s go only if their kind holds more than a
// sixteenth (caches) or half (sessions) of the space and little else. The smallest regions are spared
// while together they hold up to an eighth of the space, until the larger ones have only a few keys in
// use left. A service gives data up to half less while the heap is fragmented, as when large values
// replace small ones.
//
// A peer keeps an evicted key that it has written or read meanwhile, and a sync brings that back, so
// replicas can differ for some 10 s after a burst. Java nodes, and those with protocol 7 or less, take an
// eviction for a removal. Two sides of a partition that do not fit into memory together stay apart. A
// node that cannot hold an exact region gives up its copy, stays unready and tries again; the group works
// without its vote.
//
// # Lock order
//
//  1. The freeze, and then Budget.mu, table.evicting, or timeIndex.use.
//  2. A shard: its gate, then its mu (spin.go). Only the holder of evicting locks two shards.
//  3. rangeTombstones.mu.
//  4. The locks of auxiliaries and the digest, of watchers, held keys, versions, refusals,
//     expired versions, collisions, interned attributes, and timeIndex.mu. No other lock of the
//     region is taken under these.
//
// Auxiliaries, the digest, the functions in Settings and the callbacks of Borrow, View, Count, Edit,
// OnWrite, Each and Sizes may run under a shard's lock. They must not block or call the region. A
// Merger runs under no lock.
//
// # Ownership of memory
//
// A value that the in-place path has stored is private (privateBit): the next write overwrites it,
// although its type is string. Get, Read, Peek and everything else that makes a record clear the
// bit, and what they return never changes. Keys never change.
//
//	memory                                  owner     rule
//	arguments of Apply, Fill and Hold       region    never change them after the call
//	arguments of PutBytes, Count, Edit,     caller    copied; may be reused after the call
//	  OpenEditor, and the keys of reads
//	text passed to the callback of Borrow,  region    valid until the callback returns
//	  Count or OnWrite
//	collection and values that View or      region    valid until the callback returns; see
//	  Edit passes to its callback                     Collection.View and Edit.Run for exceptions
//	change passed to changeLog.Append       region    valid until Append returns
//	change passed to Auxiliary.Note, event  shared    immutable
//
// Under the race detector a callback gets a copy that is overwritten when it returns (package
// borrow), so a test fails if it keeps the string.
package region
