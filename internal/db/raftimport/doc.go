// SPDX-License-Identifier: Apache-2.0

// Package raftimport moves the exact regions of releases up to 5c49f551 into their databases.
//
// In those releases, each host kept an exact region as a Raft snapshot and log, in
// SERVICE.data/exact/REGION. The copies differ, and no host can tell from its own files that they
// are the newest. A host that finds such files therefore keeps the region closed, and asks the other
// hosts about theirs:
//
//  1. Each host reads its files, without changing them (files.go).
//  2. When all members of the Raft group have answered, the host with the newest log is the source
//     (choose.go). If a member is missing, or its files are lost or damaged, the hosts wait until an
//     operator runs lateral recover.
//  3. The source rebuilds the keys (state.go), clears the database, and writes the keys through the
//     primary. After a crash it starts over, which is safe because the region is still closed.
//  4. The source records on its disk that the import is done, and opens the region. The other hosts
//     do the same when they hear of it (importer.go).
//
// A host serves the region only after it has recorded the import, and an import needs every member
// to answer without such a record. An import therefore never overwrites later writes.
//
// A region without Persist had no files. Its hosts only wait for the former members, listed in
// SERVICE.members, because one of them may still be granting locks with the earlier release.
//
// # Format
//
// The files consist of LevelDB's checksummed records. Numbers are uvarints, and a text is a length
// followed by that many bytes. The first record of a file holds a magic line, the version 1, and
// the number in the file's name, followed by
//
//	N.snap  index and term of the entry before the log's first, text: Raft's SnapshotMetadata
//	N.log   the number of valid records in log N-1, or 0 if this log replaces all earlier files;
//	        8 bytes of salt
//
// Each further record of a snapshot holds its kind (1 piece, 2 end), its sequence number, and a
// piece of the state. The state is the time of the last stamp, followed by effects (state.go).
//
// Each further record of a log holds the salt, its sequence number, and updates. An update is
//
//	term, vote, commit index, revision, the group's clock, the wall clock
//	text: the note, in JSON; empty if it is unchanged
//	n, and n entries: index, term, type, text
//
// An entry of type 1 holds Raft's ConfChange. An entry of type 0 is empty, or holds a time, n replies
// (three numbers and a text each), and effects.
//
// The current state is the newest snapshot, with the log of the same number and all later logs. The
// suffix "~" marks an unfinished file, ".old" a file that was set aside, and ".damaged" a file that
// is still current although part of it is unreadable.
package raftimport
