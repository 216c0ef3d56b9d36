// SPDX-License-Identifier: Apache-2.0

// Package merge resolves conflicts in a region whose replicas are written independently. It chooses
// between the versions of a key, keeps tombstones for as long as another node may lack the removal,
// maintains the digest with which replicas are compared, and counts collisions.
//
// The package sends nothing and never calls its region. DecidePut and DecideRemoval return a
// Decision, which the region applies to the table, the journal, the tiers and the watchers. Methods
// that take a store.Write or a record require the key's shard to be locked.
//
// Collections are merged member by member, and TTLs independently of values (ttl.go). A flat hash,
// which is a small hash encoded as a single string, is merged field by field (join.go). In all
// other cases the larger stamp wins. Removing a key leaves a tombstone, and removing many keys
// leaves a range tombstone. A tombstone can be purged once it is older than the stable time, up to
// which every node has received every change.
//
// The digest (digest.go) is updated on each write. A database needs the digest only while it is
// being compared with a peer that merges. So for a database, EnsureDigest computes it by scanning
// the table, and DropIdleDigest discards it again.
//
// Read the files in this order:
//
//   - layer.go: the Layer type and its state.
//   - decide.go: the steps that decide on a peer's put or removal, and the basic rule that the
//     larger stamp wins.
//   - tombstone.go: when tombstones are created and purged.
//   - collections.go: how collections are merged.
//
// # Collisions
//
// A dependent write is one that is based on what it read. If a peer's earlier put arrives after
// such a write, a collision is counted (collisions.go). A region with a borrowed table does not
// detect collisions.
//
// A node remembers up to 128 dependent writes per shard, and logs up to 16 key prefixes per region.
// Dependent writes are increments of a string, field or score; conditional writes; pops and moves;
// and appends, including XADD, SETBIT and PFADD.
//
// # Corner cases of merging
//
//   - If the later of two concurrent writes expires before any peer has received it, the earlier
//     write remains. Each node evaluates idle time on its own. Setting a clock back does not extend
//     any TTL, and versions more than a minute in the future are rejected.
//   - A region with two endpoints has no stable time, and keeps every tombstone for the retention
//     plus 2 %.
//   - Tombstones never cause elements to be evicted. When there are too many, the oldest is
//     dropped, and a peer that returns with older data is asked to delete the keys that no longer
//     exist here.
//   - Removing a hash also removes fields that were written concurrently, whereas HDEL removes only
//     fields that its node has received. A hash that expires on one side of a partition is removed
//     on both sides, including all fields written in the meantime. Clearing a region can leave
//     older fields of a small hash that another node writes at that moment.
//   - The TTL of a field belongs to the value it was set for, and the later of two TTLs wins. An
//     expired field reappears if another node extended its TTL in time. A concurrent HINCRBY keeps
//     the TTL that it saw, if any.
//   - While a node is unreachable, each collection remembers 4 MiB of removed or expired members
//     (about 80,000); older removals can be undone. A collection that expires on one side of a
//     partition survives if the other side has since extended its TTL, unless the first side had
//     also removed members from it.
//   - Syncs, disks and remote tiers transfer whole collections. A node that had evicted a
//     collection shows only its latest changes for about a second.
//   - Adding a member that already exists counts as a write, including for WATCH. In a database it
//     does not.
//   - In a stream, two entries with the same ID are delivered together and acknowledged as one. The
//     later change wins when both sides change a pending entry, or when one side removes a group or
//     consumer that the other uses. A removed consumer stays listed for as long as it owns entries
//     from the other side. The counters entries-added, entries-read and lag may miss the activity
//     of one side.
//   - Replicas can differ if their limits differ, or if elements with different TTLs evict each
//     other.
//
// # When a removed value can return
//
//   - A peer is merged after more than 90 days, and either the region has evicted keys or a Java
//     node wrote the value.
//   - The limit on tombstones was exceeded, and all other nodes restart before the peer returns.
//   - Two clusters that formed separately are connected after one of them has purged its
//     tombstones.
//   - The two sides of a partition have forgotten each other, and all clocks on one side were
//     ahead. That side's old values then look like new writes.
package merge
