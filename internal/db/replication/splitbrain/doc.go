// SPDX-License-Identifier: Apache-2.0

// Package splitbrain deals with the history that is given up when two have met. Nothing is merged.
//
// Before the losing host is refilled, it writes the keys that it has changed since the last common change to RDB
// files (file.go), and remembers a hash of each key that it holds. Afterwards it compares (loss.go). A key of the
// winner that is unchanged since then, and that the loser lacked, was deleted by the loser. If it has a lifetime it
// may be a session, so the primary is asked to delete it too (revoke.go).
//
// Every host keeps a record of the event until it is acknowledged on any of them (records.go).
package splitbrain
