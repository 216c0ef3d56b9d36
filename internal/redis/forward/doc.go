// SPDX-License-Identifier: Apache-2.0

// Package forward runs commands on another member: the one that orders the writes of a region.
//
//	origin                                    the member that a Target leads to
//	client → Sender → Target.Call ──request──▶ Executor.Handle → Scope.Run → command
//	client ← Sender ◀─────────────reply───────
//
// It does not know how that member is chosen, or how its writes reach the others. A mode brings a Target
// for the origin and a Scope for that member. Those of a forwarded region, which an exact one is, are in
// leader.go and tx.go, over a Route and a Tx. Those of the ordered regions are in package order/redis.
//
// A Sender collects the commands that a client has pipelined, and sends them in one request. They
// are answered before any other command of that client runs. The Executor runs the ordinary
// functions of package command.
//
// The Executor knows no clients. Messages must not be seen before the writes are committed, so a leader leaves them
// to the origin, and a primary holds them back.
// For a forwarded region the origin also has the wait of a blocking command, which is
// repeated whenever one of its keys changes. A blocked client therefore survives the loss of the leader.
// A read of a consumer group is repeated only when the origin's own copy has an entry for it.
//
// # Format
//
// Numbers are uvarints, a text is its length and its bytes, a list is its length and its items, and
// a flag is one byte. Released builds read and write the same.
//
//	request   settings (a text), then units up to the end
//	settings  flags: RESP3, read-only user; then the part of the Target. That of a forwarded region is
//	          a flag: the region is the selected database; then up to the end
//	          a text and a byte: 0 a prefix of another region, 1 of this one, 2 a number of its database
//	unit      flag: transaction; list of watched keys (text, stamp); list of commands
//	command   list of texts
//	reply     outcomes of the first units, at least one
//	outcome   reply (a text), hits, misses, list of commands to publish, command to repeat, its timeout in ns
//
// An outcome with neither a reply nor a command to repeat returns its unit to the origin. Only a primary with views
// sends one. Only such a primary is sent the hash of a script in place of its text, and it returns the unit if it lacks
// the script.
package forward
