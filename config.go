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

// Config is what a node is opened from. Regions and the cluster are described by fields, by the
// cache.ccf files that lateral run reads, or by both; then a field replaces the line of a file.
// With neither, every region is local and holds 100 elements.
type Config struct {
	Service string // name of this node on its host; "" is "lateral"
	Host    string // name of this machine in the cluster; "" is the hostname

	// Regions are created at once. Without Files, any other is ordered and is created when it is
	// first used, and all are kept on disk if there is a StateDir.
	Regions []RegionConfig

	// Without Files and the five fields that follow, the node is standalone: it opens no port.

	Join    string   // an invitation from lateral invite, which has a cluster's name, secret and address
	Cluster string   // only nodes with the same name link; "" is "default"
	Secret  string   // the text of a file from lateral keygen; without one, any host that reaches the port can join
	Peers   []string // host or host:port; one leads to the others. Without any, multicast finds them
	Listen  string   // the address for peers; "" is ":7462", or the port of the invitation

	Witness   bool // the node only votes, and has no copy of the ordered and exact regions
	Light     bool // it keeps of the ordered regions only what Redis clients read, and passes all else to the primary
	Ephemeral bool // it leaves the cluster by Close, as one that keeps nothing on disk does
	// TakeoverAfter is how long one of two hosts waits for a silent primary; 0 is 30 s, and negative is never.
	// A host that starts waits for the other without a limit, unless this is positive.
	TakeoverAfter time.Duration

	Files   []string     // cache.ccf files, the one with jcs.default first
	CCF     *ccf.Config  // in place of all from Regions to Files: what was read already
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
	// processes to start, or Founders, unless the node is standalone.
	StateDir string
	// MaxMemory is the memory limit of the node in bytes; 0 is lateral.MaxMemory of the ccf, or
	// none. Elements may take 57 % of it. Beyond that, those with a lifetime are evicted, and if
	// there are none, writes fail with cache.ErrMemory. The node does not set Go's own limit
	// (debug.SetMemoryLimit).
	MaxMemory int64
}

// A RegionConfig describes a region. Give it the same values on all nodes.
type RegionConfig struct {
	Name string // "RespDB0" is database 0 of the nodes that serve Redis clients
	Mode string // ccf.ModeOrdered, ModeReplicate, ModeExact, ModeInvalidate or ModeLocal; "" is ordered

	MaxObjects int   // beyond that, keys are evicted; 0 is 100,000, and no limit in a Redis database
	MaxBytes   int64 // likewise, of keys and values; 0 is no limit

	MaxLife time.Duration // a key expires that long after its write, in whole seconds; 0 is never
	MaxIdle time.Duration // likewise after its last use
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
