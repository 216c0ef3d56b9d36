// SPDX-License-Identifier: Apache-2.0

// Package raftlog stores the state of one Raft member in a directory, as a snapshot and the log
// that follows it. It starts no goroutine and reads no clock, and every call returns only when its
// result is durable.
//
// # Files
//
// Files are numbered, and consist of LevelDB's checksummed records (records.go). The first record
// of each file holds the format version.
//
//	7.snap   the state machine at one log index, in pieces
//	7.log    the updates after 7.snap; the first update is self-contained
//	8.log    continues 7.log, and says how many records of 7.log are valid
//
// The current state consists of the newest snapshot, the log with the same number, and all later
// logs. A new file has the suffix "~", and is renamed once its beginning is durable.
//
// The log continues in a new file in two cases: for a compaction, whose snapshot is written
// concurrently, and after a failed write, because a failed sync leaves the file's contents unknown.
// A log that does not continue an earlier log replaces all earlier files. It is renamed only after
// its snapshot is complete, so that rename is the atomic commit point of the replacement.
//
// # Torn writes and damage
//
// Records are written and synced one at a time, so a power failure can tear only the last record.
// Each record begins with its file's random salt and its own sequence number. A bad record is a
// torn tail if it is in the last log and no later record starts after it. Any other bad record is
// damage: the files get the suffix ".damaged", and are never removed.
//
// Open rewrites and syncs the last record, because a record whose sync failed can still be read
// from the page cache.
//
// # Why goleveldb's journal
//
// The files must be checksummed, survive a torn write, and work on the simulated disk of the tests.
// Each candidate library was built into a program that already had etcd's raft, bbolt and net/http,
// and wrote 500 synced records of 4 KiB. All took 0.25 to 0.45 ms per record on a busy machine, as
// did a plain file, so speed was not a factor.
//
//	library                          adds                checksums              torn tail        own file system
//	etcd wal 3.7.5                   5.7 MB, 22 modules  yes                    repairs it       no
//	pebble record 2.1.7              4.1 MB, 20 modules  yes                    reports it       yes
//	hashicorp/raft-wal 0.4.0         0.4 MB, 16 modules  read only at the tail  cuts it off      yes
//	tidwall/wal 1.2.1                0.2 MB, 5 modules   no                     refuses to open  no
//	bbolt 1.5.0                      0.3 MB              not of data            has none         no
//	goleveldb journal 1.0.0 (2019)   25 kB, 1 module     yes                    reports it       yes
//
// The first two are the best maintained, but they link the Prometheus client, which package lateral
// must not add to a program. goleveldb is the only other library that meets all three requirements.
// Its last release is old, but the part in use is a single file that implements LevelDB's fixed log
// format, which pebble's record package also reads. Only records.go imports it.
package raftlog
