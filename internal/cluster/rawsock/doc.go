// SPDX-License-Identifier: Apache-2.0

// Package rawsock contains the socket system calls that Lateral makes directly, bypassing package
// net, for mesh links, RESP clients and HTTP clients.
//
// A non-blocking socket never blocks in the kernel, so these calls do not notify Go's scheduler.
// Notifying it would wake the runtime's monitor thread, which hands the processor to another thread
// if a call takes 20 µs, as a write to a peer on the same host does.
//
// The parts, in reading order:
//
//   - [Raw] reads and writes a connection that is registered with Go's poller (conn.go,
//     raw_linux.go), also under TLS (tls_linux.go).
//   - [Direct] gives the connections of a listener those reads and writes (direct.go).
//   - A [Socket] is a connection that is not registered with the poller, for use in an event loop
//     (socket_linux.go). [Listener] accepts Sockets.
//   - A [TLSSocket] is a TLS connection over a Socket (tls_socket_linux.go).
//   - An [Alarm] reports a late reply, without waking a thread when the reply is on time
//     (alarm.go).
//   - [HasIdleCore] says whether polling a socket would take time from other threads (load_linux.go).
//
// These optimizations exist only on Linux. On other systems the functions fall back to package net.
package rawsock
