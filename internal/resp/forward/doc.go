// SPDX-License-Identifier: Apache-2.0

// Package forward runs commands on another member: the one that orders the writes of a region.
//
//	origin                                  the member that a Path leads to
//	client → Sender → Path.Call ──request──▶ Executor.Handle → command → keyspace.TxSession → Tx
//	                                        PrimaryExecutor.Handle → command → keyspace.Session
//	client ← Sender ◀───────────reply───────
//
// It does not know how that member is chosen, or how its writes reach the others. For an exact region
// both are behind Route and Tx, and for the ordered regions behind package order.
//
// A Sender collects the commands that a client has pipelined, and sends them in one request. They
// are answered before any other command of that client runs. The Executor runs the ordinary
// functions of package command.
//
// The Executor knows no clients. So it leaves two things to the origin: messages, which must not
// be seen before the writes are committed, and the wait of a blocking command, which is repeated
// whenever one of its keys changes. A blocked client therefore survives the loss of that member.
// A read of a consumer group is repeated only when the origin's own copy has an entry for it.
//
// The PrimaryExecutor leaves only the messages. A blocking pop waits at the primary, so that the clients
// of all members are served in the order of their arrival, and is sent to the next primary if that goes.
//
// # Format
//
// Numbers are uvarints, a text is its length and its bytes, a list is its length and its items, and
// a flag is one byte. Released builds read and write the same.
//
//	request   settings (a text), then units up to the end
//	settings  flags: RESP3, read-only user, the region is the selected database; then up to the end
//	          a text and a byte: 0 a prefix of another region, 1 of this one, 2 a number of its database
//	          For the primary: the first two flags, uint64 Keyspace.MapSum, uint64 Session.Caller, the database
//	unit      flag: transaction; list of watched keys (text, stamp); list of commands.
//	          For the primary, the name of a watched key begins with its region as a text
//	command   list of texts
//	reply     outcomes of the first units, at least one
//	outcome   reply (a text), hits, misses, list of commands to publish, command to repeat, its timeout in ns
package forward
