// SPDX-License-Identifier: Apache-2.0

// Package forward runs Redis commands on another host: the one that orders the writes of a region.
// That is the primary for a database, or the Raft leader for an exact region. The host that the
// client is connected to is called the origin.
//
//	origin                                    executing host
//	client → Sender → Target.Call ──request──▶ Executor.Handle → Scope.Run → command
//	client ← Sender ◀─────────────reply───────
//
// This package does not know how the executing host is chosen, or how its writes are replicated.
// Each mode supplies a Target for the origin and a Scope for the executing host. For exact regions,
// also called forwarded regions, these are in leader.go and leader_tx.go, built on a Route and a Tx. For
// databases they are in package forward/redis.
//
// A Sender collects the commands that a client has pipelined, and sends them in one request. They
// are answered before any other command of that client runs. A request consists of units, each of
// which is one command or one transaction. The Executor runs them with the ordinary functions of
// package command.
//
// The Executor has no client connections. Pub/sub messages must not be visible before the writes
// are committed, so a leader returns them for the origin to publish, and a primary holds them back.
//
// For an exact region, the origin also does the waiting for a blocking command, and sends it again
// whenever one of its keys changes. A blocked client therefore survives the loss of the leader. A
// consumer group read is sent again only when the origin's own replica has an entry for it.
//
// # Reading order
//
//   - target.go: the interfaces that the origin needs from a mode.
//   - sender.go: how the origin batches commands and writes their replies.
//   - codec.go: units, outcomes and their encoding.
//   - executor.go: how the executing host runs a request.
//   - measure.go: how a unit's time and errors get back to the origin.
//   - leader.go: the Target for exact regions.
//
// # Format
//
// Numbers are uvarints, a text is its length and its bytes, a list is its length and its items, and
// a flag is one byte.
//
//	request   settings (a text), then units until the end
//	settings  flag RESP3, a flag that is always 0, then the Target's part
//	Target's part for an exact region:
//	          flag: the region is the selected database; then, until the end, pairs of a text and a byte.
//	          The byte says what the text is: 0 a prefix of another region, 1 a prefix of this region,
//	          2 a database number of this region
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
// A report is sent as a command to publish, with the words "#" and the report.
//
// An outcome with neither a reply nor a command to repeat returns its unit to the origin without
// running it. Only a database's primary sends such outcomes. It is also the only host that is sent
// a script's hash instead of its text, and it returns the unit if it does not have the script.
package forward
