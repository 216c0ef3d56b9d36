// SPDX-License-Identifier: Apache-2.0

package redistest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// A Newer names a server that is not Debian's Redis 7.0. ".ci/run servers" installs them.
type Newer string

// Their exact versions are in .ci/versions.
const (
	Redis6  Newer = "redis6" // older, for its files and its replication stream
	Redis74 Newer = "redis7" // the version that Lateral reports, with which its replies are compared
	Redis8  Newer = "redis8"
	Valkey9 Newer = "valkey9"
)

// Program returns the path of the server, or skips the test if that is not installed.
func (n Newer) Program(t testing.TB) string {
	t.Helper()
	lab.Long(t)
	path := filepath.Join(lab.Tool(t, "servers"), string(n), "bin", "redis-server")
	if _, err := os.Stat(path); err != nil {
		t.Skipf("needs %s: run .ci/run servers", n)
	}
	return path
}

// Start is like the function Start.
func (n Newer) Start(t testing.TB, args ...string) *Server {
	t.Helper()
	s := &Server{Port: lab.PortPair(t, clusterBusOffset), Args: args, Dir: t.TempDir(), t: t, program: n.Program(t)}
	s.Start()
	return s
}

// Cluster is like the function Cluster, with further arguments for each node.
func (n Newer) Cluster(t testing.TB, masters int, replicas bool, more ...string) []*Server {
	t.Helper()
	start := func(t testing.TB, args ...string) *Server { return n.Start(t, append(args, more...)...) }
	return startCluster(t, start, masters, replicas)
}

// Sentinel is like the function Sentinel, without passwords. Its Sentinels are patient, so that on a busy machine they
// begin no failover of their own.
func (n Newer) Sentinel(t testing.TB, sentinels int) (master, replica *Server, watch []*Server) {
	t.Helper()
	return startSentinels(t, n.Start, 15*time.Second, sentinels, "", "")
}
