// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/fields"
	"lateral/internal/cluster/converge"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/region"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
)

// defaultShrink is how often expired elements are removed from a region that configures no
// shrinker.
const defaultShrink = 30 * time.Second

// openMemory builds a memory engine from a region's settings. The region's endpoints determine its
// mode, and the mode determines which auxiliaries it writes to and reads from (see
// bindAuxiliaries).
func (n *Node) openMemory(c *ccf.Region) (*memoryEngine, error) {
	s := region.Settings{
		Name:          c.Name,
		MaxObjects:    c.MaxObjects,
		MaxBytes:      c.MaxBytes,
		Policy:        c.Policy,
		Attr:          c.Attr,
		UseShrinker:   c.UseShrinker,
		MaxMemoryIdle: c.MaxMemoryIdle,
		MaxPerShrink:  c.MaxSpoolPerRun,
		Join:          fields.Merge,
		Copies:        &n.dbs.Copies,
	}
	m := &memoryEngine{n: n, shrinkEvery: defaultShrink}
	m.cached = cached.Region{Owner: m, Process: &n.local, Attr: &s.Attr, UseRemote: c.UseRemote, Acks: cache.Acks(c.Acks), AckTimeout: c.AckTimeout,
		Flights: cached.Flights{Failed: n.loaderFailed}}
	if c.Acks == 0 {
		m.cached.Acks = cache.NoAcks
	}
	if c.UseShrinker && c.ShrinkerInterval > 0 {
		m.shrinkEvery = c.ShrinkerInterval
	}
	m.nextShrink.Store(n.local.Wall().Add(m.shrinkEvery).UnixMilli())

	mode := m.chooseEndpoints(c)
	if c.Mode == ccf.ModeOrdered && mode.Replicated() {
		m.replicator = m.endpoints[0].replicator
	}

	// A replicated region gets a digest for comparing replicas, and a serving flag for each
	// endpoint. In other regions, digest must stay a nil interface.
	var digest merge.Digest
	if mode.Replicated() {
		m.cached.Session = m.cached.Acks != cache.NoAcks
		m.cached.AsksAllPeers = m.cached.Session && (c.Mode != "" || n.local.CCF.Position(c.Name, "Acks") != ccf.Pos{})
		m.cached.Digest = converge.New(xxh3.HashString("lateral digest " + m.endpoints[len(m.endpoints)-1].Net.Cluster()))
		digest = m.cached.Digest
		for _, e := range m.endpoints {
			m.servingFlags = append(m.servingFlags, e.mesh.Supervisor().ServingFlag(c.Name))
		}
	}
	m.cached.AwaitsInvalidations = mode.Invalidated() && m.cached.Acks == cache.LinkedAcks
	var err error
	m.cached.Strict, err = cached.StrictOf(&n.local, c, mode, m.cached.Endpoints)
	if err != nil {
		return nil, err
	}
	m.cached.Outage = cached.OutageOf(c, mode, &s, m.cached.Endpoints, n.servers) // OutageOf also sets s.Quiet
	if m.cached.Strict != nil {
		m.cached.Outage = nil // leases already protect a strict region during an outage
	}
	s.Budget, s.Session = n.local.Limiter.Budget, m.cached.Session
	files := m.openJournal(c, mode)
	if files != nil {
		s.Journal, m.localDB.Files = files, files
	}
	s.Flushing = m.beginFlush
	m.cached.SetPeerCallbacks(&s, cache.Acks(c.Acks))
	if m.replicator != nil {
		s.Stable, s.Direct = m.orderedStable, nil
	}
	m.bindAuxiliaries(c, &s, mode)
	// Databases, and regions without any auxiliary, write through a db.DB (see database.go).
	if m.replicator != nil || len(s.Auxiliaries) == 0 {
		s.RegionAdapter, s.Admits = func(table *store.Config) { m.configureTable(c.Name, table) }, m.admitsDelta
	}
	m.localDB.RegionAdapter, m.localDB.Set, m.localDB.Replicator = m, &n.dbs, m.replicator
	m.localDB.HasDisks, m.localDB.HasRemotes = len(m.cached.Disks) > 0, len(m.cached.Tiers) > 0
	s.Pinned = m.pinnedHook()
	m.Region, err = region.New(s, &n.local.Clock, digest)
	if err != nil {
		for _, d := range m.cached.Disks {
			d.Close()
		}
		return nil, err
	}
	// The region exists, so the parts that refer to it can be connected.
	m.cached.Region, m.regionView, m.tableView, m.cacheView = m.Region, m.Region, m.Region.Table(), &m.cached
	declared := c.Where != ccf.Pos{} && c.Where != n.local.CCF.Default.Where
	m.forJava.Store(declared || !strings.HasPrefix(c.Name, ccf.DatabasePrefix))
	m.updateMergingPeer()
	if s.RegionAdapter != nil {
		m.openDatabase(files)
	}
	m.localDB.Keys, m.localDB.DB = m.Region.Dataset(), m.db
	n.tier.AttachTier(&m.localDB)
	n.applyEviction(m) // must be set before a disk tier can drop any key
	if err := m.cached.Restore(); err != nil {
		return nil, err
	}
	return m, m.cached.RunTiers()
}

// openJournal returns the journal that records the region's changes in the data files, or nil if
// the region is not persistent.
func (m *memoryEngine) openJournal(c *ccf.Region, mode coherence.Mode) *persist.Journal {
	n := m.n
	m.persists = c.Persist && !mode.Invalidated() && m.cached.Observed == "" && n.persistence.store != nil
	m.cached.FromFiles = m.persists && n.persistence.found
	switch {
	case m.persists && m.replicator != nil:
		database := n.dbs.DatabaseOf(c.Name)
		isDurable := func() bool { return n.syncPolicy.Load().IsDurable(database) }
		return n.persistence.store.OrderedJournal(n.storedName(c.Name, true), journal.ChangesContent, isDurable)
	case m.persists:
		return n.persistence.store.Journal(c.Name)
	}
	return nil
}

// chooseEndpoints records the endpoints that the region uses, and returns the mode that results
// from their settings.
func (m *memoryEngine) chooseEndpoints(c *ccf.Region) coherence.Mode {
	var gates []region.Filters
	for _, name := range c.Auxiliaries {
		e := m.n.endpoint(name)
		if e == nil {
			continue
		}
		m.endpoints = append(m.endpoints, e)
		m.cached.Endpoints = append(m.cached.Endpoints, &e.Peers)
		gates = append(gates, cached.FiltersOf(e.c, c))
		if e.c.ListenOnly {
			m.cached.Observed = e.name
		}
	}
	return region.ModeOf(&c.Attr, gates)
}

// bindAuxiliaries adds the region's auxiliaries to s, in the order of the cache.ccf. The region
// sends its writes to them, and queries them after a miss.
func (m *memoryEngine) bindAuxiliaries(c *ccf.Region, s *region.Settings, mode coherence.Mode) {
	n := m.n
	for _, name := range c.Auxiliaries {
		to := region.Binding{Name: name}
		a, _ := n.local.CCF.Auxiliary(name)
		switch e, server := n.endpoint(name), n.servers[name]; {
		case e == nil && m.isLight(): // a light host leaves the tiers to the primary
			continue
		case a.Disk != nil:
			d := m.cached.OpenDisk(&a, s, mode, !c.DiskUpdate, m.diskProtection, m.noteDiskLoss)
			m.cached.Disks = append(m.cached.Disks, d)
			to.Kind, to.Aux = cache.Disk, d
			to.Filters = region.Filters{UseDisk: c.UseDisk, DiskUpdate: c.DiskUpdate}
		case server != nil && server.Config.Backing && m.replicator != nil && m.cached.UseRemote:
			if name != n.tier.FileSetting.Auxiliary {
				m.localDB.OwnBacking = name
			}
			continue // a backing tier is attached later, by BindBacking
		case server != nil:
			t := m.cached.OpenTier(name, server, s, mode)
			m.cached.Tiers = append(m.cached.Tiers, t)
			to.Kind, to.Aux = cache.RemoteTier, t
			to.MergesMembers = true
			to.Filters = region.Filters{UseRemote: c.UseRemote}
		case e != nil:
			to.Kind, to.Aux = cache.Lateral, e.Auxiliary(m.cached.AsksAllPeers)
			to.Filters = cached.FiltersOf(e.c, c)
			// A database sends its changes through the replication log, and does not query peers
			// after a miss.
			if m.replicator != nil {
				to.Aux, to.AllowGet = orderedLog{e.Fetcher, databaseLog{m.replicator, e.mesh, m}, e.replicationLog}, false
			}
			if m.cached.AsksAllPeers && !e.c.ListenOnly {
				to.AllowGet, to.PutOnlyMode = true, false
			}
		default:
			continue // an unsupported kind of auxiliary, which lateral config check reports
		}
		s.Auxiliaries = append(s.Auxiliaries, to)
	}
}

func (n *Node) endpoint(name string) *endpoint {
	for _, e := range n.endpoints {
		if e.name == name {
			return e
		}
	}
	return nil
}
