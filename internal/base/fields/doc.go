// SPDX-License-Identifier: Apache-2.0

// Package fields implements hashes: values that consist of named fields. Each field has its own
// stamp (version), so that concurrent writes to one hash on two nodes are merged field by field.
//
// # Encoding
//
// A hash is stored as the bytes of a cache.Value with the form cache.FormHash. Numbers are uvarints
// as in encoding/binary, unless stated otherwise. A text is its length followed by its bytes. A
// stamp is two big-endian uint64 values, the time and the writer.
//
//	byte     1, the version of this form
//	uvarint  number of fields that have a value
//	stamp    floor: nothing written at or before it belongs to this hash
//	uvarint  number of fields, removed ones among them
//	fields, ascending by name and no name twice:
//	  text   name
//	  byte   kind: 1 has a value, 2 has a stamp (else it is the element's own)
//	  stamp  if the kind says so
//	  text   value, if the kind says so
//
// A writer does not yet know the stamp that its write will get. The fields that it writes therefore
// have no stamp of their own, and take the element's stamp. The next write stores that stamp
// explicitly. A field without a value is a tombstone: it was removed, and its stamp keeps older
// values from coming back.
//
// # Merging
//
// [Join] keeps the version of each field that has the larger stamp. It keeps the larger of the two
// floors, and drops everything at or below it. The operation is idempotent, commutative and
// associative.
//
// When a hash is replaced, removed or expires, that version becomes the floor of the next hash
// under the key. If a hash has fields from before a floor that it does not know about, one node
// removed it while another wrote to it. The whole hash is then dropped, including the later fields.
// For example, a session that was logged out does not come back, even in part, because a concurrent
// request on another node wrote one of its fields.
//
// [Merge] extends this to versions that are not hashes, namely removals and plain values. If such a
// version wins against a later write to the hash that it replaced, it gets a stamp newer than that
// write, and keeps its original stamp in cache.Attributes.Written. It removes only what was written
// before the original stamp, so a hash that was created between the two stamps survives.
//
// The tombstones of fields are dropped, oldest first, when they are a day older than the element or
// when there are more than MaxRemoved. Replicas may disagree about such fields until they have been
// synchronized. If an old value of such a field arrives later, it is taken to be new.
//
// # Limits
//
// A hash has at most MaxFields fields. Names are limited to cache.MaxKey and values to
// cache.MaxValue, and the whole hash must fit into one value. The cost of a write grows with the
// size of the hash, so the format is meant for sessions and objects with up to a few hundred
// fields. Nodes store larger hashes of Redis clients as trees, and convert them to this format for
// Go programs as long as they fit.
//
// In this format, fields have no TTLs. The expiry of a field would not be an event of the region,
// so watchers and client-side caches would keep the field forever.
//
// # Example
//
//	01 01                            version 1, one field with a value
//	00 … 00                          no floor: 16 bytes of 0
//	02                               two fields
//	04 6e 61 6d 65 01 04 61 6e 6e 61 "name": a value, the element's stamp: "anna"
//	03 6f 6c 64 02                   "old": no value, a stamp:
//	00 dc 6a cf ac 00 00 00          removed at 2000-01-01T00:00:00Z
//	00 00 00 00 00 00 00 07          by 7
package fields
