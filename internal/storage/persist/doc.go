// SPDX-License-Identifier: Apache-2.0

// Package persist keeps the regions of a node in a snapshot and a log. It stores the records that regions
// give it, in order, and a few named notes; it does not know what either means.
//
//	Append ──▶ queue ──every 200 ms──▶ one block, synced ──▶ N.log
//	Config.Snapshot ─────────────────▶ blocks ─────────────▶ N.snapshot
//
// Append only copies into memory. One goroutine writes the log (writer.go), and another a snapshot, while the
// regions are being changed (snapshot.go). Snapshot N begins after log N, and gets its name when that log is
// synced beyond its end. The data is then the newest snapshot, followed by the logs from its number on.
//
// A block is applied whole or not at all, and ends where no transaction is open. So the files always hold the
// state of one moment. If the disk falls too far behind, the queue is dropped; the next log then continues no
// other, and counts only once its snapshot is complete. Until then the files keep the earlier moment.
//
// # Ordered regions
//
// Each block of a log names the point at which it ends, with the last Mark (mark.go).
//
// WriteOut copies what the log has not synced yet to 0.tail or 1.tail (tail.go). These are never synced, so a write
// to them does not queue behind a sync, and what a power failure does to them is no damage. A start appends to the
// log those of their blocks that continue it without a gap.
//
// The tail is written by an ordinary system call. A mapped file or a raw call would be cheaper, but if either hangs, Go's
// collector waits for that thread, and all other threads wait for the collector. A file in memory would not hang, but
// vanishes with its container.
//
// Sync has the next block written at once, and waits for it (sync.go).
//
// During a refill the log gets only the records of the other regions. The next log then has provisional records
// and marks of the ordered ones, which count once the snapshot of that log has its name (refill.go).
//
// # Damage
//
// A block is synced before the next is written, and the last changes are followed by an empty block. So a bad
// block at the very end is a torn write, and is cut off; any other is damage. The logs are read up to the first
// damage, and of a snapshot all blocks that are intact. The files are then moved to a directory of their own, once
// a new snapshot has what was read (load.go).
//
// # Failed syncs
//
// After a failed sync the page cache still has the block, but no later sync stores it. The writer therefore drops the
// block from the cache and writes all of it again. A start cannot know whether the last sync of an earlier process
// succeeded, so it always does the same for that process's last block before it appends (rewrite.go). A snapshot whose
// sync has failed is discarded.
//
// # Corner cases
//
//   - A transaction reaches a node's files whole or not at all. The other nodes of a replicated region
//     get it change by change, so a part of it can be left while its own node is missing.
//   - A node cannot know whether a key that it has evicted was deleted afterwards, so a host that returns
//     may lose such keys. If only a small node without Persist has filled a host, a returning host can
//     undo its deletions.
//   - Deleting a hash also takes the fields that a separated host has added. Old files can undo the
//     deletion of a key that a Java or send-only node wrote.
//   - Nodes with protocol 7 or less cannot refuse what they have deleted. A node that starts beside one
//     that has deleted anything fetches the region from it.
//   - A local region keeps the times of reads, for IdleTime, only at a clean stop.
//
// # Format
//
// Version 2 differs from version 1 only in that a record may be an effect (package changelog).
//
// Numbers are big-endian, checksums CRC-32C, and a text is its length (uvarint) and its bytes. A file begins with
//
//	8 bytes  "LATERAL\n"
//	uint32   version
//	uint32   salt, random
//	int64    of a log: the length of the one before it; 0 for the very first, -1 if it continues none
//	uint32   checksum of the above
//
// and each block with
//
//	4 bytes  "LTRB"
//	uint64   length of the content
//	uint32   checksum of the content
//	uint32   checksum of the salt, the block's offset and the above, so that no value can pass for a block
//
// The content is
//
//	byte     1 in the last block of a snapshot, and of a process that has stopped cleanly
//	int64    ms since 1970
//	uint64   the writer that the records leave out
//	uint64   version time up to which all nodes had every change
//	uvarint  n, and n texts: the names of the regions, by their numbers
//	uvarint  n, and n pairs of texts: the notes that have changed
//	records up to the end, each a byte for its kind and a record of package changelog
//
// The kind of a provisional record has bit 7 set. The note with the name "\x00" is the point:
//
//	uint64   the stream, random for each start and after each gap
//	uvarint  records and marks so far
//	uvarint  bytes of those records
//	byte     1: an ordered region has changed after the mark; 2: the mark is provisional
//	text     the mark
//
// # Absent hosts
//
//   - A host that is stopped while another is absent keeps the end of the ordered log in the file backlog, so that
//     the other fetches only what it has missed. After a crash the other is refilled, and its old files stay valid
//     until the new ones are whole.
//   - With replicated regions, a host that was away for over 90 days is merged, not refilled, if it has writes that
//     the cluster never had, starts without reaching it, has two endpoints, or was running but cut off. What either
//     side has deleted stays deleted, and a disk tier is cleared if the other side has deleted keys. Local regions
//     keep their keys, as do all if all hosts were off.
//   - Writes that a crashed node had not passed on are dropped when it returns to a cluster that has gone on
//     without them, except the flush of a replicated region.
package persist
