// SPDX-License-Identifier: Apache-2.0

// Package passthrough connects a host's Redis clients to the source of a live import. Applications then
// see the same data whether they have been moved to Lateral or not, and only the source runs requests.
//
//	application ──▶ Lateral's port ──relay──▶ source ──replication──▶ lateral import ──▶ Lateral's keys
//
// To read the package, start with:
//
//   - source.go: the state that all hosts share
//   - gate.go: what a host does with a new connection in each state
//   - relay.go: how one connection is relayed, and how it is ended between two requests
//   - login.go: how a client is admitted
//   - control.go: the steps that lateral import asks for
//
// # The switch
//
// The state is an entry of the cluster's shared settings. It therefore survives the import command and
// restarts of hosts, and only an operator removes it. The switch from the source to Lateral has these steps:
//
//  1. Pause. Every host holds its new connections, and sends QUIT on each relay after the client's last
//     complete request. The source answers the earlier requests, and then closes the connection.
//  2. HangUp. The hosts close the sending side of the remaining relays, whose clients are blocked in
//     commands such as BRPOP. This is a step of its own, so that no relayed push can still wake such a client
//     at the moment of its disconnection, which would lose the item.
//  3. The import applies the source's last writes.
//  4. Finish. The entry is removed, and the hosts serve the connections that they have held.
//
// If Finish does not follow within maxPause, any host ends the pause, and the source stays in charge.
//
// A host that is down or partitioned does not delay the switch. It relays a request only while it is in
// contact with its cluster, and a change of the settings completes only when it is in force on all such hosts.
//
// # Format
//
// The entry is named "import/source". Its value is the type state, as JSON.
package passthrough
