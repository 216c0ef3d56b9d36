// SPDX-License-Identifier: Apache-2.0

// Package changelog implements a bounded, in-memory log of the changes that this node makes, and
// the cursors that read it. It also defines the record format in which changes are sent and stored.
//
// Each change is encoded once, when it is appended, and the links to all peers read the same bytes.
// The cost of appending does not depend on the number of links, and appending never waits for a
// link. The log holds a limited number of bytes, so a cursor that falls too far behind gets ErrGap
// from its next Read. Changes that all cursors have read can be dropped earlier (Log.Trim).
//
// # Record
//
// Fields in brackets are optional. Each is present only if the named bit is set.
//
//	uvarint  length of the rest of the record
//	byte     operation in the low 4 bits: put, remove, remove-all, remove-group, remove-tag (cache.Op);
//	         128 replaced, 64 replaced version has the same writer, 32 tags,
//	         16 life: the TTL was set after the value, or the element has a Written stamp
//	byte     flags: 1 eternal, 2 spool, 4 lateral, 8 remote, 16 times, 32 hash, 64 foreign, 128 form
//	uint64   time of the stamp, big-endian
//	[uint64  foreign: writer of the stamp; otherwise the writer is the owner of the log]
//	[uint64  replaced: stamp time of the version that this change replaced]
//	[uint64  replaced: writer of that version, unless it is the same writer]
//	[uint64  life: stamp time at which the TTL was set; the highest bit is set if the next field is present]
//	[2 × uint64  stamp of the original write or removal: cache.Attributes.Written]
//	uvarint  region: the number that the log assigned to the region's name
//	[byte    form: the form of the value]
//	[uint64  hash: hash of the value; see cache.Command.Hash]
//	[3 × varint, 1 × uvarint   times: max life and max idle in ms (-1 is
//	         unlimited), last access in ms after the stamp, size]
//	[uvarint tags: their length, then the tags, sorted, without duplicates and separated
//	         by NUL (cache.JoinTags); used for a put, and in a sync for the
//	         tombstone left by the removal of a tag]
//	uvarint  length of the key
//	bytes    the key, then the value up to the end of the record
//
// Instead of a whole value, a put may carry an effect, which describes a change to the value, or
// one part of a long value (effect.go).
//
// A record's head is everything except the value. A record that includes its writer is called
// portable, because it does not depend on the log's owner. Another log or a file can copy its head,
// changing only the region number (CopyHead).
//
// For example, this is a put of k=v into region 3 by the owner of the log:
//
//	0e                       14 bytes follow
//	02 0f                    put; eternal, spool, lateral, remote
//	01 90 00 00 00 00 00 07  2024-06-10T02:35:18.4Z, 8th write of that millisecond
//	03                       region 3
//	01 6b 76                 key "k", value "v"
package changelog
