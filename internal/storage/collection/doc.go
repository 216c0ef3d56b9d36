// SPDX-License-Identifier: Apache-2.0

// Package collection implements Redis's hashes, sets, sorted sets, lists and streams.
//
// All five types are stored in a B+ tree whose leaves hold the members as packed bytes, so the
// garbage collector follows a few pointers per leaf and none per member. A small collection is a
// single leaf, which the store keeps as a byte string (packed.go).
//
// Once a reader has seen a Collection, it is immutable, like every value in a table. The next write
// copies O(log n) nodes, and later writes modify those copies in place. Readers, watchers and the
// disk queue can therefore hold snapshots without locks. A callback that is shown a collection that
// is still being modified in place may only borrow its strings (lend.go).
//
// A command describes its changes in an Edit. How the edit is applied depends on where the key is
// stored:
//
//   - In a database the collection is "plain": its members have no versions (plain.go). The edit is
//     encoded as operations, which replicas replay and which can be inverted for a rollback. Only
//     memory limits the size of a plain collection. A small plain hash keeps its fields in
//     insertion order (insertion_order.go).
//   - In a cache region each member has a version, and the collection is a delta-state CRDT. The
//     edit becomes a Delta, which all replicas merge. A whole collection is also sent and stored as
//     a Delta.
//
// A change to many members can be computed before the key is locked (plan.go). Many new members,
// as in a snapshot, are added in bulk (bulk.go). Sets and sorted sets share one hash order, so
// unions and intersections merge their inputs like sorted lists (set_operations.go).
//
// # Reading order
//
//   - collection.go: the Collection type and its read methods.
//   - tree.go and tree_record.go: the B+ tree, and the format of its leaves.
//   - edit.go: how a command records its changes.
//   - plain.go: how a database applies and replicates an edit.
//   - delta.go and merge.go: how a cache region encodes and merges an edit.
//
// # Merge
//
// For each member, the write or removal with the larger stamp wins. Removing or replacing the whole
// key creates a range tombstone (Cleared), which removes every member whose stamp is at or below
// it.
//
// Hashes have an additional rule, because the fields of a hash usually describe one object and
// belong together. Removing a hash also removes fields with later stamps, if their writer had not
// yet received the removal. Package fields merges its hashes by the same rule.
//
// The name of a list item is its position, which is unique across all nodes (list.go). The value of
// a sorted set member is its encoded score (Score). A stream has members for its entries
// (stream.go) and for its consumer groups (stream_groups.go).
//
// A hash field may have a TTL, which belongs to one version of the field's value (field_ttl.go).
//
// A removed member leaves a tombstone until all nodes have received the removal; see
// Collection.Purge.
//
// # Encoding
//
// A cache.Value of the form cache.FormCollection has the following bytes. A text is a uvarint
// length followed by that many bytes. A stamp is two big-endian uint64 values: the time and the
// writer.
//
//	byte     kind: 1 hash, 2 set, 3 sorted set, 4 list, 5 stream
//	stamp    last removal or replacement of the key
//	stamp    first write of the collection
//	uvarint  TTLs set up to this time no longer apply
//	then members until the end of the value, in any order:
//	  byte   flags: 1 removed, 2 same stamp as the previous member, 4 has a TTL,
//	         8 belongs to a consumer group
//	  stamp  omitted if flag 2 is set
//	  if flag 4 is set, two uvarints: how long after the stamp's time the TTL was set,
//	         and the deadline in Unix ms, or 0 if the TTL was removed
//	  text   name
//	  text   value, omitted if flag 1 is set
package collection
