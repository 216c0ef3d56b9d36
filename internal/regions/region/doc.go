// SPDX-License-Identifier: Apache-2.0

// Package region carries out the commands of one cache region, and passes their results on: to peers, disks
// and remote tiers, to the journal, and to watchers. Package store holds the elements. A replicated region
// also has the layer of package merge, which decides between versions. Databases have another engine, package db.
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
// (store.HiddenVersion). Both keep the replicated version in the digest and give way to a newer one.
// Local values count towards the capacity.
//
// # The paths of a write
//
// A write of one key locks its shard, takes one of two paths, unlocks, and evicts.
//
//	PutBytes, Patch                        Apply (apply.go)
//	       |                                 | put.go          | remove.go, lifetime.go
//	       v                                 v                 v
//	in place: inplace.go, patch.go  <--  Put only  -->  general path
//
// The in-place path stores a string where the entry is, and appends to the log without allocating. It
// serves a replicated region that is no mirror, has no auxiliary but that log, and has no watcher of writes. It takes
// only a write that needs no decision, of this node or of a peer: inplace_guards.go gives each precondition with its
// reason. If one fails, nothing has changed. Apply then goes on to the general path; the caller of the other functions
// must call Apply.
//
// The general path copies the entry into a store.Record, and makes a new one:
//
//  1. begin (write.go) finds what the key holds, and a conditional write is tested.
//  2. A write of this node gets a stamp (putOwn). One that has a stamp is stored as the merge layer
//     decides, and without that layer if it is newer (foreign.go).
//  3. publish passes the change to peers, disks and remote tiers (send.go), as Fanout says, and
//     updates the digest.
//  4. commit stores the record and notifies the watchers. A removal stores a tombstone
//     instead (remove.go).
//
// Peers take only whole values, so Patch holds back the versions of a long one from the log (patch.go). A change of many
// members is merged before the shard is locked (plan.go).
//
// Each node removes the expired fields of a hash by itself, before any access (field_expiry.go). During a
// transaction it only hides what is due.
//
// A removal of many keys (remove_many.go) first adds its range tombstone, which keeps out older
// versions, and then sweeps one shard at a time.
//
// A write that gets into the log takes its stamp between Begin and End of the clock, so that no
// time counts as settled while a change up to it is missing there.
//
// # Files
//
// A region with a Journal passes it the result of each change (journal.go), and its Dataset exports and restores
// them (package journal, restore.go). Deny keeps out what a peer has restored and this node has removed meanwhile.
//
// # Mirrors
//
// A Mirror (mirror.go) shares its table with the engine of a database, and neither package imports the other. It
// passes that engine's changes to the tiers, the tickets and the digest. It also carries out what that engine has no
// notion of: the changes of peers that merge, and values that stay on this node. Settings.RegionAdapter replaces the hooks of
// the table, so that the engine decides on expiry and eviction. A mirror builds its merge layer only when one of these, a tier,
// or a comparison of versions needs it.
//
// # Memory
//
// A node that evicts for its store.Budget has its peers evict the same versions (notice.go).
//
// A peer keeps an evicted key that it has written or read meanwhile, and a sync brings that back, so
// replicas can differ for some 10 s after a burst. Java nodes, and those with protocol 7 or less, take an
// eviction for a removal. Two sides of a partition that do not fit into memory together stay apart. A
// node that cannot hold an exact region gives up its copy, stays unready and tries again; the group works
// without its vote.
//
// # Lock order
//
//  1. Those of package store, of which the last is that of a shard.
//  2. The range tombstones.
//  3. The locks of auxiliaries and the digest, of watchers, held keys, versions, refusals,
//     expired versions, collisions, and interned attributes. No other lock of the
//     region is taken under these.
//
// Auxiliaries, the digest, the functions in Settings and in a Patch, and the callbacks of the table
// and its watchers may run under a shard's lock. They must not block or call the region. A
// Merger runs under no lock.
//
// # Ownership of memory
//
// A value that the in-place path has stored is private: the next write overwrites it,
// although its type is string. Get, Read, Peek and everything else that makes a record end
// that, and what they return never changes. Keys never change.
//
//	memory                                  owner     rule
//	arguments of Apply, Fill and Hold       region    never change them after the call
//	arguments of PutBytes, and the keys of  caller    copied; may be reused after the call
//	  Patch and of reads
//	bytes passed to Patch.Write             region    valid until it returns
//	text passed to the callback of          region    valid until the callback returns
//	  Table.Borrow or Watchers.OnWrite
//	collection that Table.View passes to    region    valid until the callback returns; see
//	  its callback                                    Collection.View for exceptions
//	change passed to changeLog.Append       region    valid until Append returns
//	change passed to Auxiliary.Note, event  shared    immutable
//
// Under the race detector the log and those three callbacks get a copy that is overwritten afterwards (package
// borrow), so a test fails if one keeps the string.
package region
