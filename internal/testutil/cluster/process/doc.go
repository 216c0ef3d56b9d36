// SPDX-License-Identifier: Apache-2.0

// Package process runs a cluster of real processes, each host in a network namespace of its own. By
// default it has two hosts, which it sets up as the README does: by lateral invite, lateral join and
// lateral run without flags.
//
//	c := process.Start(t, process.Options{})
//	primary := c.AwaitPrimary()
//	primary.Client().Expect("#1", "INCR", "n")
//	primary.Kill()
//	c.After(primary).Client().Expect("#2", "INCR", "n")
//
// A Machine is such a host with a systemd of its own, on which the package is installed.
//
// The faults of the network are those of package lab, like which it needs Linux, root and
// LATERAL_FULL. It is apart from package cluster so that its users need not link a node.
package process
