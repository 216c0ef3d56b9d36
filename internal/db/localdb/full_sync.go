// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/snapshots"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// This file has both ends of a full sync. The primary calls Export. The replica calls Clear, then
// BeginFullSync, then Restore for each record, and finally Filled.

// Restore stores one record of a full sync. It fails if this host does not have the memory for it.
func (c *Set) Restore(kind byte, change *cache.Change) error {
	m := c.Database(change.Region)
	if m == nil {
		return c.Owner.CheckShared(change.Region)
	}
	if size := journal.AnnouncedSize(kind, change); size >= replica.MinRefusedSize {
		if err := c.Admit(size); err != nil {
			return err
		}
	}
	if err := m.RestoreBacking(kind, change); err != nil {
		return err
	}
	c.ObserveStamp(&change.Element)
	c.Coverage.Raise(change.Element.Stamp)
	return m.DB.Import(c.Process.Now(), kind, change)
}

// Export writes all databases to a full sync for another replica.
func (c *Set) Export(to *replica.FullSync) error {
	pass := c.Copies.Begin()
	defer pass.Close()
	for _, m := range c.Databases() {
		if err := m.Export(to, true); err != nil {
			return err
		}
	}
	// Send the keys that were created by a copy during the export once more. The log describes such
	// a key by its source, which the replica may not have had yet; see journal.Copies.
	to.Begin("")
	again := pass.Close()
	to.End()
	for _, copied := range again {
		if c.Existing(copied.From.Name) == nil {
			continue
		}
		to.SetRegion(copied.From.Name)
		if err := copied.From.ExportElements(to, copied.Element); err != nil {
			return err
		}
	}
	return nil
}

// Export writes the database to a snapshot or a full sync. It first writes how much of the data the
// backing tier has stored, if there is a tier, and then the keys.
func (m *Database) Export(to journal.Output, tombstones bool) error {
	if b := m.Backing(); b != nil {
		if err := b.Export(to); err != nil {
			return err
		}
	}
	return m.Keys.Export(to, tombstones)
}

// MemorySnapshot prepares a snapshot of the keys in memory that start with prefix.
func (m *Database) MemorySnapshot(prefix string) *snapshots.Memory {
	p := m.Set.Process
	return snapshots.OfTable(m.Keys.Table, snapshots.NewSpool(p.StateDir, p.Limiter.Limit.Load(), p.Limiter.Budget), prefix, false)
}

// Clear removes all keys from all databases, in preparation for a full sync.
func (c *Set) Clear() {
	c.Coverage.setPartial(true)
	c.rewinding.Store(false)
	if store := c.Files; store != nil {
		store.BeginFullSync()
	}
	for _, m := range c.Databases() {
		c.Owner.Clearing(m.Keys.Name)
		m.DB.Reset()
		if b := m.Backing(); b != nil {
			b.Reset()
		}
	}
	// The removed keys may have had stamps from the future, which no longer count.
	c.Newest.Store(0)
	c.Process.Time.DropLead()
	c.Owner.Cleared()
}

// BeginFullSync is called before the first record of a full sync.
func (c *Set) BeginFullSync() {
	// A rewind skips no part of the log, so watchers miss nothing.
	if c.rewinding.Load() {
		return
	}
	for _, m := range c.Databases() {
		m.DB.BeginImport()
	}
}

// Filled completes a full sync, after its last record.
func (c *Set) Filled(ctx context.Context) {
	for _, m := range c.Databases() {
		m.DB.EndImport()
	}
	if store := c.Files; store != nil {
		// The store reports its own errors, and the host keeps serving from memory.
		store.EndFullSync(ctx)
	}
	if ctx.Err() == nil {
		c.Coverage.setPartial(false)
	}
	c.Owner.FullSyncDone()
}

// Keys returns the number of keys in memory, over all databases.
func (c *Set) Keys() (sum int) {
	for _, m := range c.Databases() {
		sum += m.Keys.Table.Len()
	}
	return sum
}

// A rewind is a full sync of only the keys whose latest writes the new primary lacks.

// CanRewind reports whether the log alone determines the keys of all databases. A tier or a peer with another mode may have
// received the writes that a rewind would discard.
func (c *Set) CanRewind() bool {
	return !slices.ContainsFunc(c.Databases(), func(m *Database) bool { return !m.HoldsOnlyTheLog() })
}

// BeginRewind removes the given keys, which the primary is going to send again. The caller holds the command lock.
func (c *Set) BeginRewind(keys []replica.Key) {
	if store := c.Files; store != nil {
		store.BeginFullSync()
	}
	c.rewinding.Store(true)
	byRegion := map[string][]string{}
	for _, k := range keys {
		byRegion[string(k.Region)] = append(byRegion[string(k.Region)], string(k.Name))
	}
	for _, m := range c.Databases() {
		m.DB.ResetKeys(c.Process.Now(), byRegion[m.Keys.Name])
	}
}

var errNoRewind = errors.New("a database has a tier, or a peer with another mode")

// ExportKeys writes the given keys to a full sync. It reads them all at one position of the log, so a copy from one of
// them to another cannot be missed.
func (c *Set) ExportKeys(to *replica.FullSync, keys []replica.Key) error {
	if !c.CanRewind() {
		return errNoRewind
	}
	found := map[*Database][]cache.Element{}
	to.Begin("")
	for _, k := range keys {
		if m := c.Existing(string(k.Region)); m != nil {
			if rec, exists := m.Keys.Table.Lookup(string(k.Name)); exists {
				found[m] = append(found[m], rec.SharedElement())
			}
		}
	}
	to.End()
	for _, m := range c.Databases() {
		to.SetRegion(m.Keys.Name)
		if err := m.Keys.ExportElements(to, found[m]...); err != nil {
			return err
		}
	}
	return nil
}

// Saving the writes that a full sync is about to discard.

// A discardedRegion is a snapshot of a database with keys that the cluster may lack.
type discardedRegion struct {
	snapshots.Snapshot
	database int // the database number in the file
}

// SetAside is called before a full sync that replaces writes which the cluster may lack, as after a
// power failure under appendfsync everysec. It saves the keys that have changed since d.Time to
// partition-ID.rdb in the data directory. A region without a database number gets a separate file.
func (c *Set) SetAside(d view.Discard) error {
	if c.Process.DataLock == nil { // This host is configured to keep no data on disk.
		c.Process.Log.Warn("this host has writes that the primary may lack, and discards them because it has no disk", "primary", d.With)
		return nil
	}
	// Find the regions that have such keys, and group them by the suffix of their file.
	now, newest, bySuffix := c.Process.Now(), d.Time, map[string][]discardedRegion{}
	for _, m := range c.Databases() {
		r, suffix, changed := discardedRegion{m.MemorySnapshot(""), c.DatabaseOf(m.Keys.Name)}, ".rdb", false
		r.Take()
		defer r.Close()
		if err := r.Detach(); err != nil {
			return err
		}
		err := r.Each(now, func(e *cache.Element) bool {
			newest, changed = max(newest, lastChange(e)), changed || lastChange(e) > d.Time
			return true
		})
		if err != nil {
			return err
		}
		if r.database == NoDatabase {
			r.database, suffix = 0, fmt.Sprintf("-%.150s.rdb", url.QueryEscape(m.Keys.Name))
		}
		if changed {
			bySuffix[suffix] = append(bySuffix[suffix], r)
		}
	}
	// Derive the ID from the discarded writes, so that it stays the same if a restart interrupts the
	// full sync.
	stem := fmt.Sprintf("partition-%016x", xxh3.HashString(fmt.Sprint(d.Time, newest)))
	for _, suffix := range slices.Sorted(maps.Keys(bySuffix)) {
		path := filepath.Join(c.Process.DataDir(), stem+suffix)
		err := vfs.WriteFile(c.Process.FS, path, func(to io.Writer) error { return c.writeChanged(to, bySuffix[suffix], d.Time, now) })
		if err != nil {
			return fmt.Errorf("the writes that %s may lack cannot be saved: %w", d.With, err)
		}
		c.Process.Log.Warn("this host has writes that the primary may lack, and has saved them before its full sync", "primary", d.With, "file", path)
	}
	return nil
}

// lastChange returns the stamp time at which the value or the TTL of an element was last set.
func lastChange(e *cache.Element) uint64 { return max(e.Stamp.Time, e.LifeTime()) }

// writeChanged writes an RDB file with the keys that have changed after the stamp time since.
func (c *Set) writeChanged(to io.Writer, regions []discardedRegion, since uint64, now int64) (err error) {
	ahead := c.Process.Ahead()
	w := rdb.NewWriter(to, rdb.Redis74, now-ahead)
	for _, r := range regions {
		unread := r.Each(now, func(e *cache.Element) bool {
			if lastChange(e) > since {
				err = export.Write(w, r.database, *e, now, ahead)
			}
			return err == nil
		})
		if err := cmp.Or(err, unread); err != nil {
			return err
		}
	}
	return w.Close()
}

// NoDatabase is the database number of a region that Redis clients do not use.
const NoDatabase = -1

// DatabaseOf returns the number of the Redis database that is mapped to a region, or NoDatabase.
func (c *Set) DatabaseOf(region string) int {
	database := NoDatabase
	number, numbered := strings.CutPrefix(region, ccf.DatabasePrefix)
	if index, err := strconv.ParseUint(number, 10, 16); numbered && err == nil {
		database = int(index)
	}
	for _, d := range c.Process.CCF.Databases {
		if d.Region != region {
			continue
		}
		if index, err := strconv.Atoi(d.Name); err == nil {
			return index
		}
		database = 0 // The region is mapped to a key prefix, which applies in every database.
	}
	return database
}
