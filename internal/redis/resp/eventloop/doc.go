// SPDX-License-Identifier: Apache-2.0

// Package eventloop serves many sockets with a few goroutines, as Redis does with one thread.
// It knows no protocol: it calls a connection's Handler when the socket is readable. Each call is a
// turn.
//
// With a goroutine per connection, clients that send one request and wait for its reply cost twice
// the CPU time. For every request the goroutine is parked, is woken, and makes one read that finds
// nothing.
//
// Anything slow, such as waiting for a peer, a client that does not read, or a large scan, would
// delay the loop's other connections. A Handler therefore calls Conn.Detach before slow work. Its
// goroutine then stays with that connection until Conn.Rejoin, and a new goroutine continues the
// loop. This is the leader/followers pattern (Schmidt et al. 2000), except that goroutines are not
// reused.
//
// A loop also batches the data that its connections have buffered for other hosts (batch.go).
// Between two turns it may write files for them, because another goroutine can take over the loop
// at that point too.
//
// Connections that only read, and read much, are spread over more loops than the others (placement.go).
//
// Before a loop sleeps, it may poll briefly for the next request (busypoll.go).
//
// Loops need epoll. On other systems Group.Add returns false, and each connection needs its own
// goroutine.
package eventloop
