// SPDX-License-Identifier: Apache-2.0

// Package lateraltest provides an in-memory cluster for testing programs that embed a Lateral node.
// It runs real nodes on a simulated network. Scenarios that take minutes on a LAN, such as a
// partition, a killed service or an expiring session, take milliseconds, and nothing leaves the
// process.
//
// Use it inside a testing/synctest bubble. There time is virtual and advances when all goroutines
// are blocked, so time.Sleep(time.Hour) returns at once, and a test behaves the same on a slow
// machine.
//
//	func TestLogin(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {
//			c := lateraltest.New(t, 3)
//			…
//			c.Partition(0)
//			c.Heal()
//			c.AssertConverged()
//		})
//	}
//
// All goroutines must exit before the bubble ends. The nodes stop automatically, but you must stop
// whatever you start, including handlers and clients. Do not wait for real sockets or files in a
// bubble: call handlers directly, with httptest.NewRecorder. Outside a bubble, a cluster works the
// same way in real time.
//
// # What is real and what is not
//
// The nodes are created by lateral.Open, and have real multicast discovery, links, heartbeats,
// synchronization, acknowledgements and TTLs. The network simulates delays and broken connections,
// but not bandwidth. It has no DNS, so host names in TcpServers and DnsPeers do not resolve. All
// nodes share one clock and one process. The goroutines of a killed node therefore exit cleanly,
// but nothing that they send reaches the network.
//
// Each host has an in-memory state directory, which is empty in a new cluster. Regions with Persist
// survive Stop. They also survive Kill, except for the changes of the last second.
package lateraltest
