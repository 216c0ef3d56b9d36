// SPDX-License-Identifier: Apache-2.0

// Package localdb is one host's replica of the databases, in the form that package replication
// needs.
//
// It connects each db.DB to the replication log, in both directions (database.go). It also sends and
// applies full syncs (full_sync.go), compares content with other replicas (compare.go), reports the
// host's memory capacity (memory_limit.go), and looks for keys that are not in memory (backing.go, miss.go).
package localdb

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
)

// A Set is this host's replica of all databases. It implements replication.Copy.
type Set struct {
	Owner      Owner
	Process    *nodeenv.Process
	Net        *endpoints.Endpoint     // nil on a node without databases
	Replicator *replication.Replicator // nil on a node without databases
	Files      *persist.Store          // nil unless a database has Persist set
	Creating   *sync.Mutex             // held while a region is created; taken under the command lock

	Newest       atomic.Int64 // time in ms of the newest stamp in any database
	RestoresCopy atomic.Bool  // true while files that have a replication log position are being loaded
	rewinding    atomic.Bool  // the full sync in progress brings only some keys; see BeginRewind
	Copies       journal.Copies
	Coverage     orderedCoverage
	Tx           db.Tx // the transaction state that the databases share
	Stages       db.Stages

	// BeforeFirstChange is the function that Database.ReportFirstChange calls, or nil.
	BeforeFirstChange atomic.Pointer[func(region string)]

	databases atomic.Pointer[[]*Database] // sorted by name; Add replaces the slice
}

// An Owner manages the regions of the node.
type Owner interface {
	// CreateDatabase creates the database for a region that the log refers to. It returns nil if the
	// region has another mode on this node.
	CreateDatabase(name string) *Database
	// CheckShared is called for a region in the log that is not a database on this node, because it
	// has another mode. It returns an error unless that region receives its keys in some other way.
	CheckShared(name string) error
	// Clearing is called before a database is emptied for a full sync, Cleared when all have been
	// emptied, and FullSyncDone after the sync.
	Clearing(name string)
	Cleared()
	FullSyncDone()
	// Redact returns the part of a key that a report may show.
	Redact(key string) string
}

// Databases returns all existing databases. The caller must not modify the slice.
func (c *Set) Databases() []*Database {
	if list := c.databases.Load(); list != nil {
		return *list
	}
	return nil
}

func byName(m *Database, name string) int { return strings.Compare(m.Keys.Name, name) }

// Add adds a new database to the set. The caller holds Creating.
func (c *Set) Add(m *Database) {
	list := c.Databases()
	i, _ := slices.BinarySearchFunc(list, m.Keys.Name, byName)
	c.databases.Store(new(slices.Concat(list[:i], []*Database{m}, list[i:])))
}

// Existing returns the database with the given name, or nil.
func (c *Set) Existing(name string) *Database {
	list := c.Databases()
	if i, found := slices.BinarySearchFunc(list, name, byName); found {
		return list[i]
	}
	return nil
}

// Database returns the database for a region that the log refers to, and creates the database if
// necessary. It returns nil if the region has another mode on this node.
func (c *Set) Database(name string) *Database {
	if m := c.Existing(name); m != nil {
		return m
	}
	return c.Owner.CreateDatabase(name)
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
