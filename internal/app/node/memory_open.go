// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/ccf"
	"lateral/fields"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/region"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
)

// defaultShrink is how often housekeeping looks at a region without a shrinker.
const defaultShrink = 30 * time.Second

// openMemory makes an engine as the ccf describes it. Its endpoints decide on its mode, and the
// mode decides what it writes to and asks (bind).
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
		Copies:        &n.copies,
	}
	m := &memoryEngine{
		n:           n,
		attr:        &s.Attr,
		useRemote:   c.UseRemote,
		acks:        cache.Acks(c.Acks),
		ackTimeout:  c.AckTimeout,
		shrinkEvery: defaultShrink,
		flights:     flights{failed: n.loaderFailed},
	}
	if c.Acks == 0 {
		m.acks = cache.NoAcks
	}
	if c.UseShrinker && c.ShrinkerInterval > 0 {
		m.shrinkEvery = c.ShrinkerInterval
	}
	m.nextShrink.Store(n.wall().Add(m.shrinkEvery).UnixMilli())

	mode := m.chooseEndpoints(c)
	if c.Mode == ccf.ModeOrdered && mode.Replicated() {
		m.order = m.endpoints[0].order
	}

	var digest merge.Digest // stays a nil interface where there is none
	if mode.Replicated() {
		m.session = m.acks != cache.NoAcks
		m.digest = converge.New(xxh3.HashString("lateral digest " + m.endpoints[len(m.endpoints)-1].cluster()))
		digest = m.digest
		for _, e := range m.endpoints {
			m.gates = append(m.gates, e.mesh.Supervisor().Gate(c.Name))
		}
	}
	var err error
	m.strict, err = n.strictOf(c, mode, m.endpoints)
	if err != nil {
		return nil, err
	}
	m.outage = outageOf(c, mode, &s, m.endpoints, n.remotes.servers) // it also sets s.Quiet
	if m.strict != nil {
		m.outage = nil // leases cover it
	}
	s.Budget, s.Session = n.limiter.budget, m.session
	m.persists = c.Persist && !mode.Invalidated() && m.observed == "" && n.persistence.store != nil
	var files *persist.Journal
	switch {
	case m.persists && m.order != nil:
		files = n.persistence.store.OrderedJournal(n.storedName(c.Name, true), journal.ChangesContent)
	case m.persists:
		files = n.persistence.store.Journal(c.Name)
	}
	if files != nil {
		s.Journal, m.files = files, files
	}
	s.Flushing = m.beginFlush
	m.askMembers(&s, cache.Acks(c.Acks))
	m.bind(c, &s, mode)
	if m.order != nil || len(s.Auxiliaries) == 0 {
		s.Mirror, s.Admits = func(table *store.Config) { m.completeTable(c.Name, table) }, m.admitsDelta
	}
	s.Pinned = m.pinnedHook()
	m.Region, err = region.New(s, &n.clock, digest)
	if err != nil {
		for _, d := range m.disks {
			d.Close()
		}
		return nil, err
	}
	m.tableView = m.Table()
	declared := c.Where != ccf.Pos{} && c.Where != n.ccf.Default.Where
	m.forJava.Store(declared || !strings.HasPrefix(c.Name, ccf.DatabasePrefix))
	m.chooseEngine()
	if s.Mirror != nil {
		m.openDatabase(files)
	}
	m.followTier(n.tier.state.Load())
	n.applyEviction(m) // before a disk drops anything
	if err := m.restore(); err != nil {
		return nil, err
	}
	return m, m.runTiers()
}

// chooseEndpoints notes the region's lateral auxiliaries, and returns the mode that they give it.
func (m *memoryEngine) chooseEndpoints(c *ccf.Region) coherence.Mode {
	var gates []region.Gates
	for _, name := range c.Auxiliaries {
		e := m.n.endpoint(name)
		if e == nil {
			continue
		}
		m.endpoints = append(m.endpoints, e)
		gates = append(gates, e.gates(c))
		if e.c.ListenOnly {
			m.observed = e.name
		}
	}
	return region.ModeOf(&c.Attr, gates)
}

// askMembers sets the questions that a replicated region has about the other members.
// Which changes are stable is known within one endpoint only: members of two that share a
// region would have to wait for each other.
func (m *memoryEngine) askMembers(s *region.Settings, acks cache.Acks) {
	var meshes []*mesh.Mesh
	for _, e := range m.endpoints {
		meshes = append(meshes, e.mesh)
	}
	if len(meshes) == 1 {
		s.Stable, s.Direct = meshes[0].Stable, meshes[0].Direct
	}
	if m.order != nil {
		s.Stable, s.Direct = m.orderedStable, nil
	}
	s.Had = func(at cache.Stamp) bool {
		return slices.ContainsFunc(meshes, func(peers *mesh.Mesh) bool { return peers.Had(at) })
	}
	s.Alone = func() bool {
		return !slices.ContainsFunc(meshes, func(peers *mesh.Mesh) bool { return !peers.Single() })
	}
	if acks == cache.AllAcks || acks == cache.LinkedAcks {
		s.Unanswered = func(writer cache.NodeID) (d time.Duration) {
			for _, peers := range meshes {
				d = max(d, peers.Roster().RoundTrip(writer))
			}
			return d
		}
	}
	s.Plain = func() bool {
		return slices.ContainsFunc(meshes, (*mesh.Mesh).Plain)
	}
	s.TakesNotices = func() bool {
		return !slices.ContainsFunc(meshes, func(peers *mesh.Mesh) bool { return !peers.Supervisor().TakesNotices() })
	}
	s.MaxAbsence, s.Renews = mesh.MaxAbsence, m.renews
}

// bind decides what a region writes to, and asks on a miss, in the order of the ccf.
func (m *memoryEngine) bind(c *ccf.Region, s *region.Settings, mode coherence.Mode) {
	n := m.n
	for _, name := range c.Auxiliaries {
		to := region.Binding{Name: name}
		a, _ := n.ccf.Auxiliary(name)
		switch e, server := n.endpoint(name), n.remotes.servers[name]; {
		case e == nil && m.isLight(): // the tiers are the primary's
			continue
		case a.Disk != nil:
			d := m.openDisk(&a, s, mode, !c.DiskUpdate)
			m.disks = append(m.disks, d)
			to.Kind, to.Aux = cache.Disk, d
			to.Gates = region.Gates{UseDisk: c.UseDisk, DiskUpdate: c.DiskUpdate}
		case server != nil && server.c.Backing && m.order != nil && m.useRemote:
			if name != n.tier.ofFile.Auxiliary {
				m.ownBacking = name
			}
			continue // see followTier
		case server != nil:
			t := m.openTier(name, server, s, mode)
			m.tiers = append(m.tiers, t)
			to.Kind, to.Aux = cache.RemoteTier, t
			to.MergesMembers = true
			to.Gates = region.Gates{UseRemote: c.UseRemote}
		case e != nil:
			to.Kind, to.Aux = cache.Lateral, e.auxiliary(m.session)
			to.Gates = e.gates(c)
			if m.order != nil {
				to.Aux, to.AllowGet = orderedLog{e.peers(), databaseLog{m.order, e.mesh, m}, e.orderLog}, false
			}
			if m.session && !e.c.ListenOnly {
				to.AllowGet, to.PutOnlyMode = true, false
			}
		default:
			continue // a kind that is not offered; config check says so
		}
		s.Auxiliaries = append(s.Auxiliaries, to)
	}
}

// gates are the settings of a region and an endpoint that decide what passes between them.
func (e *endpoint) gates(c *ccf.Region) region.Gates {
	replicate := coherence.Mode(c.Mode).Replicated()
	return region.Gates{
		UseLateral:             c.UseLateral,
		UseRemote:              c.UseRemote,
		UseDisk:                c.UseDisk,
		DiskUpdate:             c.DiskUpdate,
		AllowPut:               e.c.AllowPut || replicate,
		IssueRemoveOnPut:       e.c.IssueRemoveOnPut && !replicate,
		AllowGet:               e.c.AllowGet,
		PutOnlyMode:            e.c.PutOnlyMode,
		Receive:                e.c.Receive,
		FilterRemoveByHashCode: e.c.FilterRemoveByHashCode,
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
