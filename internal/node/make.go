// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/ccf"
	"lateral/fields"
	"lateral/internal/coherence"
	"lateral/internal/converge"
	"lateral/internal/mesh"
	"lateral/internal/mutant"
	"lateral/internal/region"
)

// defaultShrink is how often housekeeping looks at a region without a shrinker.
const defaultShrink = 30 * time.Second

// makeRegion makes a region as the ccf describes it: its endpoints decide on its mode,
// the mode on what it writes to and asks (bind).
func (n *Node) makeRegion(c ccf.Region) (*Region, error) {
	if coherence.Mode(c.Mode).Consensus() {
		return n.makeExact(&c)
	}
	s := region.Settings{Name: c.Name, MaxObjects: c.MaxObjects, MaxBytes: c.MaxBytes, Policy: c.Policy, Attr: c.Attr,
		UseShrinker: c.UseShrinker, MaxMemoryIdle: c.MaxMemoryIdle, MaxPerShrink: c.MaxSpoolPerRun, Join: fields.Merge}
	b := &Region{n: n, attr: &s.Attr, useRemote: c.UseRemote, acks: cache.Acks(c.Acks), ackTimeout: c.AckTimeout, shrink: defaultShrink, flights: flights{failed: n.loaderFailed}}
	if c.Acks == 0 {
		b.acks = cache.NoAcks
	}
	if c.UseShrinker && c.ShrinkerInterval > 0 {
		b.shrink = c.ShrinkerInterval
	}
	b.next.Store(n.wall().Add(b.shrink).UnixMilli())

	var gates []region.Gates
	for _, name := range c.Auxiliaries {
		if e := n.endpoint(name); e != nil {
			b.endpoints = append(b.endpoints, e)
			gates = append(gates, e.gates(&c))
			if e.c.ListenOnly {
				b.observed = e.name
			}
		}
	}
	mode := region.ModeOf(&s.Attr, gates)
	b.session = mode.Replicated() && b.acks != cache.NoAcks
	var digest region.Digest // stays a nil interface where there is none
	if mode.Replicated() {
		b.digest = converge.New(xxh3.HashString("lateral digest " + b.endpoints[len(b.endpoints)-1].cluster()))
		digest = b.digest
		for _, e := range b.endpoints {
			b.gates = append(b.gates, e.mesh.Gate(c.Name))
		}
	}
	var err error
	if b.strict, err = n.strictOf(&c, mode, b.endpoints); err != nil {
		return nil, err
	}
	if b.outage = outageOf(&c, mode, &s, b.endpoints, n.remotes.servers); b.strict != nil {
		b.outage = nil // leases cover it
	}
	b.askMembers(&s, cache.Acks(c.Acks))
	b.bind(&c, &s, mode)
	if b.Region, err = region.New(s, &n.clock, digest); err != nil {
		for _, d := range b.disks {
			d.Close()
		}
		return nil, err
	}
	if err := b.restore(); err != nil {
		return nil, err
	}
	return b, b.runTiers()
}

// askMembers sets the questions that a replicated region has about the other members.
// Which changes are stable is known within one endpoint only: members of two that share a
// region would have to wait for each other.
func (b *Region) askMembers(s *region.Settings, acks cache.Acks) {
	var meshes []*mesh.Mesh
	for _, e := range b.endpoints {
		meshes = append(meshes, e.mesh)
	}
	if len(meshes) == 1 {
		s.Stable = meshes[0].Stable
	}
	s.Had = func(at cache.Stamp) bool {
		return slices.ContainsFunc(meshes, func(m *mesh.Mesh) bool { return m.Had(at) })
	}
	s.Alone = func() bool { return !slices.ContainsFunc(meshes, func(m *mesh.Mesh) bool { return !m.Single() }) }
	if acks == cache.AllAcks || acks == cache.LinkedAcks {
		s.Unanswered = func(writer cache.NodeID) (d time.Duration) {
			for _, m := range meshes {
				d = max(d, m.RoundTrip(writer))
			}
			return d
		}
	}
	s.Plain = func() bool {
		return slices.ContainsFunc(meshes, (*mesh.Mesh).Plain)
	}
	s.Owns = func(writer cache.NodeID) bool {
		for _, m := range meshes {
			if !m.Owns(writer) {
				return false
			}
		}
		return true
	}
}

// bind decides what a region writes to, and asks on a miss, in the order of the ccf.
func (b *Region) bind(c *ccf.Region, s *region.Settings, mode coherence.Mode) {
	n := b.n
	for _, name := range c.Auxiliaries {
		to := region.Binding{Name: name}
		a, _ := n.ccf.Auxiliary(name)
		switch e, server := n.endpoint(name), n.remotes.servers[name]; {
		case a.Disk != nil:
			d := n.openDisk(&a, s, mode, !c.DiskUpdate)
			b.disks = append(b.disks, d)
			to.Kind, to.Aux, to.Gates = cache.Disk, d, region.Gates{UseDisk: c.UseDisk, DiskUpdate: c.DiskUpdate}
		case server != nil:
			t := b.openTier(name, server, s, mode)
			b.tiers = append(b.tiers, t)
			to.Kind, to.Aux, to.Gates = cache.RemoteTier, t, region.Gates{UseRemote: c.UseRemote}
		case e != nil:
			to.Kind, to.Aux, to.Gates = cache.Lateral, e.auxiliary(b.session), e.gates(c)
			if b.session && !e.c.ListenOnly {
				if !mutant.Off(mutant.SessionMissAsksPeers) {
					to.AllowGet, to.PutOnlyMode = true, false
				}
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
	return region.Gates{UseLateral: c.UseLateral, UseRemote: c.UseRemote, UseDisk: c.UseDisk, DiskUpdate: c.DiskUpdate,
		AllowPut: e.c.AllowPut || replicate, IssueRemoveOnPut: e.c.IssueRemoveOnPut && !replicate, AllowGet: e.c.AllowGet, PutOnlyMode: e.c.PutOnlyMode,
		Receive: e.c.Receive, FilterRemoveByHashCode: e.c.FilterRemoveByHashCode}
}

func (n *Node) endpoint(name string) *endpoint {
	for _, e := range n.endpoints {
		if e.name == name {
			return e
		}
	}
	return nil
}

func (n *Node) openRegions() error {
	for _, r := range n.ccf.Regions {
		if _, err := n.regions.get(r.Name); err != nil {
			return fmt.Errorf("%s: %w", r.Where, err)
		}
	}
	return nil
}
