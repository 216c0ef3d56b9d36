// SPDX-License-Identifier: Apache-2.0

// Package persist stores the regions of a node on disk, as a snapshot followed by an append-only
// log. It stores the records that regions give it, in order, and a few named strings called notes.
// It interprets neither.
//
//	Append ──▶ queue ──every 200 ms──▶ one block, synced ──▶ N.log
//	Config.Snapshot ─────────────────▶ blocks ─────────────▶ N.snapshot
//
// Append only copies a record into memory. One goroutine writes the log, and another writes
// snapshots while the regions keep changing. Snapshot N starts after log N has been created, and is
// written under a temporary name. It is committed (renamed) once log N is synced past the moment
// when the snapshot finished. A restart loads the newest snapshot N, followed by the logs from N
// on.
//
// The log consists of checksummed blocks. A block is applied completely or not at all, and never
// ends inside a transaction, so the files always hold the state of a single moment. If the disk
// falls too far behind, the queued records are dropped. The next log is then orphaned: it does not
// continue the earlier files, and is valid only once its snapshot is committed. Until then, a
// restart loads the earlier state.
//
// Read the files in this order:
//
//   - store.go: the API
//   - queue.go: how records wait in memory, and are cut into blocks
//   - writer.go: the loop that writes the log
//   - snapshot.go: when a snapshot is written and committed
//   - load.go: how the files are read at startup
//
// # Databases
//
// A database (an ordered region) also stores its replication position, called the mark. Each log
// block records the latest mark at its end (mark.go).
//
// WriteOut makes changes survive a crash of the process, by copying the records that the log has
// not synced yet to the tail files, 0.tail and 1.tail (tail.go). The running process does not sync
// its writes to these files, so they do not queue behind a sync, and their corruption by a power
// failure is not treated as damage. At startup, the tail blocks that continue the log without a gap
// are appended to the log.
//
// The tail is written with an ordinary system call. A mapped file or a raw system call would be
// cheaper, but if either hangs, Go's garbage collector waits for that thread, and all other threads
// wait for the collector. A file in memory would not hang, but a reboot or a new container after a
// crash would lose it. "The trace of one write" in benchmarks/README.md has the details.
//
// Sync and AfterSync write the next block immediately, and report when it is durable. Unsynced
// reports whether a database has a change that needs such a sync (sync.go). To make these syncs
// cheap, the newest log may end in zeros, which the next blocks overwrite (padding.go).
//
// During a full sync, the log receives only the records of cache regions. Afterwards a new log is
// started. The databases' records and marks in that log are provisional: they are valid only once
// the log's snapshot is committed (full_sync.go).
//
// # Damage
//
// Each block is synced before the next is written, and the last changes are followed by an empty
// block. A bad block at the very end is therefore a torn write, and is truncated. Any other bad
// block is damage. So is a log that ends before the bound in 0.synced, which records how much of
// the log has been synced (bound.go).
//
// Logs are read up to the first damage, whereas all intact blocks of a snapshot are read. Once a
// new snapshot holds what could be read, the damaged files are moved to a separate directory
// (load.go). The new files record that their databases are incomplete (expected.go).
//
// Files that are deleted while the node runs are replaced by a new log and snapshot (deleted.go).
//
// # Failed syncs
//
// After a failed sync the page cache still has the block, but no later sync stores it. The writer
// therefore drops the block from the cache, and writes all of it again. A starting process cannot
// know whether its predecessor's last sync succeeded, so it rewrites the predecessor's last block
// before appending (rewrite.go). A snapshot whose sync has failed is discarded.
//
// # Corner cases
//
//   - A transaction reaches a node's files completely or not at all. The other nodes of a
//     replicated region receive it change by change, so they may hold only part of it while the
//     originating node is down.
//   - A node cannot know whether a key that it evicted was deleted afterwards, so a returning host
//     may lose such keys. If a host got its data only from a small node without Persist, a
//     returning host can undo its deletions.
//   - Deleting a hash also deletes the fields that a partitioned host has added. Old files can undo
//     the deletion of a key that a Java or send-only node wrote.
//   - A local region stores the times of reads, for IdleTime, only at a clean shutdown.
//
// # Format
//
// Every file is written with version 2. A record may be an effect (package changelog) or a step of an
// import (journal.Step). Version 1 has neither, and version 3 has the same content as version 2.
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
// The kind of a provisional record has bit 7 set. The note named "\x00" holds the position of the
// block's end (a streamPoint):
//
//	uint64   the stream, random for each start and after each gap
//	uvarint  records and marks so far
//	uvarint  bytes of those records
//	byte     1: an ordered region has changed after the mark; 2: the mark is provisional
//	text     the mark; the single byte 0x80 if the databases are incomplete after damage
//
// The file 0.synced is optional, and holds a syncedBound:
//
//	uint32   salt of the newest log
//	uint32   salt of the log that it continues, or 0
//	int64    synced length of the newest log
//	int64    the latest time of any block so far
//	uint32   checksum of the above
//
// # Absent hosts
//
//   - A host that is stopped while another host is absent saves the end of the replication log in
//     the file named backlog, so that the absent host later fetches only what it missed. After a
//     crash, the absent host needs a full sync instead. Its old files stay valid until the new ones
//     are complete. If no host is absent, the backlog holds only the log's final position.
//   - With replicated regions, a host that was away for over 90 days normally gets a full sync. Its
//     data is merged instead if it has writes that the cluster never had, starts without reaching
//     the cluster, has two endpoints, or was running but partitioned. Keys that either side has
//     deleted stay deleted, and a disk tier is cleared if the other side has deleted keys. Local
//     regions keep their keys. If all hosts were down, all regions keep their keys.
//   - Writes that a crashed node had not replicated are dropped when it returns to a cluster that
//     kept serving without them. The flush of a replicated region is an exception.
package persist
