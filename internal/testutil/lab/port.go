// SPDX-License-Identifier: Apache-2.0

package lab

import "testing"

// Port reserves a TCP port until the test ends, by binding a socket to it without listening. A
// server can still listen on the port if it sets SO_REUSEADDR, as Go, Java and redis-server do, but
// Linux does not hand the port out as an ephemeral port. That is safer than a port that was free a
// moment ago, which another process's connection occasionally takes. On Windows, Port only finds a
// port that is free at the time.
func Port(t testing.TB) int {
	t.Helper()
	release, port, err := Reserve(0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return port
}

// PortPair reserves two ports that are distance apart until the test ends, and returns the lower
// port.
func PortPair(t testing.TB, distance int) int {
	t.Helper()
	for range 1000 {
		release, port, err := Reserve(0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(release)
		if port+distance > 65535 {
			continue
		}
		if release, _, err := Reserve(port + distance); err == nil {
			t.Cleanup(release)
			return port
		}
	}
	t.Fatalf("no pair of free ports, %d apart", distance)
	return 0
}
