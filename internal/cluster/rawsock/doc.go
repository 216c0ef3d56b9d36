// SPDX-License-Identifier: Apache-2.0

// Package rawsock has all system calls that Lateral makes on sockets past package net, for the links
// of the mesh and for RESP clients.
//
// A socket in non-blocking mode never blocks in the kernel, so these calls do not notify Go's scheduler.
// That would wake the monitor thread, and hand the processor to another thread if a call takes
// 20 µs, as a write to a peer on the same host does.
//
//   - Raw reads and writes a connection that Go's poller watches, also under TLS.
//   - A Socket is a connection that it does not watch, for an event loop. Listener accepts them.
//   - An Alarm reports a late answer, and wakes no thread for a prompt one.
//   - BusyPoll keeps a thread awake while an answer is about to arrive.
//
// All this is for Linux. Elsewhere the functions fall back to package net.
package rawsock
