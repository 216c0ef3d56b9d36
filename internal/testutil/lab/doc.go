// SPDX-License-Identifier: Apache-2.0

// Package lab builds virtual hosts out of Linux network namespaces, for integration tests that run
// real processes. It also has helpers that many other tests use, such as Long and Slow to select
// tests, Eventually to poll, and Port to reserve a port.
//
// A Lab is a bridge in its own namespace, plus hosts named oxgw01, oxgw02, and so on. Each host has
// its own network stack, hostname and /etc/hosts, and an eth0 on the bridge with the addresses
// 10.77.0.N/24 and fd77::N/64. There is no default route. By default each host has the multicast
// route that Open-Xchange's setup instructions require, 224.0.0.0/8 dev eth0. No traffic reaches
// the real machine's interfaces.
//
// The namespaces are anonymous, and each is kept alive by one thread of the test process. When the
// test ends, crashes or is killed, the namespaces disappear along with their processes
// (PR_SET_PDEATHSIG), and parallel labs cannot interfere with each other. Host.Start forks a
// process directly from that thread, so there is no wrapper process that could receive a signal
// meant for the program.
//
// A host can have its own Disk: an ext4 file system on a loop device, with simulated power failures
// and sync failures.
//
// A Lab needs Linux and root. Without root the test is skipped with the reason. If LATERAL_REQUIRE
// is set the test fails instead, so that CI cannot skip it silently.
//
// To read the code, start with these files:
//
//   - switches.go: the environment variables and build tags that select tests
//   - lab.go: creating a network, partitions, and Eventually
//   - host.go: setting up a host and running commands on it
//   - proc.go: background processes and their output
//   - fault.go: link failures and firewall rules
package lab
