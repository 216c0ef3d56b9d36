// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/fields"
	"lateral/internal/cluster/converge"
	"lateral/internal/db"
	"lateral/internal/db/localdb"
	"lateral/internal/engine"
	"lateral/internal/redis/setting"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/region"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// A Region is one region of the node: an engine.Region, which runs its commands, and the state that the
// node's background work keeps for it.
type Region struct {
	engine.Region
	n         *Node
	endpoints []*endpoint // not empty unless the region is local

	shrinkEvery time.Duration
	nextShrink  atomic.Int64               // when expired elements are next removed, in ms of Node.Now
	lastFlush   atomic.Pointer[flushEvent] // the latest flush, until it has been logged
	// sweepPending is set from the request for an expiry pass until sweepExpired has finished it.
	sweepPending atomic.Bool
	// expiryDue is set after a database was restored from disk, until the keys that expired during
	// the downtime can be removed. After the restore, only housekeeping uses it.
	expiryDue  bool
	loggedFull bool // the first eviction has been logged; only housekeeping uses it
	// savedAtExit is set once the data files have been closed with all of the region's keys.
	savedAtExit atomic.Bool
	// usedByJavaAt is when a Java node last tried to use this database, in ms of Node.Now, or 0.
	usedByJavaAt atomic.Int64
}

// defaultShrink is how often expired elements are removed from a region that configures no
// shrinker.
const defaultShrink = 30 * time.Second

// openRegion builds a region from its settings. The region's endpoints determine its mode. An ordered
// region is a database, and so is a local region without tiers. All others are cache regions.
func (n *Node) openRegion(c *ccf.Region) (*Region, error) {
	if err := region.CheckName(c.Name); err != nil {
		return nil, err
	}
	m := &Region{n: n, shrinkEvery: defaultShrink}
	m.Process, m.Settings, m.Hosts = &n.local, c, n.Hosts()
	m.Gate.Process, m.Gate.WhyPartitioned = &n.local, n.whyPartitioned
	if c.UseShrinker && c.ShrinkerInterval > 0 {
		m.shrinkEvery = c.ShrinkerInterval
	}
	m.nextShrink.Store(n.local.Wall().Add(m.shrinkEvery).UnixMilli())

	mode := m.chooseEndpoints()
	if c.Mode == ccf.ModeOrdered && mode.Replicated() {
		m.Replicator, m.Exact = m.endpoints[0].replicator, c.Exact
	}
	files := m.openJournal(mode)
	if m.Replicator != nil || !slices.ContainsFunc(c.Auxiliaries, n.isSupportedAuxiliary) {
		m.openDatabase(files)
		return m, nil
	}
	return m, m.openCache(mode, files)
}

func (n *Node) isSupportedAuxiliary(name string) bool {
	a, _ := n.local.CCF.Auxiliary(name)
	return n.endpoint(name) != nil || a.Disk != nil || n.servers[name] != nil
}

// openDatabase opens the region as a database. files is nil unless the region is persistent.
func (m *Region) openDatabase(files db.Files) {
	n, c := m.n, m.Settings
	m.Local = &localdb.Database{Set: &n.dbs, Replicator: m.Replicator, Flights: loads.Flights{Failed: n.loaderFailed}}
	policy := store.PolicyOf(store.PolicyName(c.Policy, m.Replicator != nil, c.MaxObjects, c.MaxBytes))
	config := db.Config{Name: c.Name, Fenced: m.Exact, Files: files, Flushing: m.beginFlush, Replaced: m.keepReplaced,
		Table: store.Config{Policy: policy, MaxObjects: c.MaxObjects, MaxBytes: c.MaxBytes, Attr: c.Attr}}
	if m.Replicator != nil {
		e := m.endpoints[0]
		m.Local.Net, m.Local.OwnBacking = &e.Net, m.ownBacking()
		config.Table.Hooks.Touched = func(key string, at int64) { e.Fetcher.Touch(c.Name, key, at) }
	}
	m.Local.Open(config)
	m.IsPassedThrough = func() bool { return m.Replicator != nil && m.n.importer.Refuses(m.Name()) }
	m.Replica.Loan.Borrow = func() *cached.Region { return m.borrowTable(files) }
	m.Connect()
	n.tier.AttachTier(m.Local)
	n.applyEviction(m)
}

// ownBacking returns the name of a backing tier that only this host's cache.ccf gives the database, or "".
func (m *Region) ownBacking() string {
	if m.endpoints[0].c.Light || !m.Settings.UseRemote { // a light host leaves the tier to the primary
		return ""
	}
	for _, name := range m.Settings.Auxiliaries {
		if server := m.n.servers[name]; server != nil && server.Config.Backing && name != m.n.tier.FileSetting.Auxiliary {
			return name
		}
	}
	return ""
}

// borrowTable creates a cache region on the table of a database. It implements engine.Loan.Borrow. No
// client writes to that region, so it only receives changes.
func (m *Region) borrowTable(files journal.Sink) *cached.Region {
	c, s := m.newCache(files)
	s.Borrowed = m.Keys.Table
	var digest merge.Digest
	if m.Replicator != nil {
		c.Digest = m.newDigest()
		digest, s.Direct = c.Digest, nil
		e := m.endpoints[0]
		s.Auxiliaries = []region.Binding{{Name: e.name, Kind: cache.Lateral, Aux: e.Auxiliary(false), Filters: region.Filters{UseLateral: true, AllowPut: true}}}
	}
	c.Region, _ = region.New(s, &m.n.local.Clock, digest) // cannot fail, because the database has a valid name
	return c
}

// newCache returns a cache region without a memory, and the settings of that memory apart from its
// auxiliaries.
func (m *Region) newCache(files journal.Sink) (*cached.Region, region.Settings) {
	n, c := m.n, m.Settings
	cacheRegion := &cached.Region{Owner: &m.Replica, Process: &n.local, Endpoints: m.Gate.Endpoints, Attr: &c.Attr, UseRemote: c.UseRemote,
		Acks: cmp.Or(cache.Acks(c.Acks), cache.NoAcks), AckTimeout: c.AckTimeout, Observed: m.observedEndpoint(),
		FromFiles: m.Persists() && n.persistence.found, Flights: loads.Flights{Failed: n.loaderFailed}}
	s := region.Settings{
		Name: c.Name, MaxObjects: c.MaxObjects, MaxBytes: c.MaxBytes, Policy: c.Policy, Attr: c.Attr,
		UseShrinker: c.UseShrinker, MaxMemoryIdle: c.MaxMemoryIdle, MaxPerShrink: c.MaxSpoolPerRun,
		Join: fields.Merge, Copies: &n.dbs.Copies, Budget: n.local.Limiter.Budget, Journal: files, Flushing: m.beginFlush,
	}
	cacheRegion.SetPeerCallbacks(&s, cache.Acks(c.Acks))
	return cacheRegion, s
}

func (m *Region) newDigest() *converge.Digest {
	return converge.New(xxh3.HashString("lateral digest " + m.endpoints[len(m.endpoints)-1].Net.Cluster()))
}

// openCache opens the region as a cache region. The mode determines which auxiliaries it writes to and
// reads from (see bindAuxiliaries). files is nil unless the region is persistent.
func (m *Region) openCache(mode coherence.Mode, files journal.Sink) (err error) {
	n, c := m.n, m.Settings
	var s region.Settings
	m.Cache, s = m.newCache(files)
	// A replicated region gets a digest for comparing replicas. In other regions, digest must stay a
	// nil interface.
	var digest merge.Digest
	if mode.Replicated() {
		m.Cache.Session = m.Cache.Acks != cache.NoAcks
		m.Cache.AsksAllPeers = m.Cache.Session && (c.Mode != "" || n.local.CCF.Position(c.Name, "Acks") != ccf.Pos{})
		m.Cache.Digest = m.newDigest()
		digest = m.Cache.Digest
	}
	s.Session = m.Cache.Session
	m.Cache.AwaitsInvalidations = mode.Invalidated() && m.Cache.Acks == cache.LinkedAcks
	m.Cache.Strict, err = cached.StrictOf(&n.local, c, mode, m.Cache.Endpoints)
	if err != nil {
		return err
	}
	m.Cache.Outage = cached.OutageOf(c, mode, &s, m.Cache.Endpoints, n.servers) // OutageOf also sets s.Quiet
	if m.Cache.Strict != nil {
		m.Cache.Outage = nil // leases already protect a strict region during an outage
	}
	m.bindAuxiliaries(c, &s, mode)
	m.Cache.Region, err = region.New(s, &n.local.Clock, digest)
	if err != nil {
		for _, d := range m.Cache.Disks {
			d.Close()
		}
		return err
	}
	m.Connect()
	n.applyEviction(m) // must be set before a disk tier can drop any key
	if err := m.Cache.Restore(); err != nil {
		return err
	}
	return m.Cache.RunTiers()
}

// openJournal returns the journal that records the region's changes in the data files, or nil if
// the region is not persistent.
func (m *Region) openJournal(mode coherence.Mode) db.Files {
	n, c := m.n, m.Settings
	if c.Persist && !mode.Invalidated() && m.observedEndpoint() == "" {
		m.Files, m.Replica.OnOutdatedFiles = n.persistence.store, n.supersedeFiles
	}
	switch {
	case m.Persists() && m.Replicator != nil:
		isDurable := setting.DurabilityOf(&n.syncPolicy, n.dbs.DatabaseOf(c.Name), m.Exact)
		return n.persistence.store.OrderedJournal(n.storedName(c.Name, true), journal.ChangesContent, isDurable)
	case m.Persists():
		return n.persistence.store.Journal(c.Name)
	}
	return nil
}

// chooseEndpoints records the endpoints that the region uses, and returns the mode that results
// from their settings.
func (m *Region) chooseEndpoints() coherence.Mode {
	c := m.Settings
	var gates []region.Filters
	for _, name := range c.Auxiliaries {
		e := m.n.endpoint(name)
		if e == nil {
			continue
		}
		m.endpoints = append(m.endpoints, e)
		m.Gate.Endpoints = append(m.Gate.Endpoints, &e.Peers)
		gates = append(gates, cached.FiltersOf(e.c, c))
	}
	return region.ModeOf(&c.Attr, gates)
}

// observedEndpoint returns the name of the endpoint through which the region only listens to a cluster
// (ListenOnly), or "".
func (m *Region) observedEndpoint() (name string) {
	for _, e := range m.endpoints {
		if e.c.ListenOnly {
			name = e.name
		}
	}
	return name
}

// bindAuxiliaries adds the region's auxiliaries to s, in the order of the cache.ccf. The region
// sends its writes to them, and queries them after a miss.
func (m *Region) bindAuxiliaries(c *ccf.Region, s *region.Settings, mode coherence.Mode) {
	n := m.n
	for _, name := range c.Auxiliaries {
		to := region.Binding{Name: name}
		a, _ := n.local.CCF.Auxiliary(name)
		switch e, server := n.endpoint(name), n.servers[name]; {
		case a.Disk != nil:
			d := m.Cache.OpenDisk(&a, s, mode, !c.DiskUpdate)
			m.Cache.Disks = append(m.Cache.Disks, d)
			to.Kind, to.Aux = cache.Disk, d
			to.Filters = region.Filters{UseDisk: c.UseDisk, DiskUpdate: c.DiskUpdate}
		case server != nil:
			t := m.Cache.OpenTier(name, server, s, mode)
			m.Cache.Tiers = append(m.Cache.Tiers, t)
			to.Kind, to.Aux = cache.RemoteTier, t
			to.MergesMembers = true
			to.Filters = region.Filters{UseRemote: c.UseRemote}
		case e != nil:
			to.Kind, to.Aux = cache.Lateral, e.Auxiliary(m.Cache.AsksAllPeers)
			to.Filters = cached.FiltersOf(e.c, c)
			if m.Cache.AsksAllPeers && !e.c.ListenOnly {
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
