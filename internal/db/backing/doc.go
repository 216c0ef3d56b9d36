// SPDX-License-Identifier: Apache-2.0

// Package backing keeps all keys of the databases in Valkey, of which the memory of each host is then a cache.
//
// # The position
//
// Valkey follows the log like a slow copy. A position in the log says up to which version time it has the changes of a
// database, and no copy evicts a key or a tombstone that has changed after it. So files, refills and failovers carry
// those keys like any others. The first change of a key after the position is logged as a whole value, since a
// copy may have evicted the key. Further changes are logged as effects.
//
// The primary has a writer for each term (writer.go), with a lane for each master (lane.go). It finds the keys after the
// position in memory, sends them once the log has committed them, and logs new positions (position.go). A key
// that waits for a failed master is named as an exception, so that the position can pass it.
//
// A write counts when the log has committed it. Its reply is in the log, and is only delayed until Valkey has the write.
// Valkey may be behind the log, so only the primary reads it for a command (pins.go), and a follower relays what it lacks.
//
// A lane sends small values in batches (batch.go), and large ones on a separate connection (upload.go). Which writes
// the primary accepts while Valkey is slow, full or down is decided in admit.go.
//
// # Replicas
//
// A failover by Sentinel promotes a replica while the old master still accepts writes, and those writes are later
// discarded. So a reply waits only for the master, but the position passes a write only when the replicas have it too.
// Until then the writer keeps a receipt for it, and sends it again if the master changes (receipts.go).
//
// The lane reads INFO after a beacon, on the same connection, which gives a replication offset that covers the beacon.
// A later INFO shows when all replicas have acknowledged that offset (replicas.go). WAIT only makes them acknowledge
// sooner, so the tier also works for a user who may not send it. A replica that is missing or behind for ten seconds
// is reported, and writes continue without it.
//
// # Late commands
//
// A Cluster cannot check one fence across its slots, so a deposed primary's commands may still arrive. They commute with
// all later commands instead (versions.go). For that no key has a TTL in Valkey, and the primary sweeps (sweep.go).
//
// # Losses
//
// Each batch ends with a beacon on the same master (beacon.go), and each position names the beacons that belong to it.
// A master that has gone back by less is given the missing writes from memory. One that has gone back further has lost
// keys. That is reported, and all hosts compare their memory with it (compare.go). Watermarks do not cover the keys of a
// slot that is moving, so a crash or a forced failover of a master in that time is reported as a loss too (promotion.go).
//
// # Stages
//
// The tier is a shared setting, whose Stage only the primary changes:
//
//	Off ──▶ Copying ──▶ On ──▶ Returning ──▶ Off
//
// In every stage but Off, each write goes to the tier and a miss asks it. Only in On does a host drop keys from memory
// by itself. In Copying and Returning the primary evicts for all by the policy, as without a tier. So the copies are
// equal and whole throughout Copying, which may go back to Off at once; and Returning may go back to On.
//
// Copying ends when the tier has all that memory holds, and every linked host reaches it. Returning ends when the
// primary has logged every key, and all hosts of the view are current. So no host can hold a part of the keys and take
// it for the whole. A new primary begins the work of its stage again.
//
// A host applies the setting some time after it has got it. It announces the result (replication.Tier), and does not
// subscribe to the log before that suits the primary.
//
// # Formats
//
// The setting, and the requests and replies of the service replication.Tiers, are JSON: Setting, Request and Report.
//
// A position is the byte 4 and the JSON of type note. In the log it is a mark. In the files and in a refill it is the
// value of a record of the kind journal.Touched without a key. Builds that know no positions skip both, and all builds
// ignore JSON fields that they do not know.
//
// Keys and floors have the format of package remote. A beacon is the hash PREFIX:%{N}, where N is hashed to its slot.
package backing
