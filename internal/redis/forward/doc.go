// SPDX-License-Identifier: Apache-2.0

// Package forward runs Redis commands on the primary of the databases. The host that the
// client is connected to is called the origin.
//
//	origin                                    executing host
//	client → Sender → Target.Call ──request──▶ Executor.Handle → Scope.Run → command
//	client ← Sender ◀─────────────reply───────
//
// This package does not know how the primary is chosen, or how its writes are replicated. Package
// forward/redis supplies the Target for the origin and the Scope for the primary.
//
// A Sender collects the commands that a client has pipelined, and sends them in one request. They
// are answered before any other command of that client runs. A request consists of units, each of
// which is one command or one transaction. The Executor runs them with the ordinary functions of
// package command.
//
// The Executor has no client connections. Pub/sub messages must not be visible before the writes
// are committed, so the primary holds them back.
//
// # Reading order
//
//   - target.go: the interface through which the origin reaches the primary.
//   - sender.go: how the origin batches commands and writes their replies.
//   - codec.go: units, outcomes and their encoding.
//   - executor.go: how the executing host runs a request.
//   - measure.go: how a unit's time and errors get back to the origin.
//
// # Format
//
// Numbers are uvarints, a text is its length and its bytes, a list is its length and its items, and
// a flag is one byte.
//
//	request   settings (a text), then units until the end
//	settings  flag RESP3, flag: skip the memory limit, then the Target's part
//	unit      flag: transaction; list of watched keys (text, stamp); list of commands
//	command   list of texts
//	reply     outcomes of the first units, at least one
//	outcome   reply (a text), hits, misses, list of commands to publish, command to repeat, time
//	time      with a command to repeat: its timeout in ns. Otherwise 0 if the unit was not timed, 1 if
//	          it was timed together with the next unit, or 2 plus the ns of the units timed together
//	report    flag: refused; list of (error code, count); then samples until the end
//	sample    position in the transaction (from 1), or 0 and the command's name; runs; their ns;
//	          failed runs; refused calls; list of texts for the slow log
//
// A report is sent as a command to publish, with the words "#" and the report. The origin skips a sample
// whose command it does not know. A flush or SWAPDB that has changed keys adds a sample named "#action",
// whose texts are the fields of a keyspace.Action, because only the origin knows the client.
//
// An outcome with neither a reply nor a command to repeat returns its unit to the origin without
// running it. For example, the primary returns a unit that has only the hash of a script which it
// does not know.
package forward
