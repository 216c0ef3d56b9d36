// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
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

// Writes to a database, and to a local region without tiers, go to a db.DB. The code for cache
// regions shares the DB's table through a region.RegionAdapter. The adapter passes the DB's changes
// on to the tiers, and handles the writes that package db does not support:
//
//   - changes from peers that do not follow the primary's log (see hasMergingPeer)
//   - values that are not replicated, and stay on this node
//   - hashes in the form of the Go API (cache.FormHash), and removals that carry a version

// configureTable adjusts the table configuration of a database so that the primary's log controls
// expiry and eviction. It leaves other regions unchanged, and implements
// region.Settings.RegionAdapter.
func (m *memoryEngine) configureTable(name string, c *store.Config) {
	if m.replicator == nil {
		return
	}
	// Use the same hash seed on all hosts, so that a scan cursor is valid on any of them.
	if e := m.endpoints[0]; !e.c.Standalone {
		c.Seed = xxh3.HashString("lateral keys " + e.Net.Cluster() + " " + name)
	}
	if m.isLight() {
		m.localDB.ConfigureLightTable(name, c)
		return
	}
	if !c.HasCopies {
		c.Order = localdb.EvictionOrder{Set: &m.n.dbs}
	}
	// Wrap the hooks that the region adapter has installed. The DB handles expiry. The exception is
	// a database without a backing tier that is shared with a peer outside the primary's log (see
	// hasMergingPeer).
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
		// Tell the light hosts to drop the evicted key. Once the key is only in a tier, it would
		// expire without notice to the clients that have cached it.
		if rec.State == cache.Live {
			m.replicator.Grants.Announce(name, rec.Key, "")
		}
		return ofRegionAdapter.Evicted(rec)
	}
	c.Hooks.Lost = func(rec store.Record, version cache.Stamp) { m.db.Evicted(rec, version) }
}

// openDatabase creates the db.DB on top of the region's table. It must be called after region.New.
// files may be nil.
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

// hasMergingPeer reports whether this database is shared with a merging peer, that is, a peer that
// merges changes instead of following the primary's log. This is a Java node, or a node that has
// the region in another mode.
//
// Such a peer cannot apply log records that describe only the effect of a command, and its own
// writes bypass the log. While there is one, writes go through the region adapter instead of the
// DB.
func (m *memoryEngine) hasMergingPeer() bool { return m.mergingPeer.Load() != nil }

// updateMergingPeer looks for a peer that shares this database without following the primary's log,
// and records the peer's name for hasMergingPeer. It is called when the region is opened, and
// whenever the region's peers may have changed.
func (m *memoryEngine) updateMergingPeer() {
	if m.replicator == nil {
		return
	}
	m.mergingPeerMu.Lock()
	defer m.mergingPeerMu.Unlock()
	e := m.endpoints[0]
	peer := e.mesh.MergingMember(m.Region.Name())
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
	// This runs ten times a second, and whenever a region is created. Usually all peers follow the
	// log, and no database has to be examined.
	e := n.orderedEndpoint()
	mayMerge := e == nil || e.Java != nil || len(n.endpoints) > 1 || e.mesh.MayHaveMergingMember()
	for _, m := range n.regions.memoryEngines() {
		if mayMerge || m.hasMergingPeer() {
			m.updateMergingPeer()
		}
	}
}

func (n *Node) anyMergingPeer() bool {
	return slices.ContainsFunc(n.regions.memoryEngines(), (*memoryEngine).hasMergingPeer)
}

// isForDatabase reports whether db.DB handles a command. If not, the code for cache regions does
// (region.Region).
func (m *memoryEngine) isForDatabase(c *cache.Command) bool {
	own := c.Origin == cache.Application || (c.Origin == cache.LocalOnly && m.replicator == nil)
	switch {
	case m.db == nil, !own, !store.Writes(c.Op), c.Op == cache.Merge, c.Op == cache.Take:
		return false
	case c.Op == cache.Expire:
	// The DB does not support writes that bring their own stamp, hashes in the form of the Go API,
	// or removals that carry a version.
	case !c.Stamp.IsZero(), c.Value.Form == cache.FormHash, c.Op == cache.Remove && c.Value.Bytes != "":
		return false
	// The DB does not support values that stay on this node.
	case m.replicator != nil && c.Attr != nil && !c.Attr.Lateral:
		return false
	}
	return !m.hasMergingPeer() || (m.db.HasAllKeys() && m.tooLargeForPeers(c))
}

// tooLargeForPeers reports whether a write affects a value larger than cache.MaxValue. Peers
// outside the primary's log (see hasMergingPeer) cannot hold such a value anyway. The DB therefore
// handles the write even while such a peer is connected, so that the key stays writable.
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

// Apply runs a command against this node's memory.
func (m *memoryEngine) Apply(now int64, c cache.Command) (cache.Reply, error) {
	return m.ApplyOwned(now, &c)
}

// ApplyOwned runs a command against this node's memory. It takes a pointer to avoid a copy, and may
// modify the command.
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

// Check returns the error that Apply would return if the command exceeds a limit.
func (m *memoryEngine) Check(c cache.Command) error {
	if m.isForDatabase(&c) {
		return m.db.Check(&c)
	}
	return m.explainLimit(&c, m.Region.Check(c))
}

// explainLimit adds the reason to an ErrTooLarge error, if the size limit is specific to this
// region. The limit is lower in a region that has tiers, or peers outside the primary's log.
func (m *memoryEngine) explainLimit(c *cache.Command, err error) error {
	switch {
	case !errors.Is(err, cache.ErrTooLarge) || store.Check(&cache.Command{Op: c.Op, Key: c.Key, Attr: c.Attr, Pattern: c.Pattern}) != nil:
		return err
	case m.localDB.HasTiers():
		return fmt.Errorf("%w; a key has at most 64 MiB with a disk or remote tier", err)
	case m.hasMergingPeer():
		return fmt.Errorf("%w; this limit applies while a host uses another mode", err)
	}
	return err
}

// applyFromLog applies one change from the primary's log to this replica.
func (m *memoryEngine) applyFromLog(now int64, c *replica.Change) error {
	if err := m.checkDiskLoss(); err != nil {
		return err
	}
	e := &c.Element
	// A mark is a control record in the log, and changes no key.
	if changelog.IsMark(&c.Change) {
		return m.localDB.FollowPosition(e.Value.Bytes)
	}
	// The region adapter applies collections and removals that carry a version. While there is a
	// peer outside the primary's log, it applies all other changes too. Only the DB understands
	// eviction notices and records of a command's effect, so those always go to the DB.
	isNotice := c.Op == cache.Remove && changelog.HeatOf(c.Hash) != 0
	ofRegionAdapter := store.IsCollection(&e.Value) || (c.Op == cache.Remove && e.Value.Bytes != "") || m.hasMergingPeer()
	if !ofRegionAdapter || isNotice || changelog.IsEffect(&c.Change) {
		return m.db.Follow(now, &c.Change, c.Head, c.Caller)
	}
	m.Region.Dataset().Observe(e)
	// The region keeps the key and the value, so copy them out of the log's buffer.
	key, value := strings.Clone(e.Key), e.Value
	value.Bytes = borrow.Join("", value.Bytes)
	_, err := m.Region.ApplyOwned(now, &cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: key, Value: value, Attr: e.Attr,
		Stamp: e.Stamp, Hash: c.Hash, Replaced: c.Replaced, Accessed: e.Accessed, Caller: c.Caller})
	return err
}

// admitsDelta reports whether a put may be applied. It refuses only a partial update (delta) of a
// collection that this replica cannot merge into its own copy; see db.DB.AdmitsDelta. It implements
// region.Settings.Admits.
func (m *memoryEngine) admitsDelta(c *cache.Command, found bool) bool {
	isDelta := c.Origin == cache.FromLateral && store.IsCollection(&c.Value)
	return !isDelta || !m.isReplica() || m.db.AdmitsDelta(m.n.local.Now(), c, found)
}

// isReplica reports whether this is a database whose keys may currently be changed only by the
// primary's log.
func (m *memoryEngine) isReplica() bool {
	return m.replicator != nil && localdb.EvictionOrder{Set: &m.n.dbs}.Role() == store.Replica
}

// shrink removes expired elements. For a database, it only starts the pass (see sweepExpired).
func (m *memoryEngine) shrink(now int64) {
	if m.replicator == nil || m.hasMergingPeer() {
		m.Region.Shrink(now)
		return
	}
	m.sweepPending.Store(true)
	sleep.Wake(m.n.regions.sweepWake)
	if !m.isReplica() {
		m.Region.Dataset().DropParts()
	}
}

// readIsolated calls read, which reads the given key, or any keys if key is "". If read may have
// seen a part of a transaction, it is called a second time under the command lock. It must not be
// called from within that transaction.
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

// A databaseLog implements db.Log by passing a database's changes to the replicator.
type databaseLog struct {
	Replicator *replication.Replicator
	mesh       *mesh.Mesh
	m          *memoryEngine
}

// Append adds a change to the replication log. Peers that do not follow that log (see
// hasMergingPeer) read the mesh's change log, so while there are any, it adds the change there too.
func (l databaseLog) Append(c *cache.Change, record string) (index uint64) {
	l.m.n.dbs.ObserveStamp(&c.Element)
	index = l.Replicator.Executor.Append(c, record)
	if c.Op == cache.Put {
		l.m.n.dbs.Coverage.Raise(c.Element.Stamp)
	}
	if l.m.hasMergingPeer() && !changelog.IsEffect(c) {
		l.mesh.Append(c)
	}
	return index
}

func (l databaseLog) Note(key, note string) { l.Replicator.Notes.Note(key, note) }
func (l databaseLog) Announce(region, key, note string) {
	l.Replicator.Grants.Announce(region, key, note)
}
func (l databaseLog) TicketOfChange(key string) uint64 { return l.Replicator.TicketOfChange(key) }
func (l databaseLog) IsSendingFullSync() bool          { return l.Replicator.Lead.IsSendingFullSync() }
func (l databaseLog) ReplicasAreEqual() bool           { return l.Replicator.CopiesAreEqual() }
