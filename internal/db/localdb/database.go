// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"math/rand/v2"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
	"lateral/internal/db/replication/replica"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// A Database is one database (ordered region) on this host. Its writes go from its DB straight to the log,
// and on a replica from the log straight to the DB.
//
// A local region without tiers is a Database too. It has no Replicator, and is not listed in the Set.
type Database struct {
	// These fields do not change once the database is open.
	Set        *Set
	Replicator *replication.Replicator
	Net        *endpoints.Endpoint // the endpoint of Replicator
	DB         *db.DB
	Keys       *journal.Dataset
	// Tx lets readers detect a transaction that is changing keys in place. It is nil without a Replicator.
	Tx       *db.Tx
	Commands commands.Region // runs the commands that other hosts forward to the primary
	// OwnBacking names a backing tier in this host's configuration file that is not the cluster's.
	OwnBacking string
	Flights    loads.Flights
	files      journal.Sink // nil unless the database is persisted

	// OtherMode is the name of a peer that has the region in another mode, or nil. The database refuses
	// commands while there is such a peer.
	OtherMode  atomic.Pointer[string]
	reportedTo atomic.Pointer[func(region string)] // the Set.BeforeFirstChange that has been called

	Backed       atomic.Pointer[backedRegion] // nil without a backing tier
	resumed      resumedWrite
	tierWatchers []func() // guarded by Set.Creating
}

// HoldsOnlyTheLog reports whether the keys in memory are determined by the replication log alone, so that
// all replicas should hold the same ones.
func (m *Database) HoldsOnlyTheLog() bool { return m.Backing() == nil && m.OtherMode.Load() == nil }

// IsLight reports whether this is a database on a light host. Its table holds only the keys that the
// primary has allowed the host to cache, and the database never counts as loaded. m may be nil.
func (m *Database) IsLight() bool { return m != nil && m.Replicator != nil && m.Net.Config.Light }

// IsReplica reports whether this is a database whose keys may currently be changed only by the
// primary's log.
func (m *Database) IsReplica() bool {
	return m.Replicator != nil && EvictionOrder{Set: m.Set}.Role() == store.Replica
}

// IsRestoring reports whether the database is still being restored. Until that is done, only the
// goroutine that reads the files may use the database. m may be nil.
func (m *Database) IsRestoring() bool {
	return m != nil && m.Replicator != nil && m.Replicator.Loading()
}

// Open creates the DB, and connects it to the replication log if there is one. The caller describes the
// database's own settings and its files in c.
func (m *Database) Open(c db.Config) {
	c.Clock, c.Copies, c.Stages = &m.Set.Process.Clock, &m.Set.Copies, &m.Set.Stages
	c.Table.Budget, c.Table.Seed = m.Set.Process.Limiter.Budget, rand.Uint64()
	if m.Replicator != nil {
		m.Tx = &m.Set.Tx
		c.Log, c.Tx = replicationLog{m}, m.Tx
		// Use the same hash seed on all hosts, so that a scan cursor is valid on any of them.
		if !m.Net.Config.Standalone {
			c.Table.Seed = xxh3.HashString("lateral keys " + m.Net.Cluster() + " " + c.Name)
		}
		// The primary's log controls expiry and eviction, except on a light host.
		if m.IsLight() {
			c.ReleaseGrant = func(key string) { m.Replicator.Light.ReleaseGrant(c.Name, key) }
		} else {
			c.Table.Order, c.Table.Hooks.LogTime = EvictionOrder{Set: m.Set}, m.Replicator.Ticks.LogTime
		}
	}
	m.DB = db.New(c)
	m.Keys, m.files = m.DB.Dataset(), c.Files
}

// A replicationLog implements db.Log by passing a database's changes to the replicator.
type replicationLog struct{ *Database }

func (l replicationLog) Append(c *cache.Change, record string) (index uint64) {
	l.Set.ObserveStamp(&c.Element)
	index = l.Replicator.Executor.Append(c, record)
	if c.Op == cache.Put {
		l.Set.Coverage.Raise(c.Element.Stamp)
	}
	return index
}

func (l replicationLog) Note(key, note string) { l.Replicator.Notes.Note(key, note) }
func (l replicationLog) Announce(region, key, note string) {
	l.Replicator.Grants.Announce(region, key, note)
}
func (l replicationLog) TicketOfChange(key string) uint64 { return l.Replicator.TicketOfChange(key) }
func (l replicationLog) IsSendingFullSync() bool          { return l.Replicator.Lead.IsSendingFullSync() }
func (l replicationLog) ReplicasAreEqual() bool           { return l.Replicator.CopiesAreEqual() }

// ServeCommand runs a command that a Go program or the HTTP API of another host has forwarded. It is the
// handler of replication.Commands.
func (c *Set) ServeCommand(r *replication.Request) {
	commands.Serve(c.Process.Life, c.Replicator, r, func(name string) commands.Region {
		if m := c.Database(name); m != nil {
			return m.Commands
		}
		return nil
	})
}

// Apply applies changes from the primary's log on a replica. The caller holds the command lock.
func (c *Set) Apply(changes []replica.Change) error {
	now := c.Process.Now()
	var keys [16]string
	for len(changes) > 0 {
		// Take up to 16 consecutive changes of the same database, so that their keys can be
		// prefetched together.
		name, count := changes[0].Region, 0
		for ; count < min(len(changes), len(keys)) && changes[count].Region == name; count++ {
			keys[count] = changes[count].Element.Key
		}
		if m := c.Database(name); m != nil {
			m.Keys.Table.Warm(keys[:count])
			if err := m.follow(now, changes[:count]); err != nil {
				return err
			}
		} else if err := c.Owner.CheckShared(name); err != nil {
			return err
		}
		changes = changes[count:]
	}
	return nil
}

// follow applies a batch of changes of this database from the primary's log.
func (m *Database) follow(now int64, changes []replica.Change) (err error) {
	m.ReportFirstChange()
	for i := range changes {
		c := &changes[i]
		m.Set.ObserveStamp(&c.Element)
		// A mark changes no key. It says how much of the data the backing tier has stored.
		if !changelog.IsMark(&c.Change) {
			err = m.DB.Follow(now, &c.Change, c.Head, c.Caller)
		} else if b := m.Backing(); b != nil {
			err = b.Follow(c.Element.Value.Bytes[1:])
		}
		if err != nil {
			return err
		}
		if c.Op == cache.Put {
			m.Set.Coverage.Raise(c.Element.Stamp)
		}
	}
	return nil
}

// ReportFirstChange calls Set.BeforeFirstChange, unless that function has already returned for this
// database.
func (m *Database) ReportFirstChange() {
	if report := m.Set.BeforeFirstChange.Load(); report != m.reportedTo.Load() {
		(*report)(m.Keys.Name)
		m.reportedTo.Store(report)
	}
}

// ReadIsolated calls read, which reads the given key, or any keys if key is "". If read may have
// seen a part of a transaction, it is called a second time under the command lock. It must not be
// called from within that transaction. m may be nil.
func (m *Database) ReadIsolated(key string, read func()) {
	if m == nil {
		read()
		return
	}
	mark := m.Tx.Mark()
	read()
	if !m.Tx.TouchedAny(mark) || (key != "" && !m.Tx.Touched(mark, key)) {
		return
	}
	m.Replicator.CommandLock().RLock()
	defer m.Replicator.CommandLock().RUnlock()
	read()
}
