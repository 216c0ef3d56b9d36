// SPDX-License-Identifier: Apache-2.0

// Package disk stores the elements of a cache region on disk, as a second level behind the region's
// memory. It corresponds to the JCS auxiliaries auxiliary.disk.indexed and auxiliary.disk.block.
//
// Disk.Note adds each change to a bounded queue and returns immediately. Disk.Run writes the queue
// in batches and syncs each batch, so a change for which Flush has waited survives kill -9 and
// power loss. Fetch checks the queue first, so changes are visible immediately. Neither writers nor
// readers of the region wait for the disk's writer.
//
// If the queue is full, new values are dropped and counted as lost. They are still in memory, but
// are gone once memory evicts them. Removals are not dropped: if too many are queued, the disk is
// emptied instead.
//
// A good reading order is:
//
//   - disk.go: the Disk type, opening the files, and lookups.
//   - queue.go: how changes are queued and merged.
//   - run.go: the background writer.
//   - batch.go: how one batch is applied in a transaction.
//   - store.go: the bbolt file and its integrity checks.
//   - file.go: read-only access, for the tiers that databases had in earlier releases.
//
// # Versions and removals
//
// Elements and removals on disk have stamps, and the larger stamp wins regardless of the order of
// arrival. With Config.ByStamp (replicated regions), removals are stored as tombstones for
// Config.Retention. The removal of a prefix, group, tag or everything is stored as a range
// tombstone, which the code calls a floor. Without ByStamp, a removal deletes the element and
// leaves no tombstone, since no other node has the element.
//
// # Files
//
// Config.Dir, which only one process may use at a time, contains:
//
//	elements.db           a bbolt file, described below
//	state.json            how the previous run ended; see runState
//	elements.db.bad       the last corrupt file
//	elements.db.unproven  elements that may have been removed since; see Trust
//
// The buckets of elements.db are:
//
//	e  key → record: 8 bytes of checksum (xxh3 over the key and the rest), then
//	   a record of package changelog: a put, or the removal of one key
//	f  name of a range tombstone → a record in the same format, for its removal
//	o  stamp (time, writer; 16 bytes, big-endian), hash of the key (8) → key
//	m  "sum" → number of records in e and f, their bytes, and the sum of their checksums (3 × 8 bytes)
//	   "forgot" → time of the newest removal whose tombstone was dropped (8 bytes); may be missing
//	   "life" → ID of the last run that had the file open, as in state.json; may be missing
//
// The sum is written in the same transaction that changes the records. Opening the file reads all
// of it, which detects a missing, duplicated or outdated record. A file that is inconsistent, or
// that makes bbolt panic or fault at any time, is renamed and replaced with an empty file.
//
// The checksums do not protect against another process that writes these files with valid
// checksums. The files are readable only by their owner.
//
// # Choice of store
//
// Compared with pebble, bbolt reads ten times as fast, loses nothing
// on kill -9, and adds one module instead of 31. It writes 3 to 15 times slower and takes twice the
// space, which a cache can afford. Keys longer than bbolt's limit of 32 KiB stay in memory only:
// hashing them would break the key order on which prefixes, groups and listing rely.
//
// Elements that are only on disk are not part of a region's digest, and a get does not load them
// back into a replicated region's memory. Disks differ between nodes, so the digests would differ
// too.
//
// # Faults
//
//   - If the file is deleted, or the disk is full, read-only or locked, the Disk retries every 5 s
//     and is then rebuilt from memory.
//   - A failed sync leaves no hole behind later writes. bbolt syncs the pages of a transaction
//     before it refers to them, and Open commits twice, which rewrites both meta pages. The pages
//     of a failed transaction are discarded.
//   - If the writer finishes no batch for 30 s, the node is unready until the writer continues.
//   - If the files are not closed 15 s after ShutdownSpoolTimeLimit, the node exits anyway. A file
//     that lacks queued changes is renamed to elements.db.unproven.
//   - If peers have evicted or expired writes that this node missed, the disk is cleared, because
//     it may hold older versions. Elements that are in memory at that moment are not written to
//     disk when they are evicted.
//   - Versions that are ahead of the clock are backdated. They keep their remaining TTL, but not
//     their order relative to other nodes' writes.
//   - Three cases are not detected: files that reappear after a run without them, a removal known
//     only to nodes that have all stopped, and a version that a peer evicts while the nodes are
//     synchronizing.
package disk
