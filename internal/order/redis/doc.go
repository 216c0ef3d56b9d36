// SPDX-License-Identifier: Apache-2.0

// Package redis runs Redis commands in the order: it is the service order.RESP.
//
// A Place says on which member a request runs. NewTarget sends it to the primary, and there NewHandler runs
// it within a group. Both plug into package forward, which has the batches, the executor and the format.
//
// A blocking pop waits at the primary, so that the clients of all members are served in the order of their
// arrival. It is sent to the next primary if that one goes.
//
// # Format
//
// The target's part of the settings is uint64 Keyspace.MapSum, uint64 Session.Caller, and the number of the
// database. The name of a watched key begins with its region, as a text.
package redis
