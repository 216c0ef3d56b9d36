// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/replica"
	"lateral/internal/regions/region"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
)

// The writes of an ordered region, and of a local one without tiers, go to an engine of package db. A region.RegionAdapter has
// the same table. It tells the tiers of the engine's changes, and takes what that has no notion of: the changes of peers
// that merge, values that stay on this node, and the flat hashes and versioned removals of the Go API.

// configureTable is region.Settings.Mirror.
func (m *memoryEngine) configureTable(name string, c *store.Config) {
	if m.replicator == nil {
		return
	}
	if e := m.endpoints[0]; !e.c.Standalone { // so that a scan may go on at any host
		c.Seed = xxh3.HashString("lateral keys " + e.Net.Cluster() + " " + name)
	}
	if m.isLight() {
		m.localDB.CompleteLightTable(name, c)
		return
	}
	if !c.HasCopies {
		c.Order = localdb.EvictionOrder{Set: &m.n.dbs}
	}
	ofRegionAdapter := c.Hooks
	c.Hooks.LogTime, c.Hooks.Chosen = m.replicator.Ticks.LogTime, nil
	c.Hooks.Expire = func(now int64, key string, hash uint64, fields int) {
		if m.hasMergingPeer() && m.localDB.Backing() == nil {
			ofRegionAdapter.Expire(now, key, hash, fields)
		} else {
			m.db.Expire(now, key, hash, fields)
		}
	}
	c.Hooks.Evicted = func(rec store.Record) (leavesMarker bool) {
		if rec.State == cache.Live { // in a tier it would expire without a word to the clients that have cached it
			m.replicator.Grants.Announce(name, rec.Key, "")
		}
		return ofRegionAdapter.Evicted(rec)
	}
	c.Hooks.Lost = func(rec store.Record, version cache.Stamp) { m.db.Evicted(rec, version) }
}

// openDatabase follows region.New. files may be nil.
func (m *memoryEngine) openDatabase(files *persist.Journal) {
	c := db.Config{Dataset: m.Region.Dataset(), Reader: region.RegionAdapter{Region: m.Region}, Tiered: m.localDB.HasTiers(), Flushing: m.beginFlush}
	if files != nil {
		c.Files = files
	}
	if m.replicator != nil {
		c.Log = databaseLog{m.replicator, m.endpoints[0].mesh, m}
	}
	if m.replicator != nil && !c.Tiered {
		m.tx = &m.n.tx
	}
	c.Tx = m.tx
	m.db = db.New(c)
}

// hasMergingPeer reports whether an ordered region has a Java peer, or one with another mode. These take no effects, and write
// outside the log, so the mirror takes all writes meanwhile.
func (m *memoryEngine) hasMergingPeer() bool { return m.mergingPeer.Load() != nil }

// updateMergingPeer decides which engine takes the writes of an ordered region. It is called when the region is opened, and
// when its peers may have changed.
func (m *memoryEngine) updateMergingPeer() {
	if m.replicator == nil {
		return
	}
	m.mergingPeerMu.Lock()
	defer m.mergingPeerMu.Unlock()
	e := m.endpoints[0]
	peer := e.mesh.Merger(m.Region.Name())
	if e.Java != nil {
		peer = cmp.Or(peer, e.Java.Links.Sharer(m.Region.Name(), m.forJava.Load()))
	}
	if len(m.endpoints) > 1 {
		peer = "the peers of " + m.endpoints[1].name
	}
	if peer == "" {
		m.mergingPeer.Store(nil)
	} else {
		m.mergingPeer.Store(new(peer))
	}
}

func (n *Node) updateMergingPeers() {
	for _, m := range n.regions.memoryEngines() {
		m.updateMergingPeer()
	}
}

func (n *Node) anyMergingPeer() bool {
	return slices.ContainsFunc(n.regions.memoryEngines(), (*memoryEngine).hasMergingPeer)
}

// isForDatabase reports whether the engine takes a command, in place of the mirror.
func (m *memoryEngine) isForDatabase(c *cache.Command) bool {
	own := c.Origin == cache.Application || (c.Origin == cache.LocalOnly && m.replicator == nil)
	switch {
	case m.db == nil, !own, !store.Writes(c.Op), c.Op == cache.Merge, c.Op == cache.Take:
		return false
	case c.Op == cache.Expire:
	case !c.Stamp.IsZero(), c.Value.Form == cache.FormHash, c.Op == cache.Remove && c.Value.Bytes != "":
		return false
	case m.replicator != nil && c.Attr != nil && !c.Attr.Lateral:
		return false
	}
	return !m.hasMergingPeer() || (m.db.Complete() && m.tooLargeForPeers(c))
}

// tooLargeForPeers reports whether a write is of a key that no peer which merges can hold. It stays writable beside these.
func (m *memoryEngine) tooLargeForPeers(c *cache.Command) bool {
	if edit, ok := c.Value.Held.(*collection.Edit); ok {
		return edit.ResultSize()+edit.Freed() > cache.MaxValue
	}
	if c.Op != cache.Expire {
		return false
	}
	rec, _ := m.Region.Table().Lookup(c.Key)
	return rec.Value.Size() > cache.MaxValue
}

// Apply carries out a command in memory.
func (m *memoryEngine) Apply(now int64, c cache.Command) (cache.Reply, error) {
	return m.ApplyOwned(now, &c)
}

// ApplyOwned is Apply without a copy of the command.
func (m *memoryEngine) ApplyOwned(now int64, c *cache.Command) (cache.Reply, error) {
	if m.isForDatabase(c) {
		return m.db.Apply(&db.Writer{Now: now, Began: c.Now, Caller: c.Caller, More: c.More}, c)
	}
	if m.replicator != nil && store.Writes(c.Op) {
		m.replicator.NoteOwnValue()
	}
	rep, err := m.Region.ApplyOwned(now, c)
	return rep, m.explainLimit(c, err)
}

// Check returns the error that Apply would return for the command's limits.
func (m *memoryEngine) Check(c cache.Command) error {
	if m.isForDatabase(&c) {
		return m.db.Check(&c)
	}
	return m.explainLimit(&c, m.Region.Check(c))
}

// explainLimit adds why a value is too large for this region, if another region would take it.
func (m *memoryEngine) explainLimit(c *cache.Command, err error) error {
	switch {
	case !errors.Is(err, cache.ErrTooLarge) || store.Check(&cache.Command{Op: c.Op, Key: c.Key, Attr: c.Attr, Pattern: c.Pattern}) != nil:
		return err
	case m.localDB.HasTiers():
		return fmt.Errorf("%w; a key has at most 64 MiB with a disk or remote tier", err)
	case m.hasMergingPeer():
		return fmt.Errorf("%w; that limit holds while a host has an earlier release or another mode", err)
	}
	return err
}

// applyFromLog applies a change from the primary's log.
func (m *memoryEngine) applyFromLog(now int64, c *replica.Change) error {
	if err := m.checkDiskLoss(); err != nil {
		return err
	}
	e := &c.Element
	if changelog.IsMark(&c.Change) {
		return m.localDB.FollowPosition(e.Value.Bytes)
	}
	isNotice := c.Op == cache.Remove && changelog.HeatOf(c.Hash) != 0
	ofRegionAdapter := store.IsCollection(&e.Value) || (c.Op == cache.Remove && e.Value.Bytes != "") || m.hasMergingPeer()
	if !ofRegionAdapter || isNotice || changelog.IsEffect(&c.Change) {
		return m.db.Follow(now, &c.Change, c.Head, c.Caller)
	}
	m.Region.Dataset().Observe(e)
	key, value := strings.Clone(e.Key), e.Value
	value.Bytes = borrow.Join("", value.Bytes)
	_, err := m.Region.ApplyOwned(now, &cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: key, Value: value, Attr: e.Attr,
		Stamp: e.Stamp, Hash: c.Hash, Replaced: c.Replaced, Accessed: e.Accessed, Caller: c.Caller})
	return err
}

// admitsDelta is region.Settings.Admits.
func (m *memoryEngine) admitsDelta(c *cache.Command, found bool) bool {
	isDelta := c.Origin == cache.FromLateral && store.IsCollection(&c.Value)
	return !isDelta || !m.isReplica() || m.db.AdmitsDelta(m.n.local.Now(), c, found)
}

// isReplica reports whether only the primary's log may change the keys.
func (m *memoryEngine) isReplica() bool {
	return m.replicator != nil && localdb.EvictionOrder{Set: &m.n.dbs}.Role() == store.Replica
}

// shrink removes what has expired.
func (m *memoryEngine) shrink(now int64) {
	if m.replicator == nil || m.hasMergingPeer() {
		m.Region.Shrink(now)
		return
	}
	m.Region.ExpireDue(now)
	if !m.isReplica() {
		m.Region.Dataset().DropParts()
	}
}

// readIsolated calls a read of a key, or with "" of any keys. If that may have seen a part of a transaction, it calls it again
// under the gate. The caller must not be that transaction.
func (m *memoryEngine) readIsolated(key string, read func()) {
	mark := m.tx.Mark()
	read()
	if !m.tx.TouchedAny(mark) || (key != "" && !m.tx.Touched(mark, key)) {
		return
	}
	m.replicator.CommandLock().RLock()
	defer m.replicator.CommandLock().RUnlock()
	read()
}

// A databaseLog is the db.Log of an ordered region.
type databaseLog struct {
	Replicator *replication.Replicator
	mesh       *mesh.Mesh
	m          *memoryEngine
}

// Append also serves the peers that share the region outside the order.
func (l databaseLog) Append(c *cache.Change, record string) {
	l.m.n.dbs.NoteOrdered(&c.Element)
	l.Replicator.Executor.Append(c, record)
	if c.Op == cache.Put {
		l.m.n.dbs.Coverage.Raise(c.Element.Stamp)
	}
	if l.m.hasMergingPeer() && !changelog.IsEffect(c) {
		l.mesh.Append(c)
	}
}

func (l databaseLog) Note(key, note string) { l.Replicator.Notes.Note(key, note) }
func (l databaseLog) Announce(region, key, note string) {
	l.Replicator.Grants.Announce(region, key, note)
}
func (l databaseLog) IsSendingFullSync() bool { return l.Replicator.Lead.IsSendingFullSync() }
func (l databaseLog) CopiesAreEqual() bool    { return l.Replicator.CopiesAreEqual() }
