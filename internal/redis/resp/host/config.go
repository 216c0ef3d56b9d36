// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/cluster/tlsport"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/handover"
	"lateral/internal/redis/topology"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/bulkload"
)

// A MemoryLimit gives access to the memory limit of the process.
type MemoryLimit interface {
	Status() cache.MemoryStatus
	// Parse reads a value of CONFIG SET maxmemory, and Set applies the result.
	Parse(text string) (bytes int64, err error)
	Set(bytes int64)
}

// Config configures a Redis server. Zero numbers take the defaults.
type Config struct {
	Open func(region string) (keyspace.Store, error)
	Bus  *bus.Bus // carries pub/sub messages between nodes; if nil, they stay on this node
	Map  keyspace.Map
	// LocalReads reports whether an exact region has that setting. It may be nil.
	LocalReads func(region string) bool
	// Replicator replicates the node's databases. It is nil if the node cannot have any.
	Replicator *replication.Replicator
	// CreateOrdered creates a database's region on this node. Barrier waits until peers have
	// received this node's writes. A primary needs both to serve a region that only another node
	// has configured as ordered.
	CreateOrdered func(region string)
	Barrier       func(context.Context) error
	// Failover implements the FAILOVER command; see lateral.Node.Failover. It may be nil.
	Failover func(ctx context.Context, host string) (cache.HostStatus, error)
	// Tier handles the requests of the "lateral tier" tool. It may be nil.
	Tier func(ctx context.Context, request []byte) (reply []byte, err error)
	// SQLWitness changes the setting sql-witness. It may be nil.
	SQLWitness *witnessadmin.Admin
	// Backing returns a region's backing tier, the remote store that may hold all its keys, or nil.
	// It is required if a tier can be turned on.
	Backing func(region string) keyspace.Backing
	// Atomic is called with true before, and with false after, writes that must reach the disk
	// together. It may be nil.
	Atomic func(open bool)
	// Memory returns direct access to the memory of a store that Open returned, for the fast paths.
	// Both the function and its result may be nil.
	Memory func(keyspace.Store) *keyspace.Memory

	// Snapshot and RegionStatus are needed for backups and imports, which are refused if they are
	// nil. SaveDir is the directory in which SAVE writes its file; it is created when first needed.
	Snapshot     backup.Source
	RegionStatus func(region string) cache.RegionStatus
	SaveDir      string
	// SnapshotOfPrefix returns a source of snapshots that avoids copying the keys that do not start
	// with prefix. It must be set if Archive is.
	SnapshotOfPrefix func(prefix string) backup.Source
	// Archive describes this host's stored backups, for "lateral restore" and scheduled backups. It
	// may be nil. BackupDir is passed to archive.Config.
	Archive   *archive.Host
	BackupDir string
	// DataLimit returns the part of a memory limit that holds keys. It is required with an Archive.
	DataLimit func(limit int64) int64
	// Bulk loads imported files. If it is nil, imports are refused.
	Bulk bulkload.Node

	// OnDemand, Exists, ExistsVersion and Vacant are passed to keyspace.Config. They describe the
	// databases that are opened on first use.
	OnDemand      map[int]string
	Exists        func(region string) bool
	ExistsVersion func() int
	Vacant        func(region string) bool
	// BeforeFirstChange registers a function that the node calls before the first change to a region
	// that does not come from this server's clients. It may be nil.
	BeforeFirstChange func(func(region string))

	// Hosts lists the hosts for Sentinel and Cluster clients. It is nil if both modes are off.
	Hosts *topology.Directory
	// ClusterEnabled turns on Cluster mode for all listeners. ClusterPort, unless it is 0, turns it on
	// for the listeners on that TCP port. Both need Hosts.
	ClusterEnabled bool
	ClusterPort    int

	// TLS serves the listeners that use TLS. TLSFiles lists all certificates of the node, for INFO. Both
	// may be nil.
	TLS      *tlsport.Port
	TLSFiles *tlsfiles.Registry

	Logins  acl.Logins
	Service string // the service's name, for INFO
	Version string
	Node    string // the node's ID, for INFO

	RedisFile    string // the absolute path of the service's redis.conf, or ""; for INFO
	SystemMemory int64  // the machine's RAM in bytes, or 0 if unknown; for INFO

	// Status returns the node's status. MeanTTL estimates the mean remaining TTL of a region's
	// expiring keys. Both are used by INFO, and may be nil.
	Status  func() cache.Status
	MeanTTL func(region string) time.Duration

	// ObserveWait is called for one in SampleRate reads and writes, when the reply is sent. since
	// is the time at which the request was read. ObserveWait may be nil, and must not block.
	ObserveWait func(region string, wrote bool, since time.Time)
	SampleRate  int

	// Notify is the initial value of notify-keyspace-events, and overrides the value in Directives.
	// Notified is called with the new value after CONFIG SET, so that it can be stored; it may be
	// nil.
	Notify   string
	Notified func(classes string)

	// Shared holds the cluster-wide settings. If it is nil, settings apply only to this server.
	Shared *settingstore.Store
	// CompactFiles starts a compaction of the data files. It may be nil.
	CompactFiles func()
	// Directives holds the settings from this host's flags and files, and where each was
	// configured. It may be nil.
	Directives map[string]cache.Setting
	// HostSettings returns all settings that this host has started with, including Lateral's own
	// flags and the defaults. "lateral config" shows them, but CONFIG GET does not. It may be nil.
	HostSettings func() map[string]cache.Setting
	// Report is called when settings change. It receives the settings that should be equal on all
	// hosts, and the local passwords and users that the cluster overrides. It may be nil.
	Report func(compared map[string]cache.Setting, overridden []cache.Override)
	// RecordAction adds an operator's action to the dashboard's events; see history.Monitor.Action.
	// It may be nil.
	RecordAction func(kind, text, by string)
	// RecordFlush adds a client's flush to those events; see history.Monitor.Flush. It may be nil.
	RecordFlush func(region string, stamp cache.Stamp, by string)
	// Eviction returns the eviction settings in force on the node, such as maxmemory-policy. It may
	// be nil.
	Eviction func() map[string]cache.Setting

	// Limit is Redis's maxmemory; nil means no limit. The limits below are lowered to fit it
	// (resp/limits.go).
	Limit MemoryLimit
	// ClientCeiling is the number of clients that the limit of open files allows, or 0 if unknown.
	ClientCeiling int
	// SendTimeout is how long a client may leave pending output unread. The default is 60 s.
	SendTimeout time.Duration
	// OutputLimit limits the bytes of replies pending for a client, which may send all its requests
	// before it reads. At the limit, the server waits for the client to read. It is independent of
	// client-output-buffer-limit. The default is 256 MiB.
	OutputLimit int
	// AnswerLimit limits the bytes of a reply that consists of many values. The default is 256 MiB.
	AnswerLimit int

	// StopGrace is how long connected clients are still served after the listeners are closed. It
	// may be 0.
	StopGrace time.Duration
	// Listeners maps the address of each listener whose connections can survive a restart to a
	// name. The name must change whenever a setting that restricts access to the listener changes.
	// Resumed holds the connections of the previous process, and may be zero.
	Listeners map[string]string
	Resumed   handover.Bundle

	Logger *slog.Logger
}

// withDefaults fills in the zero fields that have a default.
func (c Config) withDefaults() Config {
	c.SendTimeout = cmp.Or(c.SendTimeout, time.Minute)
	c.SampleRate = max(c.SampleRate, 1)
	c.OutputLimit = cmp.Or(c.OutputLimit, 256<<20)
	if c.Bus == nil {
		c.Bus = bus.New(bus.Config{})
	}
	c.AnswerLimit = cmp.Or(c.AnswerLimit, 256<<20)
	if c.Shared == nil {
		c.Shared = settingstore.New(settingstore.Config{})
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}
