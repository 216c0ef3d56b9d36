// SPDX-License-Identifier: Apache-2.0

// Package redis runs Redis commands in the order: it is the service replication.RESP.
//
// A Place says on which member a request runs. NewTarget sends it to the primary, and there NewHandler runs
// it within a group. Both plug into package forward, which has the batches, the executor and the format.
//
// A blocking pop waits at the primary, so that the clients of all members are served in the order of their
// arrival. It is sent to the next primary if that one goes. So does a relayed read of streams, once the primary
// has handed it back with IDs in place of $.
//
// A request that needs more of its origin than its words is a BoundRequest. Where that shows only on the primary, as with a
// script that computes its keys or with an unknown map of databases, the primary returns the unit without an effect.
//
// # Format
//
// The target's part of the settings is uint64 Keyspace.MapSum, uint64 Session.Caller, the number of the
// database, and a flag: the origin lacks replicas. The name of a watched key begins with its region, as a text.
//
// A BoundRequest is one unit. An annex follows its settings, and a result takes the place of its reply. Package
// keyspace has the formats of the export, of versions, of missing keys and of writes.
//
//	annex   flag: report the reads; text with the protocol of each command; text of watched versions; the export
//	result  texts of missing keys, of writes and of the reply; list of (offset in the reply, text of versions
//	        that were read); up to the end an error reply that replaces the reply
package redis
