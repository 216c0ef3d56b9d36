// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/converge"
	"lateral/internal/db/backing"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication/replica"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/region"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/snapshots"
)

func (e *endpoint) orderedRegions() []*memoryEngine {
	return slices.DeleteFunc(slices.Clone(e.n.regions.memoryEngines()), func(m *memoryEngine) bool { return m.replicator == nil })
}

// orderedRegion returns the engine of a database that the replication log refers to, or nil if this
// node has the region in another mode. It creates the database even if this host does not use it,
// because any in-sync replica may become the primary.
func (e *endpoint) orderedRegion(name string) *memoryEngine {
	r := e.n.regions.lookup(name)
	if r == nil {
		r, _ = e.n.regions.getWith(name, e.orderedSettings(name))
	}
	if r == nil || r.Mode() != coherence.Ordered {
		return nil
	}
	return r.replica(e)
}

// orderedSettings returns the settings for a database that is created because another host uses it.
func (e *endpoint) orderedSettings(name string) ccf.Region {
	settings, declared := e.n.local.CCF.Region(name)
	if declared || (settings.Mode == ccf.ModeOrdered && !strings.HasPrefix(name, ccf.DatabasePrefix)) {
		return settings
	}
	settings = (&ccf.Config{}).DatabaseRegion()
	settings.Name, settings.Mode, settings.Auxiliaries = name, ccf.ModeOrdered, []string{e.name}
	settings.Persist = e.orderedFiles() != nil
	return settings
}

// CheckShared is called for a region that is a database in the cluster, but not on this host. It
// returns an error unless this host receives the region's keys in another way. A host without the
// keys must not count as a replica: if it became the primary, its full sync would empty the other
// hosts.
func (e *endpoint) CheckShared(name string) error {
	r := e.n.regions.lookup(name)
	if r != nil && r.Mode() != coherence.Local && !r.Mode().Invalidated() {
		return nil
	}
	return fmt.Errorf("%.200s is ordered in the cluster, but not on this host; give it Mode=ordered", textfmt.Region(name))
}

// ApplyLogged applies a batch of changes from the primary's log.
func (m *memoryEngine) ApplyLogged(now int64, changes []replica.Change) error {
	m.reportFirstChange()
	if m.diskProtection() != disk.ProtectNone {
		m.cached.AwaitDisks(diskTimeout)
	}
	for i := range changes {
		c, e := &changes[i], &changes[i].Element
		m.n.dbs.ObserveStamp(e)
		if err := m.applyFromLog(now, c); err != nil {
			return err
		}
		if c.Op == cache.Put {
			m.n.dbs.Coverage.Raise(e.Stamp)
		}
	}
	return nil
}

// HoldsOnlyTheLog reports whether the region's memory is determined entirely by the replication
// log. That is not so if keys move to tiers, or if Java nodes or other peers may write outside the
// log.
func (m *memoryEngine) HoldsOnlyTheLog() bool {
	otherWriters := m.endpoints[0].Java != nil || m.hasMergingPeer()
	return !m.localDB.HasTiers() && !otherWriters
}

// DropKeys empties the database and its disk tiers, and forgets its tombstones.
func (m *memoryEngine) DropKeys() {
	m.endpoints[0].Repairer.WithdrawCoverage(m.Region.Name())
	m.db.Reset()
	region.RegionAdapter{Region: m.Region}.Rewind()
	m.cached.WipeDisks()
	m.diskLoss.Store(noLoss)
}

func (m *memoryEngine) IsOnlyAck() bool                 { return !m.cached.Session && !m.cached.HasWriteThrough() }
func (m *memoryEngine) OwnSnapshot() snapshots.Snapshot { return m.cached.NewSnapshot("") }

func (m *memoryEngine) BindBacking(name string, tier *backing.Database, evicts bool) {
	var bound region.Backing // stays a nil interface without a tier
	if tier != nil {
		bound = tier
	}
	m.Region.SetBacking(m.n.local.Now(), name, bound, evicts)
}

func (e *endpoint) Databases() (list []*localdb.Database) {
	for _, m := range e.orderedRegions() {
		list = append(list, &m.localDB)
	}
	return list
}

func (e *endpoint) Existing(name string) *localdb.Database { return databaseIn(e.n.memoryNamed(name)) }
func (e *endpoint) Database(name string) *localdb.Database { return databaseIn(e.orderedRegion(name)) }
func (e *endpoint) Redact(key string) string               { return merge.Redacted(key) }
func (e *endpoint) Cleared()                               { e.n.rewind() }

func databaseIn(m *memoryEngine) *localdb.Database {
	if m == nil || m.replicator == nil {
		return nil
	}
	return &m.localDB
}

func (e *endpoint) FullSyncDone() {
	if e.n.anyMergingPeer() {
		e.Repairer.Compare()
	}
}

// AddOrdered adds the writes of the replication log to the given version vector, and reports
// whether this host has all of those writes.
func (m *memoryEngine) AddOrdered(coverage *converge.Coverage) (whole bool) {
	return m.replicator != nil && m.replicator.HasView() && m.n.dbs.Coverage.AddTo(coverage)
}

// MayKeepFetched reports whether a value fetched from a remote tier may be stored in memory. The
// replication log does not record fetches, so other hosts would not have the value. Storing it is
// therefore not allowed on a replica, nor while a backing tier is being switched on or off.
func (m *memoryEngine) MayKeepFetched() bool {
	b := m.localDB.Backed.Load()
	return !m.isReplica() && (b == nil || b.Stage == backing.On)
}

// removalsKeptFor is how much longer a database with a backing tier keeps its tombstones. While a
// tombstone exists, a read of the removed key, such as a queue that is often empty, does not have
// to go to the tier.
const removalsKeptFor = time.Minute

// orderedStable returns the stamp time up to which the database's tombstones may be purged. It
// implements region.Settings.Stable.
func (m *memoryEngine) orderedStable() uint64 {
	stable := m.endpoints[0].orderedStable(m.hasMergingPeer())
	if m.localDB.Backing() == nil {
		return stable
	}
	kept := cache.StampAt(removalsKeptFor.Milliseconds(), 0).Time
	return max(stable, kept) - kept
}
