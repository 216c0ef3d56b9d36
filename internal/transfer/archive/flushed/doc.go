// SPDX-License-Identifier: Apache-2.0

// Package flushed keeps what a database held before it was flushed.
//
// No key is copied. The snapshot and the logs of package persist have that state up to the record of the flush, so
// a Keeper makes hard links to them, before the next snapshot replaces them. The flush itself only adds a note
// in memory.
//
//	SERVICE.data/flushed/index.json             the flushes, and the files of each
//	SERVICE.data/flushed/SALT-00000007.log      a link, which several flushes may share
//
// Links are synced before the index names them, and removed after it has ceased to, or on a full disk at once. A
// flush that a crash has kept out of the index is still in the log, and the next start notes it again.
//
// The flushes of one FLUSHALL are one State. Its name comes from the version of the first, so it is the same on
// all hosts.
package flushed
