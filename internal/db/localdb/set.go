// SPDX-License-Identifier: Apache-2.0

// Package localdb is one host's replica of the databases, in the form that package replication
// needs.
//
// It applies the primary's log and full syncs (replica.go), compares content with other replicas
// (compare.go), and reports the host's memory capacity (memory_limit.go). It saves the writes that a
// full sync discards (discarded.go), and connects each database to its backing tier
// (backing.go, backing_pins.go).
package localdb

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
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

// A Set is this host's replica of all databases. It implements replication.Copy.
type Set struct {
	Owner      Owner
	Process    *local.Process
	Net        *endpoints.Endpoint     // nil on a node without databases
	Replicator *replication.Replicator // nil on a node without databases
	Files      *persist.Store          // nil unless a database has Persist set
	Creating   *sync.Mutex             // held while a region is created; taken under the command lock

	Newest       atomic.Int64 // time in ms of the newest stamp in any database
	RestoresCopy atomic.Bool  // true while files that have a replication log position are being loaded
	rewinding    atomic.Bool  // the full sync in progress brings only some keys; see BeginRewind
	Copies       journal.Copies
	Coverage     orderedCoverage
}

// An Owner manages the regions of the node.
type Owner interface {
	// Databases returns all existing databases. Existing returns the one with the given name, or
	// nil.
	Databases() []*Database
	Existing(name string) *Database
	// Database returns the database for a region named in the log, creating it if necessary. It
	// returns nil if the region has another mode on this node.
	Database(name string) *Database
	// CheckShared is called for a region in the log that is not a database on this node, because it
	// has another mode. It returns an error unless that region receives its keys in some other way.
	CheckShared(name string) error
	// Cleared is called when the databases have been emptied for a full sync, and FullSyncDone
	// after the sync.
	Cleared()
	FullSyncDone()
	// Redact returns the part of a key that a report may show.
	Redact(key string) string
}

// A Database is one database (ordered region) on this host. A region of another mode also has a
// Database, which has no Replicator and never gets a backing tier.
type Database struct {
	RegionAdapter        RegionAdapter
	Set                  *Set
	Keys                 *journal.Dataset
	Replicator           *replication.Replicator
	DB                   *db.DB
	HasDisks, HasRemotes bool // has disk or remote tiers of the kind that cache regions use
	// OwnBacking names a backing tier in this host's configuration file that is not the cluster's.
	OwnBacking   string
	Files        journal.Sink                 // nil unless the region persists
	Backed       atomic.Pointer[backedRegion] // nil without a backing tier
	resumed      resumedWrite
	tierWatchers []func() // guarded by Set.Creating
}

// A RegionAdapter connects a database to the features of cache regions: disks, remote caches, and
// peers that merge writes.
type RegionAdapter interface {
	Peek(now int64, key string) (cache.Element, bool)
	Generation(key string) uint64
	Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error)
	// Search looks in the tiers for a key that is not in memory.
	Search(ctx context.Context, key string, peers bool) (cache.Element, bool, error)
	// ApplyLogged applies changes from the primary's log.
	ApplyLogged(now int64, changes []replica.Change) error
	// HoldsOnlyTheLog reports whether the keys in memory are determined by the replication log
	// alone, so that all replicas should hold the same ones.
	HoldsOnlyTheLog() bool
	// NeedsPrimary reports whether only the primary can answer for a key that is not in memory.
	NeedsPrimary() bool
	// IsOnlyAck reports whether writes need not wait for a remote cache, or for a peer that runs
	// the region in another mode.
	IsOnlyAck() bool
	// BindBacking routes misses and changes to a backing tier. A nil tier removes the binding.
	BindBacking(name string, tier *backing.Database, evicts bool)
	// OwnSnapshot returns a snapshot of this host's memory and disks.
	OwnSnapshot() snapshots.Snapshot
	AwaitDisks(maxWait time.Duration)
	ExportDisks(to journal.Output) error
	// DropKeys removes all keys, in preparation for a full sync.
	DropKeys()
}

// ObserveStamp must be called with each element that enters a database. It advances the clock, so
// that later stamps are newer than the element's, however far ahead that is.
func (c *Set) ObserveStamp(e *cache.Element) {
	stamp := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	ms, newest := stamp.UnixMilli(), &c.Newest
	c.Process.Clock.Observe(ms, stamp)
	for was := newest.Load(); was < ms; was = newest.Load() {
		newest.CompareAndSwap(was, ms)
	}
}

// backlogPath returns the path of the backlog file, which keeps the tail of the replication log
// across a restart.
func (c *Set) backlogPath() string { return filepath.Join(c.Process.DataDir(), "backlog") }

// SaveBacklog saves the final position of the replication log at shutdown, against which the next
// start checks the data files. If another host may be missing part of the log, SaveBacklog adds the
// last records. That host can then catch up after the restart without a full sync.
func (c *Set) SaveBacklog() {
	if c.Files == nil || !c.Replicator.HasView() || c.Replicator.IsDamaged() {
		return
	}
	hasAbsent := c.Replicator.Lead.HasAbsent()
	write := func(to io.Writer) error { return c.Replicator.WriteBacklog(to, hasAbsent) }
	if err := vfs.WriteFile(c.Process.FS, c.backlogPath(), write); err != nil && hasAbsent {
		c.Process.Log.Warn("the end of the log cannot be saved, so a host that is down will need a full sync", "error", err)
	}
}

// ReadBacklog returns the content of the backlog file, or "" if the file cannot be read.
func (c *Set) ReadBacklog() string {
	backlog, err := vfs.ReadFile(c.Process.FS, c.backlogPath())
	if err != nil {
		return ""
	}
	return borrow.String(backlog)
}

// RemoveBacklog durably deletes the backlog file, and reports whether the file is gone.
func (c *Set) RemoveBacklog() bool {
	return vfs.RemoveAll(c.Process.FS, c.backlogPath()) == nil && c.Process.FS.SyncDir(c.Process.DataDir()) == nil
}

// LeaveReplication hands the databases over to another host before this node stops. It returns an
// error if the data will be lost with this node although another host was waiting for a full sync.
func (c *Set) LeaveReplication() error {
	if c.Replicator == nil || !c.Replicator.HasView() {
		return nil
	}
	lacking := c.Replicator.Views.AwaitSuccessor(c.Process.Life, c.Net.Config.DrainTimeout)
	c.Replicator.Views.Stop(c.Process.Life)
	keys := c.Keys()
	switch {
	case c.Files != nil || c.Net.Config.Light || keys == 0 || c.Process.Life.Err() != nil:
	case lacking != "":
		return fmt.Errorf("%w: %s has not finished syncing the databases, with %d keys", cache.ErrNotReplicated, textfmt.Host(lacking), keys)
	case c.Replicator.IsActivePrimary():
		c.Process.Log.Warn("this is the last host with the databases: the keys in memory will be lost; Persist=true or --appendonly yes would keep them", "elements", keys)
	}
	return nil
}
