// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/replication"
	"lateral/internal/db/shared"
	"lateral/internal/redis/keyspace"
	"lateral/internal/regions/exact"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/bulk"
)

// A Mesh carries the queries of PUBSUB beside nodes that have no bus.
type Mesh interface {
	// Ask returns what the other nodes answer before ctx ends. Answer registers f, which must
	// not block, to answer such questions.
	Ask(ctx context.Context, question string) (answers []string)
	Answer(f func(question string) string)
}

// A MemoryLimit is that of the process.
type MemoryLimit interface {
	Status() cache.MemoryStatus
	// Parse reads a value of CONFIG SET maxmemory, and Set applies the result.
	Parse(text string) (bytes int64, err error)
	Set(bytes int64)
}

// Config configures a Server. Zero numbers take the defaults.
type Config struct {
	Open func(region string) (keyspace.Store, error)
	Bus  *bus.Bus // nil: messages stay on this node
	Mesh Mesh     // required with a Bus
	Map  keyspace.Map
	// Exact returns the replicated state of an exact region.
	Exact func(region string) *exact.Region
	// Replicator is that of the node's ordered regions; nil if it can have none.
	Replicator *replication.Replicator
	// CreateOrdered is that of keyspace.Config, and Barrier that of redis.Config. A primary needs them for a region
	// that only another node has as ordered.
	CreateOrdered func(region string)
	Barrier       func(context.Context) error
	// Failover is lateral.Node.Failover. It may be nil.
	Failover func(ctx context.Context, host string) (cache.HostStatus, error)
	// Tier answers the requests of lateral tier. It may be nil.
	Tier func(ctx context.Context, request []byte) (reply []byte, err error)
	// Backing returns the remote tier that may have all keys of a region, or nil. It is required if a tier may be turned on.
	Backing func(region string) keyspace.Backing
	// Atomic is called before and after writes that must reach the disk together. It may be nil.
	Atomic func(open bool)
	// Memory returns the memory of a result of Open. Both it and its result may be nil.
	Memory func(keyspace.Store) *keyspace.Memory

	// Snapshot and RegionStatus serve backups and imports, which are refused if they are nil. SaveDir is the
	// directory of SAVE's file; it is made when first needed.
	Snapshot     backup.Source
	RegionStatus func(region string) cache.RegionStatus
	SaveDir      string
	// Archive serves lateral restore and regular backups. It may be nil. BackupDir is that of archive.Config.
	Archive   *archive.Host
	BackupDir string
	// Bulk loads the files of imports, which are refused if it is nil.
	Bulk bulk.Node

	// OnDemand and Exists are those of keyspace.Config.
	OnDemand map[int]string
	Exists   func(region string) bool

	Logins  Logins
	Service string // for INFO
	Version string
	Node    string // id, for INFO and HELLO

	// Status returns the node's status, and MeanTTL an estimate of how long the keys of a region that
	// expire have left. Both are for INFO, and may be nil.
	Status  func() cache.Status
	MeanTTL func(region string) time.Duration

	// ObserveWait is called for one read or write in SampleRate, when its reply leaves. since is when the request
	// was read. It may be nil, and must not block.
	ObserveWait func(region string, wrote bool, since time.Time)
	SampleRate  int

	// Notify has the classes of keyspace notifications at the start, in place of
	// those of Directives. Notified is called with the classes that CONFIG SET chooses, to
	// store them; it may be nil.
	Notify   string
	Notified func(classes string)

	// Shared has the settings of the cluster; nil keeps them to this server.
	Shared *shared.Store
	// Directives are this host's values of the settings of package setting, with their places. It may be nil.
	Directives map[string]cache.Setting
	// Report gets what the hosts are to compare, and this host's passwords and users that have no effect. It may be nil.
	Report func(compared map[string]cache.Setting, overridden []cache.Override)
	// Eviction returns the settings of package eviction that the node applies. It may be nil.
	Eviction func() map[string]cache.Setting

	// Limit is Redis's maxmemory; nil is none. The limits below are lowered to fit into it (budget.go).
	Limit MemoryLimit
	// ClientCeiling is for how many clients the process has descriptors; 0 is not known.
	ClientCeiling int
	// SendTimeout is how long a client may leave pending output unread; 60 s.
	SendTimeout time.Duration
	// OutputLimit bounds the replies pending for a client, which may send all its requests before it
	// reads (Redis: client-output-buffer-limit normal); 256 MiB.
	OutputLimit int
	// AnswerLimit bounds a reply that is made of many values; 256 MiB.
	AnswerLimit int
	// ExactScriptTime is the time after which a script of an exact region is undone; 2 s, which is also the most.
	ExactScriptTime time.Duration

	// StopGrace is how long connected clients are still served when no new ones are accepted; 0: not at all.
	StopGrace time.Duration
	// Listeners names those whose connections can outlast a restart, by their addresses. A name changes with every
	// setting that limits access. Resumed has the connections of the last process, and may be zero.
	Listeners map[string]string
	Resumed   Handover

	Logger *slog.Logger
}

// withDefaults fills in the defaults.
func (c Config) withDefaults() Config {
	c.SendTimeout = cmp.Or(c.SendTimeout, time.Minute)
	c.SampleRate = max(c.SampleRate, 1)
	c.OutputLimit = cmp.Or(c.OutputLimit, 256<<20)
	if c.Bus == nil {
		c.Bus = bus.New(bus.Config{})
	}
	c.AnswerLimit = cmp.Or(c.AnswerLimit, 256<<20)
	c.ExactScriptTime = cmp.Or(c.ExactScriptTime, 2*time.Second)
	if c.Shared == nil {
		c.Shared = shared.New(shared.Config{})
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}
