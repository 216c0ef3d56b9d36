// SPDX-License-Identifier: Apache-2.0

// Package archive has the restore points of one host: the earlier states of its Redis databases that are on disk.
//
//	SERVICE.dump/backups/NAME.rdb       regular backups and those on request (backups.go)
//	BACKUP-DIR/HOST-SERVICE/NAME.rdb    the same, with backup-dir
//	SERVICE.dump/undo/NAME.rdb          what a restore or an import has replaced (undo.go)
//	SERVICE.dump/dump.rdb               the file of SAVE
//	SERVICE.data/flushed/               the states before flushes (package flushed)
//	SERVICE.data/partition-ID.rdb       the writes of a history that was given up
//	SERVICE.data/REASON-TIME/           files that a start has set aside
//	SERVICE.data.before-join-TIME/      the data from before a join
//
// The directories are the only catalogue, so a file may be removed by hand. NAME.json, beside NAME.rdb, has its details.
//
// A service only lists, reads and deletes these files, for its own command line and for the other hosts
// (requests.go). Package archiveclient makes an RDB file of them in the process of lateral restore, which takes none of the
// service's memory, and that file is loaded as an import is.
//
// # Retention
//
// A host keeps at most 32 flushes, and 8 states from before a restore or an import: the oldest and the seven latest. Each lasts
// for the time of keep-flushed, but the state before an unfinished load does not expire. Flushes come first for its size.
//
// Twice the size of the data plus 128 MiB stays free on the disk. States are deleted early for that, and a regular backup fails.
// The state before the latest restore is spared for an hour, unless less than the size of the data plus 32 MiB is free.
package archive
