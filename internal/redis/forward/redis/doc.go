// SPDX-License-Identifier: Apache-2.0

// Package redis runs Redis commands for databases (ordered regions) on the primary. It implements
// the replication.RESP service.
//
// A Place says on which host a request has to run. The Target from NewTarget sends the request to
// the primary. There, the handler from NewHandler runs it within a group: a set of changes that
// replicas apply atomically. Both plug into package forward, which provides batching, the executor
// and the message format. The host that the client is connected to is called the origin.
//
// A blocking pop waits on the primary, so that the clients of all hosts are served in order of
// arrival. After a failover it is sent to the new primary. A relayed stream read also waits on the
// primary, after the primary has handed it back once with concrete IDs in place of $.
//
// A request that needs more from its origin than its arguments is sent as a BoundRequest. Sometimes
// only the primary can tell, for example if a script computes its keys or the origin has an unknown
// database map. The primary then returns the unit to the origin without any effect.
//
// # Reading order
//
//   - place.go: deciding where a request runs.
//   - target.go: the origin's side.
//   - scope.go: the primary's side.
//   - bound.go and bound_scope.go: the two sides of a BoundRequest.
//
// # Format
//
// The target's part of the settings is Keyspace.MapSum and Session.Caller as uint64s, the database
// number, two flags (the origin lacks replicas; the origin lacks memory), and the origin's clock
// offset (keyspace.OriginHost.Ahead). The name of a watched key is prefixed with its region, as a
// text. The watched keys include absence keys, which package keyspace defines.
//
// A BoundRequest is a single unit. Its settings are followed by an annex, and its reply is replaced
// by a result. The formats of the export, versions, missing keys and writes are defined in package
// keyspace.
//
//	annex   byte: 1 to report the versions read, or 2 to add an absence key for each missing key; text with the
//	        protocol of each command; text of watched versions; the export
//	result  text of missing keys; text of writes; text of the reply; list of (offset in the reply, text of
//	        the versions read); then, optionally, an error reply that replaces the reply
package redis
