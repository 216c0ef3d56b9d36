// SPDX-License-Identifier: Apache-2.0

// Package changelog is the bounded, ordered log of this node's own changes, and the cursors that
// read it.
//
// A change is encoded once, as a record, when it is appended; every link then reads the same
// bytes. The cost of appending does not depend on the number of links, and it never blocks on one
// of them. The log holds a limited number of bytes: a cursor that falls further behind gets ErrGap
// from its next Read. Changes that all have read are dropped earlier (Trim).
//
// # Record
//
//	uvarint  length of what follows
//	byte     operation: put, remove, remove-all, remove-group, remove-tag (cache.Op); 128: it replaced something, 64: of the same writer, 32: tags,
//	         16: a lifetime that was set after the value was put, or a version that is later than what was written
//	byte     flags: 1 eternal, 2 spool, 4 lateral, 8 remote, 16 times, 32 hash, 64 foreign, 128 form
//	uint64   stamp: time, big-endian
//	[uint64  stamp: writer, if foreign; else it is the owner of the log]
//	[uint64  stamp of what it replaced: time, if replaced]
//	[uint64  … and its writer, unless that is the same]
//	[uint64  stamp at which the lifetime was set: time, if 16; the highest bit says that the next is there]
//	[2 × uint64  stamp of the write or the removal: cache.Attributes.Written]
//	uvarint  region, a number that the log gave to its name
//	[byte    form of the value, if form]
//	[uint64  hash of the value put, if hash: see cache.Command.Hash]
//	[3 × varint, 1 × uvarint   if times: max life and max idle in ms (-1 is
//	         unlimited), last access in ms after the stamp, size]
//	[uvarint length of the tags, and these, if tags: sorted, each once, NUL in
//	         between (cache.JoinTags); of a put, or of the tombstone that the
//	         removal of a tag left, in a sync]
//	uvarint  length of the key
//	bytes    the key, then the value up to the end of the record
//
// A put may be an effect, or a part of a long value: see effect.go. A record that names its writer is portable: another
// log or a file copies its head, which is all but the value, and changes only the number of the region (CopyHead).
//
// An example, a put of k=v into region 3 by the owner of the log:
//
//	0e                       14 bytes follow
//	02 0f                    put; eternal, spool, lateral, remote
//	01 90 00 00 00 00 00 07  2024-06-10T02:35:18.4Z, 8th write of that millisecond
//	03                       region 3
//	01 6b 76                 key "k", value "v"
package changelog
