// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"log/slog"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/nodeenv"
)

// Version is the version of this build, and Commit identifies its commit and that commit's date.
// The linker sets both in packaged builds (go run ./packaging).
var (
	Version = "0.1.0-dev"
	Commit  = ""
)

// Config holds the settings for [Open]. You can describe the regions and the cluster with its
// fields, with the cache.ccf files that lateral run reads, or with both. A field overrides the
// corresponding line of a file. With neither, the node is standalone and every region is ordered.
type Config struct {
	Service string // name of this node on its host; "" is "lateral"
	Host    string // name of this machine in the cluster; "" is the hostname

	// Regions are created when the node opens. If Files is empty, any other region is created on
	// first use with Mode=ordered, and all regions are persisted if StateDir is set.
	Regions []RegionConfig

	// The next five fields describe the cluster. If they and Files are all empty, the node is
	// standalone and opens no port.

	// Join is an invitation printed by lateral invite. It contains the cluster's name, secret and
	// address.
	Join string
	// Cluster is the cluster's name. Nodes connect only if their names match. The default is
	// "default".
	Cluster string
	// Secret is the content of a file created by lateral keygen. If it is empty, the node uses the file
	// in LATERAL_SECRET_FILE, or else cluster.secret in the directory of Files or in /etc/lateral.
	// Without any secret, the node links only with the nodes of this machine.
	Secret string
	// Peers lists other nodes as host or host:port. One is enough, because it reports the rest. If
	// the list is empty, peers are found by multicast.
	Peers []string
	// Listen is the address on which the node accepts peers. The default is ":7462", or the port in
	// the invitation.
	Listen string

	// Witness makes the node vote without holding the data of ordered and exact regions.
	Witness bool
	// Light makes the node a light host, which holds no full replica of the ordered regions. It
	// caches only the keys that its Redis clients read, and forwards all other commands to the
	// primary.
	Light bool
	// Ephemeral makes Close remove the node from the cluster's member list. A node that stores
	// nothing on disk is removed on Close even without this setting.
	Ephemeral bool

	// Files lists cache.ccf files. The file with jcs.default must come first.
	Files []string
	// CCF is an already parsed configuration. If it is set, leave all fields from Regions to Files
	// empty.
	CCF *ccf.Config
	// Network is set by package lateraltest to simulate the network. Programs leave it nil.
	Network nodeenv.Network
	Logger  *slog.Logger // nil is slog.Default()
	// Now returns the wall-clock time, which is used to timestamp writes and to expire elements.
	// The default is time.Now. Tests set it to simulate clock skew.
	Now func() time.Time
	// StateDir is the directory for the node's persistent state. It must be the same at every
	// start. Regions with Persist=true, as in the file that lateral init writes, store their data
	// in the subdirectory Service + ".data", which only the owner can read. If there are such
	// regions and StateDir is empty, Open fails.
	//
	// A node with exact regions also remembers its peers here, so that it does not found a second
	// cluster if it restarts during a partition. Without StateDir, an exact region needs three
	// processes or the Founders setting in order to start, unless the node is standalone.
	StateDir string
	// AppendFsync says when the writes of ordered regions with Persist are synced to disk. With
	// "always" or "", that happens before they return. With "everysec", writes are faster, but a power
	// failure can lose the last second. The cluster's setting appendfsync overrides the field.
	AppendFsync string
	// MaxMemory is the node's memory limit in bytes. Zero means the value of lateral.MaxMemory in
	// the ccf file, or no limit if that is unset. Elements may use 57% of the limit. Beyond that,
	// invalidated and local regions evict elements, and then writes fail with cache.ErrMemory. The
	// node does not set the Go runtime's memory limit (debug.SetMemoryLimit).
	MaxMemory int64
}

// A RegionConfig describes a region. Give it the same values on all nodes.
type RegionConfig struct {
	Name string // "RespDB0" is database 0 of the nodes that serve Redis clients
	Mode string // ccf.ModeOrdered, ModeReplicate, ModeExact, ModeInvalidate or ModeLocal; "" is ordered

	// MaxObjects is the number of keys beyond which keys are evicted. An exact region rejects
	// writes instead. Zero means no limit in an ordered or replicated region, and 100,000 otherwise.
	MaxObjects int
	// MaxBytes is the total size of keys and values beyond which keys are evicted. An exact region
	// rejects writes instead. Zero means no limit.
	MaxBytes int64

	// MaxLife is how long after its write a key expires, in whole seconds. Zero means never.
	MaxLife time.Duration
	// MaxIdle is how long after its last access a key expires, in whole seconds. Zero means never.
	MaxIdle time.Duration
}
