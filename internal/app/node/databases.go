// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
	"lateral/internal/engine/tieradmin"
	"lateral/internal/regions/merge"
)

// This file finds and creates the node's databases, for the replicator and for other hosts.

// Replicator returns the replicator of the node's databases, or nil if the configuration allows no
// databases.
func (n *Node) Replicator() *replication.Replicator {
	if e := n.orderedEndpoint(); e != nil {
		return e.replicator
	}
	return nil
}

// orderedEndpoint returns the endpoint that replicates the databases, or nil.
func (n *Node) orderedEndpoint() *endpoint {
	i := slices.IndexFunc(n.endpoints, func(e *endpoint) bool { return e.replicator != nil })
	if i < 0 {
		return nil
	}
	return n.endpoints[i]
}

// isOrdered reports whether the endpoint has a database or may create one.
func (e *endpoint) isOrdered() bool {
	return e.hasOrderedConfig(func(*ccf.Region) bool { return true })
}

// Tier returns the backing tier of the cluster.
func (n *Node) Tier() *tieradmin.Cluster { return &n.tier }

// orderedRegion returns a database that the replication log refers to, or nil if this
// node has the region in another mode. It creates the database even if this host does not use it,
// because any in-sync replica may become the primary.
func (e *endpoint) orderedRegion(name string) *Region {
	r := e.n.regions.lookup(name)
	if r == nil {
		r, _ = e.n.regions.getWith(name, e.orderedSettings(name))
	}
	if r == nil || r.Replicator == nil || !slices.Contains(r.endpoints, e) {
		return nil
	}
	return r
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

// CreateOrdered creates a database that another host has, unless this node already has the region.
func (n *Node) CreateOrdered(name string) { n.orderedEndpoint().orderedRegion(name) }

// The following methods implement localdb.Owner.

func (e *endpoint) CreateDatabase(name string) *localdb.Database {
	if m := e.orderedRegion(name); m != nil {
		return m.Local
	}
	return nil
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

func (e *endpoint) Redact(key string) string { return merge.Redacted(key) }

func (e *endpoint) Clearing(name string) {
	e.Repairer.WithdrawCoverage(name)
	if m := e.n.regions.lookup(name); m != nil {
		m.Replica.EndLoan()
	}
}

func (e *endpoint) Cleared() { e.n.rewind() }

func (e *endpoint) FullSyncDone() {
	if e.n.anyOtherMode() {
		e.Repairer.Compare()
	}
}

// serveRequests registers the handlers for the requests that other hosts forward to this node while
// it is the primary: commands, import batches, tier administration and settings.
func (e *endpoint) serveRequests() {
	e.replicator.Executor.Handle(replication.Commands, e.n.dbs.ServeCommand)
	e.replicator.Executor.Handle(replication.Batches, func(r *replication.Request) { commands.ServeBatch(r, e.n.importer.WriteAsPrimary) })
	e.replicator.Executor.Handle(replication.Tiers, e.n.tier.Serve)
	e.replicator.Executor.Handle(replication.Settings, func(r *replication.Request) { r.Answer(e.n.shared.Serve(r.Payload)) })
}
