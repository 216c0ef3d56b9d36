// SPDX-License-Identifier: Apache-2.0

// Package splitbrain handles the losing side of a split brain. When two hosts have both accepted
// writes and meet again, the writes of one are discarded. Nothing is merged.
//
// Before the losing host gets its full sync, it saves the keys that it changed since the split to
// RDB files (save.go), and remembers a hash of each key that it holds. After the full sync, it
// compares those hashes with the winner's keys (loss.go).
//
// If the winner has a key that is unchanged since the split, and the loser did not have it, then
// the loser deleted it. A deleted key with a TTL may be a session that a user has logged out of, so
// the primary is asked to delete it too (revoke.go).
//
// Every host keeps a record of the split brain until an operator acknowledges it on any host
// (records.go).
package splitbrain
