// SPDX-License-Identifier: Apache-2.0

// Package eventloop serves plain sockets by a few goroutines, as Redis does by one thread. It knows
// no protocol: it calls a connection's Handler when its socket can be read.
//
// With a goroutine per connection, clients that send one request and wait for its answer cost twice
// the CPU: for every request the goroutine is parked, woken, and reads once in vain.
//
// Anything that takes long (a peer's answer, a client that does not read, a large scan) would
// delay the other connections of a loop. A Handler that begins such work therefore calls
// Conn.Detach: its goroutine stays with that connection until Conn.Rejoin, and another goroutine continues
// the loop. This is the leader/followers pattern (Schmidt et al. 2000), except that no goroutine
// returns.
//
// A loop also batches what its connections hold back for others to send (batch.go). Between two turns it may write files for
// them, since another goroutine can take over there too.
//
// Loops need epoll. On other systems Group.Add declines, and each connection has its own goroutine.
package eventloop
