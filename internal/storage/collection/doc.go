// SPDX-License-Identifier: Apache-2.0

// Package collection holds hashes, sets, sorted sets, lists and streams.
//
// Members are packed bytes in the leaves of a B+ tree (record.go, tree.go), so the garbage collector follows a few
// pointers for each leaf and none for a member. A small collection is one leaf, which its holder keeps as bytes
// (packed.go).
//
// A Collection that a reader has seen is immutable, like every value of a table. The next write
// copies O(log n) nodes, so readers, watchers and the disk's queue keep snapshots without
// locks; further writes change the copies in place. A callback that sees
// such a collection only borrows its texts (lend.go).
//
// A command describes its changes in an Edit, and the owner of the key decides what becomes of it:
//
//   - In a database the collection is plain (plain.go). The edit becomes operations, which the other copies
//     repeat, and which have an inverse for a rollback. Only memory bounds such a collection. A small hash keeps
//     the order of insertion (insertion.go).
//   - In a cache region each member has a version (a delta-state CRDT). The edit becomes a Delta, which
//     all replicas merge. A whole collection is sent and stored as a Delta, too.
//
// A change of many members can be computed before its key is locked (plan.go).
//
// # Merge
//
// Of each member the write or removal with the larger stamp stays. The removal or replacement
// of the whole key becomes a range tombstone (Cleared): nothing at or below it is a member. A
// hash is an object rather than an index, so its removal also takes the fields that were written
// into it later by nodes that had not received the removal, as in package fields.
//
// The name of a list item is its position, which is unique among all nodes (list.go). The value
// of a member of a sorted set is its score (Score). A stream has members for its entries (stream.go) and
// for its consumer groups (stream_groups.go).
//
// A field of a hash may have a lifetime, which belongs to one version of its value (lifetime.go).
//
// A removed member leaves a tombstone until all nodes have it; see Collection.Purge.
//
// # Encoding
//
// The bytes of a cache.Value of the form cache.FormCollection. A text is its length (uvarint)
// and its bytes; a stamp is two big-endian uint64, time and writer.
//
//	byte     kind: 1 hash, 2 set, 3 sorted set, 4 list, 5 stream
//	stamp    last removal or replacement of the key
//	stamp    first write of the collection
//	uvarint  time up to which lifetimes are void
//	members up to the end, in any order:
//	  byte   1: removed, 2: has the stamp of the member before it, 4: has a lifetime,
//	         8: belongs to a consumer group
//	  stamp  unless 2
//	  with 4, two uvarints: by how much the lifetime was set later than the time of the stamp,
//	         and the deadline in ms since 1970, or 0 if it was taken back
//	  text   name
//	  text   value, unless 1
//
// Members with the flag 4 or 8 are extensions, which programs before mesh protocol 8 do not know
// (extension.go).
package collection
