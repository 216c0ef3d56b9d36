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
package raftlog
