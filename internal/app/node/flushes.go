// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/cache"
	"lateral/internal/db/replication/splitbrain"
	"lateral/internal/db/shared"
	"lateral/internal/storage/persist"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/flushed"
	"lateral/internal/transfer/archive/retention"
)

// The wiring of package flushed, and what package archive needs of a node.

// openFlushes returns nil for a node without Redis databases.
func (n *Node) openFlushes() persist.Keeper {
	if len(n.local.CCF.Databases) == 0 {
		return nil
	}
	n.flushes = flushed.Open(flushed.Config{FS: n.local.FS, DataDir: n.local.DataDir(), Now: n.local.Wall, Log: n.local.Log,
		Setting: n.keepFlushed, Bytes: n.persistBytes, Compact: func() { n.persistence.store.Compact() }})
	return n.flushes
}

// keepFlushed does not ask the Redis server, which starts after the files are read.
func (n *Node) keepFlushed() retention.Flushed {
	text, ofCluster := n.shared.Get(shared.ConfigPrefix + retention.FlushedName)
	if !ofCluster {
		text = n.local.CCF.Directives[retention.FlushedName].Value
	}
	setting, err := retention.ParseFlushed(text)
	if err != nil {
		setting, _ = retention.ParseFlushed(retention.DefaultFlushed)
	}
	return setting
}

// describeFlush precedes the removal of all keys.
func (m *memoryEngine) describeFlush(keys int, bytes int64) (f flushed.Flush, kept bool) {
	f = flushed.Flush{Region: m.Region.Name(), Database: m.n.dbs.DatabaseOf(m.Region.Name()), Replicated: m.Mode().Replicated(),
		Keys: keys, Bytes: bytes, Tiered: m.localDB.HasTiers()}
	return f, m.n.flushes != nil && m.persists && f.Database != splitbrain.NoDatabase
}

// A flushEvent has emptied a replicated region.
type flushEvent struct {
	keys   int
	writer cache.NodeID
}

// beginFlush is region.Settings.Flushing.
func (m *memoryEngine) beginFlush(keys int, bytes int64) (end func(cache.Stamp)) {
	note := func(recorded cache.Stamp) {
		if m.cached.Digest != nil && keys > 0 && !recorded.IsZero() {
			m.lastFlush.Store(&flushEvent{keys, recorded.Node})
		}
	}
	f, kept := m.describeFlush(keys, bytes)
	if !kept {
		return note
	}
	inFullSync := m.replicator != nil && m.n.persistence.store.InFullSync()
	if inFullSync || m.WhyImporting() != "" || f.Tiered { // an import saves the keys itself, and the files lack those of a tier
		f.Keys = 0
	}
	m.n.flushes.Begin()
	return func(recorded cache.Stamp) {
		note(recorded)
		f.Stamp = recorded
		m.n.flushes.End(f)
	}
}

// replayFlush precedes a flush that the files have.
func (m *memoryEngine) replayFlush(stamp cache.Stamp) {
	if f, kept := m.describeFlush(m.Region.Len(), m.Region.Dataset().Bytes(false)); kept && !f.Tiered {
		f.Stamp = stamp
		m.n.flushes.Replayed(f)
	}
}

// ArchiveHost returns the node as its archive uses it.
func (n *Node) ArchiveHost() archive.Host {
	h := archive.Host{Name: n.local.Host, Service: n.local.Service, Node: n.local.Clock.Node, FS: n.local.FS, Flushes: n.flushes, Now: n.local.Wall, Ahead: n.Ahead, Bytes: n.persistBytes,
		KeepFlushed: n.keepFlushed, Attach: n.archive.Store}
	if n.local.StateDir != "" {
		h.DataDir = n.local.DataDir()
	}
	return h
}
