// SPDX-License-Identifier: Apache-2.0

// Package arbiter lets one row in an outside store decide which of two hosts continues when the hosts lose
// contact. The SQL witness is such a store. Package view decides when a host asks, and what it does with the answer.
//
// # Tokens
//
// The row holds a token that is never used twice. Both hosts read the token while they are connected, and put it
// into their view. A host claims the token by replacing it with a new token, in a compare-and-swap that also records
// the host as the winner. So at most one process ever wins a token. If the outcome of a claim is unknown, the host
// repeats the claim, and finds the winner in the row.
//
// # A store that loses writes
//
// A restored backup or a promoted replica can bring back a token that has already been won. A host therefore replaces
// the token, without a winner, whenever it has a reason to distrust the row:
//
//   - The row is missing or unreadable.
//   - The row was written on another server than the one that returns it (Row.Server).
//   - The row was written before the server's last start, and that start may have been a standby's (Row.Boot).
//   - The row lacks a write of this host. Each host has a counter in the row, its mark, and increments the mark
//     with every check.
//   - The row lacks a mark that the other host has announced, as when each host reaches its own copy of the store.
//
// Replacing a token is always safe, because nobody can win it afterwards. Connected hosts agree on the new token
// within moments, and disconnected hosts wait.
//
// Two cases cannot be detected:
//
//   - The same server is set back to a state between the losing host's last check and the winner's claim, and the
//     losing host then reaches the server before the winner's next check.
//   - One host begins to use a clone with the same Row.Server, and the hosts lose contact before either has checked its
//     copy against a newer mark of the other host.
//
// # Servers that replicate to each other
//
// A URL can come to lead the hosts to two writable servers that replicate to each other. If both hosts then wrote the
// row, the conflict could stop that replication. So each host announces the server that it reaches, and follows these rules:
//
//   - The row belongs to the server on which it was last written. A host that reaches another server only reads the row.
//   - One host, the host with the lower ID, may create the row or adopt it from another server. It does so only after
//     both hosts have announced the same server.
//   - While the hosts announce different servers, neither host writes, except to claim the token.
//
// A host that may not write reports no token, and its claim is void.
package arbiter
