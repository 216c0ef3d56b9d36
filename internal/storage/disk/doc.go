// SPDX-License-Identifier: Apache-2.0

// Package disk keeps the elements of a region on disk. It is an auxiliary behind the region
// (JCS: auxiliary.disk.indexed and auxiliary.disk.block).
//
// Note puts every change into a bounded queue and returns at once; Run writes the queue in
// batches, and syncs each to disk (an element for which Flush has waited survives kill -9 and
// power loss). Fetch looks into the queue first, so changes count at once. Neither writers nor
// readers of the region wait for the disk's writer. If the queue is full values are not stored,
// and counted: they are still in memory, but lost if memory evicts them. Removals are never
// dropped: if there are too many of them the disk starts empty. A Protection exempts elements from both.
//
// # Order
//
// Elements and removals on disk have stamps, and the larger stamp wins, in whatever order they
// arrive. With Config.ByStamp (replicated regions) removals are stored as tombstones and range
// tombstones for the retention. Otherwise a
// removal deletes the element and leaves nothing, since no other node has it.
//
// # Files
//
// In Config.Dir, which only one process may use at a time:
//
//	elements.db           a bbolt file, see below
//	state.json            how the previous run ended, see state
//	elements.db.bad       the last corrupt file
//	elements.db.unproven  elements that may have been removed since, see Trust
//
// Buckets of elements.db:
//
//	e  key → record: 8 bytes of checksum (xxh3 over key and the rest), then a
//	   record of package changelog: a put, or the removal of one key
//	f  name of a range tombstone → the same, of its removal
//	o  stamp (time, writer; 16 bytes, big-endian), hash of the key (8) → key
//	m  "sum" → how many records e and f have, their bytes, and the sum of their checksums (3 × 8 bytes)
//	   "forgot" → time of the newest removal whose tombstone was dropped (8 bytes); may be missing
//	   "life" → the name of the last run that had the file open, as in state.json; may be missing
//
// The sum is written in the transaction that changes the records. When the file is opened
// everything is read, and a record that is missing, duplicated or outdated is detected. A file
// that is inconsistent, or makes bbolt panic or fault, then or later, is renamed and replaced by
// an empty one.
//
// Not protected against: other processes that write these files with valid checksums. Only their
// owner can read the files.
//
// # Choice of store
//
// Compared with pebble (benchmarks/results/disk.txt), bbolt reads ten times as fast, loses
// nothing on kill -9 and adds one module instead of 31. It writes 3 to 15 times slower and takes
// twice the space, which a cache can afford. Keys beyond its limit of 32 KiB stay in memory:
// hashing them would break the key order on which prefixes, groups and listing rely.
//
// Elements that are only on disk are not in a region's digest, and a get does not bring them
// back into a replicated region's memory. Disks differ between nodes, so digests would too.
//
// # Faults
//
//   - A deleted file, or a disk that is full, read-only or locked, is retried every 5 s and rebuilt from memory.
//     With a Protection the open file stays in use instead, and the changes wait (blocked.go).
//   - A failed sync leaves no hole behind later writes: bbolt syncs the pages of a transaction before it refers to them,
//     and Open commits twice, which writes both meta pages again. The pages of a failed transaction are discarded.
//   - If the writer finishes nothing for 30 s, the node is unready until it continues.
//   - If the files are not closed 15 s after ShutdownSpoolTimeLimit, the node stops anyway. A file that lacks
//     queued changes becomes elements.db.unproven.
//   - If peers evicted or expired writes that this node missed, the disk is cleared, as it may hold older versions.
//     What memory holds at that moment is not spooled when it is evicted.
//   - Versions that are ahead of the clock are dated back. They keep their remaining lifetime, but not their order
//     between nodes.
//   - Not detected are files that reappear after a run without them, a removal known only to nodes that have all
//     stopped, and a version that a peer evicts during the sync itself.
package disk
