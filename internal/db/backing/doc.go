// SPDX-License-Identifier: Apache-2.0

// Package backing has what a database does beside a remote tier that holds all its keys, such as a Valkey Cluster.
// Package remote reads and writes single keys there. This one covers them all: it counts them, keeps them within the
// database's limit, makes an image of them, and brings them back into memory.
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
// A host applies the setting some time after it has got it. It announces the result (order.Tier), and does not
// subscribe to the log before that suits the primary.
//
// # Misses and takeovers
//
// The tier is written after the commit, so it may be behind the log, and only the primary reads it for a command. That
// pins the keys, and reads them outside the gate. A follower relays what its memory lacks. It keeps the changes
// of the log until the primary confirms that the tier has them, and writes them if it takes over (package shadow).
//
// # Restarts and refills
//
// The tier takes a write key by key, and the files have all of it before. Each host notes in its files how far the tier
// is confirmed, and a start keeps the later records as a follower would, whatever memory has evicted. A snapshot and a
// refill end with the unconfirmed changes. So any next primary completes a write of which the tier has a part.
//
// A part can remain if every host loses that write from its files, as in a power failure before their sync, or if the
// unconfirmed changes exceed the 64 MiB that a host is sure to keep.
//
// # Formats
//
// The setting, and the requests and replies of the service order.Tiers, are JSON: Setting, Request and Report.
package backing
