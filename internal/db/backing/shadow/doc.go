// SPDX-License-Identifier: Apache-2.0

// Package shadow has what a host knows of the keys of a backing tier beside its memory, which may evict any of them.
// It has no clock and no I/O, so a bounded search covers it.
//
// No command waits for the tier under the gate. The primary pins the keys that memory lacks, reads them outside the gate,
// and then runs the command. A Pin follows every change of its key, so that command cannot miss them again.
//
// A write is committed, and can be read, before the tier has it. If the primary is lost in between, the next one has to
// write it, although its memory may have evicted the key or never had it. So a follower keeps the changes of the log as
// Unconfirmed, until the primary has said that the tier has them.
//
// The locks of both are taken under that of a shard.
//
// # Notes
//
// Notes carry the unconfirmed changes through the files and through a refill. A note is a record of the kind
// journal.Touched without a key, which a build that knows no notes ignores. Its value begins with a byte:
//
//	1 begin       the tier may lack the records from here on
//	2 checkpoint  the tier has all records before the previous checkpoint
//	3 change      uvarint length of the whole, uvarint offset, and a part of: a record without its value, the value
package shadow
