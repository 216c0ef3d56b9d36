// SPDX-License-Identifier: Apache-2.0

// Package flushed keeps the data that a database held before FLUSHDB or FLUSHALL, so that a flush
// can be undone.
//
// No keys are copied. The snapshot and logs of package persist already contain the data up to the
// flush record. A Keeper creates hard links to these files before the next snapshot replaces them.
// The flush itself only records a note in memory.
//
//	SERVICE.data/flushed/index.json             the flushes, and the files that each needs
//	SERVICE.data/flushed/SALT-00000007.log      a hard link, which several flushes may share
//
// A link is synced before the index refers to it. It is removed after the index stops referring to
// it, or at once if the disk is too full to write the index. If a crash keeps a flush out of the
// index, the flush is still in the log, and is recorded again at the next startup.
//
// The flushes caused by one FLUSHALL form one State. Its name is derived from the stamp of the
// first flush, so it is the same on all hosts.
package flushed
