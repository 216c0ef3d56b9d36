// SPDX-License-Identifier: Apache-2.0

// Package localdb is one host's copy of the databases, as package replication uses it. It applies the log and refills (copy.go),
// compares content (compare.go), says how much room the host has (limit.go), saves a history that gives way (forks.go),
// and connects each database with its backing tier (backing.go, pins.go).
package localdb

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/local"
	"lateral/internal/db"
	"lateral/internal/db/backing"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/replica"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/snapshots"
	"lateral/internal/storage/vfs"
)

// A Set is this host's copy of all ordered regions. It is the replication.Copy.
type Set struct {
	Owner      Owner
	Process    *local.Process
	Net        *endpoints.Endpoint     // nil on a node without ordered regions
	Replicator *replication.Replicator // likewise
	Files      *persist.Store          // nil unless an ordered region has Persist
	Creating   *sync.Mutex             // held while a region is created; taken under the gate

	Newest       atomic.Int64 // ms of the newest stamp in the ordered regions
	RestoresCopy atomic.Bool  // the files have a position in the log, and the view is not read yet
	Copies       journal.Copies
	Coverage     orderedCoverage
	SplitBrains  splitBrains
}

// An Owner has the regions of the node.
type Owner interface {
	// Databases returns the ordered regions that exist, and Existing returns one of them, or nil.
	Databases() []*Database
	Existing(name string) *Database
	// Database creates a region of the log if necessary. It returns nil if this node gives that another mode.
	Database(name string) *Database
	// CheckShared fails unless a region of the log that is not ordered here gets its keys in another way.
	CheckShared(name string) error
	// Cleared precedes a refill, and Refilled follows it.
	Cleared()
	FullSyncDone()
	// Redact returns the part of a key that a report may show.
	Redact(key string) string
}

// A Database is one ordered region. A region of another mode has one without an order, which never gets a tier.
type Database struct {
	RegionAdapter        RegionAdapter
	Set                  *Set
	Keys                 *journal.Dataset
	Replicator           *replication.Replicator
	DB                   *db.DB
	HasDisks, HasRemotes bool                         // of the kind that cache regions have
	OwnBacking           string                       // the name of a backing tier of the ccf that is not the cluster's
	Files                journal.Sink                 // nil unless the region persists
	Backed               atomic.Pointer[backedRegion] // nil without such a tier
	resumed              resumedWrite
	tierWatchers         []func() // guarded by Set.Creating
}

// A RegionAdapter connects an ordered region with what cache regions have: disks, remote caches, and peers that merge.
type RegionAdapter interface {
	Peek(now int64, key string) (cache.Element, bool)
	Generation(key string) uint64
	Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error)
	// Search asks the tiers for a key that memory lacks.
	Search(ctx context.Context, key string, peers bool) (cache.Element, bool, error)
	// ApplyLogged applies changes from the primary's log.
	ApplyLogged(now int64, changes []replica.Change) error
	// HoldsOnlyTheLog reports whether memory is a function of the log.
	HoldsOnlyTheLog() bool
	// NeedsPrimary reports whether only the primary can answer for a key that memory lacks.
	NeedsPrimary() bool
	// IsOnlyAck reports whether a write waits for no peer that merges, and for no remote cache.
	IsOnlyAck() bool
	// BindBacking has misses and changes go to a backing tier, or with nil to none.
	BindBacking(name string, tier *backing.Database, evicts bool)
	// OwnSnapshot returns an image of memory and disks.
	OwnSnapshot() snapshots.Snapshot
	AwaitDisks(maxWait time.Duration)
	ExportDisks(to journal.Output) error
	// DropKeys drops all keys, for a refill.
	DropKeys()
}

// NoteOrdered is given each element that enters an ordered region. Later stamps follow it, however far ahead it is.
func (c *Set) NoteOrdered(e *cache.Element) {
	stamp := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	ms, newest := stamp.UnixMilli(), &c.Newest
	c.Process.Clock.Observe(ms, stamp)
	for was := newest.Load(); was < ms; was = newest.Load() {
		newest.CompareAndSwap(was, ms)
	}
}

// backlogPath is that of the end of the order's log, from a stop while another host is absent until the next start.
func (c *Set) backlogPath() string { return filepath.Join(c.Process.DataDir(), "backlog") }

func (c *Set) SaveBacklog() {
	if c.Files == nil || !c.Replicator.Lead.HasAbsent() {
		return
	}
	if err := vfs.WriteFile(c.Process.FS, c.backlogPath(), c.Replicator.WriteBacklog); err != nil {
		c.Process.Log.Warn("the end of the log is not kept, so an absent host will be refilled", "error", err)
	}
}

func (c *Set) TakeBacklog() string {
	backlog, err := vfs.ReadFile(c.Process.FS, c.backlogPath())
	if err != nil {
		return ""
	}
	c.Process.FS.Remove(c.backlogPath()) // one that stays is ignored after the next write
	return borrow.String(backlog)
}

// LeaveReplication hands the ordered regions over. It fails if their data ends with this node although another wanted it.
func (c *Set) LeaveReplication() error {
	if c.Replicator == nil || !c.Replicator.HasViews() {
		return nil
	}
	lacking := c.Replicator.Views.AwaitSuccessor(c.Process.Life, c.Net.Config.DrainTimeout)
	c.Replicator.Views.Stop(c.Process.Life)
	keys := c.Keys()
	switch {
	case c.Files != nil || c.Net.Config.Light || keys == 0 || c.Process.Life.Err() != nil:
	case lacking != "":
		return fmt.Errorf("%w: %s has not got its copy of the databases, with %d keys", cache.ErrNotReplicated, textfmt.Host(lacking), keys)
	case c.Replicator.Acts():
		c.Process.Log.Warn("this is the last host with the databases: their keys in memory end with it; Persist=true or --persist would keep them", "elements", keys)
	}
	return nil
}
