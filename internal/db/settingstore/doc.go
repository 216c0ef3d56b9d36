// SPDX-License-Identifier: Apache-2.0

// Package settingstore holds the settings that all hosts of a cluster have in common, as string values by
// name.
//
// The settings are stored separately from the data. A password is therefore in force while the
// files are being read, during a full sync, and on a witness. Each value has a version that is
// higher than any its host has seen, and the highest version wins. Discarding a host's data
// therefore does not undo a password change. A Gossip sends the values to the other hosts.
//
// # Changes
//
// A change reads the settings and writes new ones, so it runs under a Lock, which the primary
// grants to one host at a time. The grant includes the version to use for the change. Locks expire.
// If a holder writes after its lock has expired, its entries lose against those of the next holder,
// as with a fencing token. A holder's entries are sent before its request to unlock.
//
// A client's change first sends a reservation to the in-sync replicas (lock.go). A change that
// was stranded on a failed host therefore loses against every later change.
//
// A change takes effect only after the hosts have stored it (prepared.go). The settings of the hosts that a
// takeover has dismissed never reach the cluster (branches.go).
//
// # Proposals
//
// A host that joins a cluster discards its keys, but keeps its settings and users as proposals. A
// proposal is an entry with version 0: it applies only on that host, is not sent to others, and is
// replaced by any entry from the cluster. If the host turns out to be one of the cluster's
// founders, its proposals become the cluster's settings. Otherwise it withdraws them, because a new
// host must not change a running cluster.
//
// # Format
//
// A lock request is one byte (1 to lock, 2 to unlock) followed by a random 8-byte ticket. The reply
// is a uvarint: the granted version for a lock, or 1 for an unlock if the lock was still held. 0 is
// a refusal.
//
// An entry is a uvarint version, the name and the value as length-prefixed texts, and one byte that
// is 1 if the setting was unset and 0 otherwise. The file consists of the line "lateral settings
// 1", the entries, and the big-endian CRC-32 of both.
//
// The entry "reservation" is always unset. Its value lists the unsettled names as length-prefixed
// texts. The entries "prepared" and "branch" are always unset too. Their values are the encoded entries of
// the prepared change, and the name of the branch.
package settingstore
