// SPDX-License-Identifier: Apache-2.0

// Package merge is the layer of a region whose copies are written independently. It decides between the
// versions of a key, remembers removals for as long as another node may lack them, keeps the digest by
// which copies are compared, and counts collisions.
//
// It sends nothing and does not call its region. DecidePut and DecideRemoval (decide.go) return what is
// to be done, and the region takes that to the table, the journal, the tiers and the watchers. The caller
// of a method that takes a store.Write or a record has locked its key.
//
// Collections are merged by member (collections.go), flat hashes by field (join.go), and lifetimes apart
// from values (lifetime.go). For everything else the larger stamp wins (admit.go). A removal leaves a
// tombstone (tombstone.go), and a removal of many keys a range tombstone; forgot.go says when they go.
//
// The digest (digest.go) changes with each write. The mirror of a database needs it only while it is compared with a
// peer that merges, so there Count makes it by a pass over the table, and Rest gives it up again.
//
// # Collisions
//
// A peer's put that a dependent write of this node has missed is counted as a collision
// (collisions.go). The mirror of a database does not look for them.
//
// A node remembers up to 128 dependent writes for each shard, and logs up to 16 prefixes of a region. It
// counts increments of a string, field or score; conditional writes; pops and moves; and appends, which
// include XADD, SETBIT and PFADD.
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
//   - While a node is unreachable, each collection remembers 4 MiB of removed or expired members (some
//     80,000); older removals can be undone. A collection that expires on one side of a partition stays
//     if the other side has prolonged it since, unless the first had also removed from it.
//   - A sync, a disk and a remote tier transfer a whole collection. A node that had evicted it shows only
//     the latest changes for about a second.
//   - Adding a member that exists is a write, also for WATCH. In a database it is none.
//   - Of a stream, two entries with one ID are delivered together and acknowledged as one. Of two changes
//     to a pending entry, or of the removal and the use of a group or consumer, the later holds. A
//     removed consumer is listed for as long as it owns entries of the other side. The counters
//     entries-added, entries-read and lag may lack what one side has done.
//   - Replicas can differ if their limits differ, or if elements with different lifetimes evict each
//     other.
//
// # When a removed value can return
//
//   - The peer is merged after more than 90 days, and the region has evicted keys, or a Java node wrote the value.
//   - The limit of tombstones was exceeded, and all other nodes have restarted before the peer returns.
//   - Two clusters that formed separately meet, after one has deleted its tombstones.
//   - The two sides of a partition have forgotten each other, and all clocks of one side were ahead. Its old values
//     then look like new writes.
package merge
