// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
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

// orderedRegion returns a region of the log, or nil if this node gives it another mode. Any current copy may
// become the primary, so it also holds those that it does not use.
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

// CheckShared fails unless a region of the log that is not ordered here gets its keys in another way. A host
// without them must not count as a copy: as the primary it would refill the others with nothing.
func (e *endpoint) CheckShared(name string) error {
	r := e.n.regions.lookup(name)
	if r != nil && r.Mode() != coherence.Local && !r.Mode().Invalidated() {
		return nil
	}
	return fmt.Errorf("%.200s is ordered in the cluster, and not here; give it Mode=ordered", textfmt.Region(name))
}

func (m *memoryEngine) ApplyLogged(now int64, changes []replica.Change) error {
	if m.diskProtection() != disk.ProtectNone {
		m.cached.AwaitDisks(diskTimeout)
	}
	for i := range changes {
		c, e := &changes[i], &changes[i].Element
		m.n.dbs.NoteOrdered(e)
		if err := m.applyFromLog(now, c); err != nil {
			return err
		}
		if c.Op == cache.Put {
			m.n.dbs.Coverage.Raise(e.Stamp)
		}
	}
	return nil
}

// HoldsOnlyTheLog reports whether the memory of a region is a function of the log. It is not if keys move to tiers,
// or if nodes without the order write.
func (m *memoryEngine) HoldsOnlyTheLog() bool {
	otherWriters := m.endpoints[0].Java != nil || m.hasMergingPeer()
	return !m.localDB.HasTiers() && !otherWriters
}

func (m *memoryEngine) DropKeys() {
	m.endpoints[0].Repairer.WithdrawCoverage(m.Region.Name())
	m.db.Reset()
	region.RegionAdapter{Region: m.Region}.Rewind()
	m.cached.WipeDisks()
	m.diskLoss.Store(noLoss)
}

func (m *memoryEngine) IsOnlyAck() bool                 { return !m.cached.Session && !m.cached.Through() }
func (m *memoryEngine) OwnSnapshot() snapshots.Snapshot { return m.cached.NewSnapshot() }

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

// AddOrdered adds the writes of the order's log to a coverage, and reports whether this copy has them all.
func (m *memoryEngine) AddOrdered(coverage *converge.Coverage) (whole bool) {
	return m.replicator != nil && m.replicator.HasViews() && m.n.dbs.Coverage.AddTo(coverage)
}

// MayKeepFetched reports whether memory may keep what a remote tier has answered. The log does not say so, and that
// would make the copies differ in the stages in which they have to be equal.
func (m *memoryEngine) MayKeepFetched() bool {
	b := m.localDB.Backed.Load()
	return !m.isReplica() && (b == nil || b.Stage == backing.On)
}

// removalsKeptFor is how long a copy keeps tombstones that Valkey has. They answer for a queue that is often empty.
const removalsKeptFor = time.Minute

// orderedStable is region.Settings.Stable for an ordered region.
func (m *memoryEngine) orderedStable() uint64 {
	stable := m.endpoints[0].orderedStable(m.hasMergingPeer())
	if m.localDB.Backing() == nil {
		return stable
	}
	kept := cache.StampAt(removalsKeptFor.Milliseconds(), 0).Time
	return max(stable, kept) - kept
}
