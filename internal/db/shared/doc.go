// SPDX-License-Identifier: Apache-2.0

// Package shared holds the settings that all hosts of a cluster have in common: texts by name.
//
// They are kept apart from the data, so a password is in force while the files are read, during a refill, and
// on a witness. Each value has a version, which is above all that its host has seen, and the highest one counts.
// So a fork of the data undoes no change of a password. A Gossip carries the values to the other hosts.
//
// # Changes
//
// A change reads the settings and writes new ones, so a host makes it under a Lock, which the primary grants to one host
// at a time. The grant has the version of the change. A lock expires, and the entries of a late holder then lose
// against those of the next one, as with a fencing token. Entries travel before the request that ends their lock.
//
// # Proposals
//
// A host that joins gives up its keys, but brings its settings and users. They are proposals: entries of version 0,
// which count on that host, are not sent, and give way to any entry of the cluster. If the host turns out to be among
// the founders, they become the cluster's. Otherwise it withdraws them, since a new host must not change a running cluster.
//
// # Format
//
// A request for the lock is the byte 1, or 2 to end it, and a random ticket of 8 bytes. The reply is a uvarint: the
// version, or 1 if the lock has lasted; 0 refuses.
//
// An entry is a uvarint version, a text with the name, a text with the value, and the byte 1 if it was unset, or
// else 0. The file is the line "lateral settings 1", the entries, and the big-endian CRC-32 of both.
package shared
