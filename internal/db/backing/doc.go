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
// Those changes are in memory only. A write that the tier lacks has not been answered, and it may be lost, also a part of
// its transaction, if the next primary has restarted or been refilled since.
//
// # Formats
//
// The setting, and the requests and replies of the service order.Tiers, are JSON: Setting, Request and Report.
package backing
