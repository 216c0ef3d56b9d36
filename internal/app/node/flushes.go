// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/internal/base/cache"
	"lateral/internal/db/localdb"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/persist"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/retention"
)

// This file connects the node to archive.FlushKeeper, which keeps the data of flushed databases for
// recovery, and to package archive.

// openFlushes opens the archive.FlushKeeper, which keeps the data that FLUSHDB or FLUSHALL removes, so
// that it can be restored. It returns nil if the node has no Redis databases.
func (n *Node) openFlushes() persist.Keeper {
	if len(n.local.CCF.Databases) == 0 {
		return nil
	}
	n.flushes = archive.OpenFlushKeeper(archive.FlushKeeperConfig{FS: n.local.FS, DataDir: n.local.DataDir(), Now: n.local.Wall, Log: n.local.Log,
		Setting: n.keepFlushed, Bytes: n.persistBytes, Compact: n.CompactFiles})
	return n.flushes
}

// CompactFiles starts a compaction of the data files, if the node has any.
func (n *Node) CompactFiles() {
	if store := n.persistence.store; store != nil {
		store.Compact()
	}
}

// keepFlushed returns the keep-flushed setting of the cluster, or else of this host. It does not
// ask the Redis server, because that starts only after the files have been read.
func (n *Node) keepFlushed() retention.Flushed {
	text, ofCluster := n.shared.Get(settingstore.ConfigPrefix + retention.FlushedName)
	if !ofCluster {
		text = n.local.CCF.Directives[retention.FlushedName].Value
	}
	setting, err := retention.ParseFlushed(text)
	if err != nil {
		setting, _ = retention.ParseFlushed(retention.DefaultFlushed)
	}
	return setting
}

// describeFlush describes a flush that is about to remove all keys of the region. The result kept
// reports whether this region's flushed data is saved for recovery (see archive.FlushKeeper).
func (m *Region) describeFlush(keys int, bytes int64) (f archive.KeptFlush, kept bool) {
	f = archive.KeptFlush{Region: m.Name(), Database: m.n.dbs.DatabaseOf(m.Name()), Replicated: m.Mode().Replicated(),
		Keys: keys, Bytes: bytes, Tiered: m.HasTiers()}
	return f, m.n.flushes != nil && m.Persists() && f.Database != localdb.NoDatabase
}

// A flushEvent records that a replicated region was flushed, so that housekeeping can log it.
type flushEvent struct {
	isAction bool // a client has just asked for it; false for a step of an import or of a full sync
	keys     int
	stamp    cache.Stamp
}

// beginFlush is called before all keys of the region are removed. The function that it returns is
// called afterwards, with the stamp of the flush record. It implements region.Settings.Flushing.
func (m *Region) beginFlush(keys int, bytes int64) (end func(cache.Stamp)) {
	inFullSync := m.Replicator != nil && m.Persists() && m.n.persistence.store != nil && m.n.persistence.store.InFullSync()
	replacesData := inFullSync || m.WhyImporting() != ""
	note := func(recorded cache.Stamp) {
		if m.Mode().Replicated() && keys > 0 && !recorded.IsZero() {
			m.lastFlush.Store(&flushEvent{!replacesData && m.n.isFlushAction(recorded), keys, recorded})
		}
	}
	f, kept := m.describeFlush(keys, bytes)
	if !kept {
		return note
	}
	// A key count of 0 tells the keeper not to save the flushed data. That applies if a full sync
	// is replacing the data, if an import is running (it saves the old keys itself), or if the
	// region has a tier, whose keys are not in the data files.
	if replacesData || f.Tiered {
		f.Keys = 0
	}
	m.n.flushes.Begin()
	return func(recorded cache.Stamp) {
		note(recorded)
		f.Stamp = recorded
		m.n.flushes.End(f)
	}
}

// keepReplaced has the archive.FlushKeeper save the keys from before a record that is already in the data
// files: a flush that is replayed at startup, or the switch of an import that has not saved them itself.
func (m *Region) keepReplaced(keys int, bytes int64, stamp cache.Stamp) {
	if f, kept := m.describeFlush(keys, bytes); kept && !f.Tiered {
		f.Stamp = stamp
		m.n.flushes.Replayed(f)
	}
}

// ArchiveHost returns what package archive needs from the node.
func (n *Node) ArchiveHost() archive.Host {
	h := archive.Host{Name: n.local.Host, Service: n.local.Service, Node: n.local.Clock.Node, FS: n.local.FS, Flushes: n.flushes, Now: n.local.Wall, Ahead: n.Ahead, Bytes: n.persistBytes,
		KeepFlushed: n.keepFlushed, Attach: n.archive.Store, Lineage: n.registry.Lineage()}
	if n.local.StateDir != "" {
		h.DataDir = n.local.DataDir()
	}
	return h
}
