// SPDX-License-Identifier: Apache-2.0

// Package region executes the commands of one cache region and propagates their results to peers,
// disks, remote tiers, the journal and watchers. The elements are kept in a table of package store.
// A replicated region also has a merge layer (package merge), which resolves conflicts between
// versions. Databases use a different engine, package db.
//
// Apply does no I/O, starts no goroutines and reads no clock, so a whole cluster can be simulated
// in one goroutine. Each change is passed to the auxiliaries (peers, disks and remote tiers) while
// the element's shard is locked. The exception to the rule about I/O is a put that depends on an
// element on disk, which is read under that lock (disk_reload.go).
//
// Read the files in this order:
//
//   - region.go: the Region type and its settings.
//   - apply.go: the entry point, which dispatches commands.
//   - write.go: the steps of a write.
//   - send.go: the rules for which auxiliary receives which change.
//   - inplace.go: the fast path for common puts.
//
// # Modes
//
// As in JCS, the mode is derived from the settings:
//
//   - Local: the region has no lateral auxiliary, and therefore no peers.
//   - Invalidate: peers receive removals, which drop an element regardless of its stamp. A loaded
//     value is cached only if its key was not invalidated during the load (see Ticket and Fill).
//   - Replicate: peers receive values, and the larger stamp wins. Removing a key leaves a
//     tombstone, and removing many keys leaves a range tombstone. A full region evicts the element
//     with the smallest stamp, which gives the same result in whatever order changes arrive. Byte
//     limits, expiry and limits that differ between nodes can make replicas diverge; a sync repairs
//     that.
//
// In a replicated region, LocalOnly commands and elements with IsLateral=false affect only this
// node. A local removal leaves an element in the state Forgotten, and a local value hides the
// replicated version (store.HiddenVersion). In both cases the replicated version stays in the
// digest, and a newer replicated version replaces the local state. Local values count towards the
// region's capacity.
//
// # The paths of a write
//
// A write of one key locks the key's shard, takes one of two paths, unlocks the shard, and then
// evicts if necessary.
//
//	PutBytes, Patch                        Apply (apply.go)
//	       |                                 | write.go        | remove.go, ttl.go
//	       v                                 v                 v
//	in place: inplace.go, patch.go  <--  Put only  -->  general path
//
// The in-place path overwrites a string in its table entry and appends the change to the log
// without allocating. It requires a replicated region with a table of its own, whose only
// auxiliary is that log, and whose writes are not being watched. It handles local and peer writes
// that need no conflict resolution; inplace.go lists each precondition with its reason. If a
// precondition fails, nothing has changed. Apply then continues on the general path, whereas
// callers of PutBytes and Patch must call Apply themselves.
//
// The general path copies the entry into a store.Record and builds a new record:
//
//  1. beginWrite (write.go) looks up the key, and the condition of a conditional write is checked.
//  2. A write that originates on this node gets a new stamp (putOwn). A foreign write, which
//     arrives with a stamp, is stored if the merge layer accepts it or, without a merge layer, if
//     it is newer (write.go).
//  3. publish sends the change to the peers, disks and remote tiers that Fanout selects (send.go),
//     and updates the digest.
//  4. commit stores the record and notifies the watchers. A removal stores a tombstone instead
//     (remove.go).
//
// Peers accept only whole values, so Patch defers the logging of a long value that is patched
// repeatedly (patch.go). A change to many members of a collection is merged before the shard is
// locked (collections.go).
//
// Each node removes the expired fields of a hash independently, before the hash is accessed
// (ttl.go). During a transaction, expired fields are only hidden.
//
// A removal of many keys (remove.go) first adds its range tombstone, which rejects older
// versions, and then sweeps one shard at a time.
//
// A write that is logged takes its stamp between Clock.Begin and Clock.End. This keeps the clock
// from reporting a time as settled while an earlier change is still missing from the log.
//
// # Files
//
// A region with a Journal records the result of each change there (journal.go). Its Dataset exports
// and restores these records (package journal, restore.go). Deny rejects elements that a peer has
// restored from its files but that were removed here in the meantime.
//
// # A borrowed table
//
// While a region's mode is changed between ordered and replicate, the hosts with Mode=ordered refuse its
// commands. Each of them lends its table to a replicated region (Settings.Borrowed), which keeps the
// contents equal to those of the nodes that serve. A comparison of replicas and the correction of a clock
// borrow the table too. Such a region counts the existing keys in its digest on first use.
//
// # Memory
//
// When a node evicts to stay within its store.Budget, it asks its peers to evict the same versions
// (eviction.go).
//
// A peer that has written or read the key in the meantime keeps it, and a later sync copies it
// back, so replicas can differ for about 10 s after a burst of evictions. Java nodes
// treat an eviction as a removal. If the data of both sides of a partition does
// not fit into memory together, the two sides do not converge.
//
// # Lock order
//
//  1. The locks of package store, the last of which is the shard lock.
//  2. The lock of the range tombstones.
//  3. The locks of the auxiliaries, digest, watchers, held keys, source versions, refusals, expired
//     versions, collisions and interned attributes. No other lock of the region is acquired while
//     one of these is held.
//
// Auxiliaries, the digest, the functions in Settings and in a Patch, and the callbacks of the table
// and its watchers may run under a shard lock. They must not block or call the region. A
// merge.Merger is called with no lock held.
//
// # Ownership of memory
//
// A value stored by the in-place path is private to the table: the next write overwrites its bytes,
// even though its type is string. Get, Read, Peek and every other method that builds a record make
// the value shared, so the strings they return never change. Keys never change.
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
// Under the race detector, the log and those three callbacks receive a copy that is overwritten
// afterwards (package borrow), so a test fails if any of them retains the string.
package region
