// SPDX-License-Identifier: Apache-2.0

// Package passthrough connects a host's Redis clients to the source of a live import. Applications then
// see the same data whether they have been moved to Lateral or not. The relay copies bytes, so the source
// decides every login and runs every request.
//
//	application ──▶ Lateral's port ──relay──▶ source
//
// To read the package, start with:
//
//   - state.go: the state that all hosts share
//   - gate.go: what a host does with a new connection in each state
//   - relay.go: how one connection is relayed, and how it is ended between two requests
//   - monitor.go: how a host watches the source, follows its failovers, and unlocks it
//   - control.go: the steps that lateral import asks for
//
// # The switch
//
// At any moment, at most one side accepts writes. lateral import --switch first copies the keys and catches
// up, and then takes these steps:
//
//  1. Pause. Every host holds its new connections, and sends QUIT on each relay after the client's last
//     complete request. The step fails unless every host that serves clients confirms it.
//  2. The command locks the source (package source).
//  3. HangUp. The hosts close the remaining relays, whose clients are blocked in commands such as BRPOP.
//     The source is locked, so no push can wake such a client at that moment, which would lose the item.
//  4. The command applies the source's last writes, and copies its users and settings.
//  5. Finish. The hosts serve the connections that they have held.
//
// A pause ends in two changes of the state (Gate.conclude). The first records its outcome, and the second
// lets the hosts act on that outcome. If the command disconnects, or Finish does not follow within MaxPause,
// any host concludes the pause in favor of the source.
//
// Only the hosts unlock the source, and only while the state has no pause. They keep watching for the lock,
// because a command that was frozen may set it long after its pause has ended.
//
// # Format
//
// The state is the entry "import/source" of the cluster's shared settings. Its value is a State, as JSON.
package passthrough
