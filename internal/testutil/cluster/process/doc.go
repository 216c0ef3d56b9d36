// SPDX-License-Identifier: Apache-2.0

// Package process runs a cluster of real lateral processes, with each host in its own network
// namespace. The default cluster has two hosts, set up as in the README: "lateral invite", "lateral
// join", and "lateral run" without flags.
//
//	c := process.Start(t, process.Options{})
//	primary := c.AwaitPrimary()
//	primary.Client().Expect("#1", "INCR", "n")
//	primary.Kill()
//	c.After(primary).Client().Expect("#2", "INCR", "n")
//
// A Machine is a host that also runs its own systemd, for tests that install the Debian package.
//
// Package lab provides the network and its faults, so these tests need Linux, root and
// LATERAL_FULL=1. This package is separate from package cluster so that tests which use it need not
// link the node's code.
package process
