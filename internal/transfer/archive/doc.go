// SPDX-License-Identifier: Apache-2.0

// Package archive manages the restore points of one host. A restore point is an earlier state of
// the host's Redis databases that is still on disk, in one of these places:
//
//	SERVICE.dump/backups/NAME.rdb       regular and manual backups (backups.go)
//	BACKUP-DIR/HOST-SERVICE/NAME.rdb    regular and manual backups, if backup-dir is set
//	SERVICE.dump/undo/NAME.rdb          the data that a restore or import replaced (undo.go),
//	                                    or that a lower limit or lateral rm dropped (dropped.go)
//	SERVICE.dump/dump.rdb               the file written by SAVE
//	SERVICE.data/flushed/               the data before each flush (flushed_keeper.go)
//	SERVICE.data/partition-ID.rdb       writes that the cluster continued without
//	SERVICE.data/REASON-TIME/           data files that were moved away at startup
//	SERVICE.data.before-join-TIME/      the data from before the host joined a cluster
//
// There is no catalog other than the directories, so files may be removed by hand. The metadata of
// NAME.rdb is in NAME.json. It includes the cluster in which the file was made (lineage.go).
//
// The service lists, reads and deletes these files on behalf of the command line and of other hosts
// (requests.go), but does not convert them. Package archiveclient turns a restore point into an RDB
// file inside the lateral restore process, so that this costs the service no memory. That file is
// then loaded like an import.
//
// # Retention
//
// A host keeps the data of at most 32 flushes, 8 restores or imports, 8 changes of a limit, and 8
// removals of a prefix. Of each 8, these are the oldest and the seven latest. Each is kept for the
// time set by keep-flushed, except that the data from before an unfinished load does not expire.
// Flushes have priority within the size limit of keep-flushed.
//
// Twice the size of the data plus 128 MiB is kept free on the disk. To maintain this reserve, these
// restore points are deleted early, and regular backups fail. The data from before the latest
// restore, change of a limit and removal is exempt for an hour, unless the free space falls below
// the size of the data plus 32 MiB.
package archive
