// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"log/slog"
	"net"
	"time"

	"lateral/beacon"
	"lateral/ccf"
)

// Version of this build, and the commit it is of with its date; the linker sets
// them in packages (go run ./packaging).
var (
	Version = "0.1.0-dev"
	Commit  = ""
)

// Config is what a node is opened from.
type Config struct {
	Service string   // name of this process in the cluster: groupware, admindaemon, …; "" is "lateral"
	Host    string   // name of this machine in the cluster; "" is the hostname
	Files   []string // cache.ccf files, the one with jcs.default first

	CCF     *ccf.Config  // in place of Files: what was read already
	Network Network      // "" is the machine's own
	Logger  *slog.Logger // nil is slog.Default()
	// Now is the wall clock, by which writes are stamped and elements expire;
	// nil is time.Now. Tests have clocks that are off.
	Now func() time.Time
	// StateDir is a directory on a disk, the same at every start. Regions with Persist=true, as in
	// the file of lateral init, keep their data in its subdirectory Service + ".data", which only
	// the owner can read; without a StateDir, Open fails for them.
	//
	// A node with exact regions also records their other members there, so that it founds no
	// second group after a restart behind a partition. Without it such a region needs three
	// processes to start, or Founders.
	StateDir string
	// MaxMemory is the memory limit of the node in bytes; 0 is lateral.MaxMemory of the ccf, or
	// none. Elements may take 57 % of it. Beyond that, those with a lifetime are evicted, and if
	// there are none, writes fail with cache.ErrMemory. The node does not set Go's own limit
	// (debug.SetMemoryLimit).
	MaxMemory int64
}

// A Network is where a node's sockets come from. The machine's own is the
// default; tests use one in memory.
type Network interface {
	// Listen opens a TCP listener on host:port; host "" is every address.
	Listen(host string, port int) (net.Listener, error)
	// Dial connects to "host:port", resolving names anew each time.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Multicast opens a discovery group. run, if not nil, is to be run for as
	// long as the group is used.
	Multicast(c beacon.Config) (conn beacon.Conn, run func(context.Context) error, err error)
}
