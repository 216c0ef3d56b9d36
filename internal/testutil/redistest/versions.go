// SPDX-License-Identifier: Apache-2.0

package redistest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// A Newer identifies a Redis or Valkey version other than Debian's Redis 7.0. ".ci/run servers"
// installs these servers.
type Newer string

// The exact version of each server is pinned in .ci/versions.
const (
	Redis6  Newer = "redis6" // older than the default; for tests of its file and replication formats
	Redis74 Newer = "redis7" // the version that Lateral reports, and the reference for its replies
	Redis8  Newer = "redis8"
	Valkey9 Newer = "valkey9"
)

// Program returns the path of the server binary. It skips the test if the server is not installed
// or LATERAL_FULL is not set.
func (n Newer) Program(t testing.TB) string {
	t.Helper()
	lab.Long(t)
	path := filepath.Join(lab.Tool(t, "servers"), string(n), "bin", "redis-server")
	if _, err := os.Stat(path); err != nil {
		t.Skipf("needs %s: run .ci/run servers", n)
	}
	return path
}

// Start starts a server of this version with the given extra arguments, and returns when it
// responds.
func (n Newer) Start(t testing.TB, args ...string) *Server {
	t.Helper()
	s := &Server{Port: lab.PortPair(t, clusterBusOffset), Args: args, Dir: t.TempDir(), t: t, program: n.Program(t)}
	s.Start()
	return s
}

// Cluster starts a Redis Cluster of this version and returns its nodes, masters first. If replicas
// is set, each master gets one replica. Every node gets the extra arguments in more.
func (n Newer) Cluster(t testing.TB, masters int, replicas bool, more ...string) []*Server {
	t.Helper()
	start := func(t testing.TB, args ...string) *Server { return n.Start(t, append(args, more...)...) }
	return startCluster(t, start, masters, replicas)
}

// Sentinel starts a master, a replica and the given number of Sentinels of this version, without
// passwords. The Sentinels use a long timeout, so that a busy machine does not trigger an unwanted
// failover.
func (n Newer) Sentinel(t testing.TB, sentinels int) (master, replica *Server, watch []*Server) {
	t.Helper()
	return startSentinels(t, n.Start, 15*time.Second, sentinels, "", "")
}
