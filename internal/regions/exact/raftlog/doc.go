// SPDX-License-Identifier: Apache-2.0

// Package raftlog keeps the state of one Raft member in a directory: a snapshot, and the log since.
// It has no goroutine and no clock, and every call returns when its result is durable.
//
// # Files
//
// Files are numbered, and consist of LevelDB's checksummed records (records.go). The first record
// of each has the version of the format.
//
//	7.snap   the state of the machine at one index, in pieces
//	7.log    what follows it; its first update is complete in itself
//	8.log    continues 7.log, and says how many records of that count
//
// The state is the newest snapshot, the log of the same number, and all later logs. A file gets its
// name when its beginning is durable, and ends in "~" until then.
//
// A log is continued in a new file for a compaction, whose snapshot is written meanwhile, and after
// a failed write, since a failed sync leaves the content of a file unknown. A log that continues
// none replaces everything before it. It is renamed after its snapshot is complete, so that its
// rename is the moment of the replacement.
//
// # Torn or damaged
//
// One record is written and synced at a time, so a power failure can only tear the last. Each
// begins with a random salt of its file and its number. A bad record is a torn tail if no later
// beginning follows it in the last log. Anything else is damage: the files get the suffix
// ".damaged", and are never removed.
//
// Open writes the last record again and syncs it, because a record whose sync has failed can still be
// read from the page cache.
//
// # Why goleveldb's journal
//
// The files have to be checksummed, outlast a torn write, and run on the simulated disk of the tests.
// Each candidate was built into a program that has etcd's raft, bbolt and net/http already, and wrote 500
// synced records of 4 KiB. All took 0.25 to 0.45 ms a record on a busy machine, as did a plain file, so
// speed did not decide.
//
//	library                          adds                checksums              torn tail        own file system
//	etcd wal 3.7.5                   5.7 MB, 22 modules  yes                    repairs it       no
//	pebble record 2.1.7              4.1 MB, 20 modules  yes                    reports it       yes
//	hashicorp/raft-wal 0.4.0         0.4 MB, 16 modules  read only at the tail  cuts it off      yes
//	tidwall/wal 1.2.1                0.2 MB, 5 modules   no                     refuses to open  no
//	bbolt 1.5.0                      0.3 MB              not of data            has none         no
//	goleveldb journal 1.0.0 (2019)   25 kB, 1 module     yes                    reports it       yes
//
// The first two, which are best kept, also link Prometheus's client, which package lateral must not bring
// into a program. goleveldb is the only other that meets the three needs. Its last release is old; the
// part in use is one file, for LevelDB's fixed log format, which pebble's record reads too. Only
// records.go imports it.
package raftlog
