// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/db/replication/commands"
	"lateral/internal/engine"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulkload"
	"lateral/internal/transfer/bulkload/ingest"
)

func (m *Region) MaxBytes() int64 {
	settings, _ := m.n.local.CCF.Region(m.Name())
	return settings.MaxBytes
}

func (m *Region) OwnLimit() int64 { return m.Keys.Table.Rule().Limit }

func (m *Region) SizeOf(key string, v cache.Value, volatile, ownLife bool) (bulkload.Size, error) {
	size := bulkload.Size{Keys: 1, Bytes: int64(len(key) + v.Size()), Memory: store.EntryWeight(key, &v, ownLife)}
	if m.Keys.Table.Rule().Takes(volatile) {
		size.Evictable = size.Memory
	}
	return size, nil
}

// Pace slows an import down to the speed of the peers, the tiers and the data files.
func (m *Region) Pace(ctx context.Context) {
	if m.Cache != nil { // in a database, the commit already waits for the replicas
		m.Cache.AwaitPeers(ctx, ingest.Pace)
	}
	m.awaitQueues(ctx)
	if m.Persists() {
		m.n.persistence.store.Pace(ctx)
	}
}

// SettleImport gives the peers time to receive the imported keys. It returns the time part of a new
// stamp from this node's clock, which is later than that of every write made on this node so far.
func (m *Region) SettleImport(ctx context.Context) (version uint64, err error) {
	if m.Replicator != nil {
		return m.settleAtPrimary(ctx)
	}
	if m.Cache != nil {
		m.Cache.AwaitPeers(ctx, ingest.Settle)
	}
	return m.n.local.Clock.Next(m.n.local.Now()).Time, nil
}

// awaitQueues waits, up to ingest.Settle, while a tier has a long write queue, because a full queue
// drops writes.
func (m *Region) awaitQueues(ctx context.Context) {
	const shortQueue, pause = 256, 2 * time.Millisecond
	if !m.HasTiers() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ingest.Settle)
	defer cancel()
	if t := m.Local.Backing(); t != nil {
		t.Await(ctx, 0) // a failure can be ignored here, because it makes the next write fail
	}
	for ctx.Err() == nil {
		status := m.Status()
		disk := slices.ContainsFunc(status.Disks, func(d cache.DiskStatus) bool { return d.Works && d.Queued > shortQueue })
		remote := slices.ContainsFunc(status.Remotes, func(r cache.RemoteStatus) bool { return r.Works && r.Queued > shortQueue })
		if !disk && !remote {
			return
		}
		sleep.For(ctx, pause)
	}
}

func (n *Node) openHolds() {
	meshes := func() (all []*mesh.Mesh) {
		for _, e := range n.endpoints {
			all = append(all, e.mesh)
		}
		return all
	}
	n.questions = survey.NewExchange(survey.ExchangeConfig{Node: n.local.Clock.Node, Meshes: meshes, Answer: n.answer})
	n.holds = bulkload.NewHolds(bulkload.Config{Process: n.local.Clock.Node, IsInView: n.isInView, Ask: n.questions.Ask, Hold: n.holdRegions, Report: n.reportCapacity})
}

func (n *Node) isInView(process cache.NodeID) bool {
	o := n.Replicator()
	if o == nil || !o.HasView() {
		return false
	}
	v := o.View()
	return v.IsInSync(process) || slices.Contains(v.Lights, process)
}

// importedRegions returns those of the named regions that an import affects on this node. remote is
// set if the import runs on another node. Such an import does not affect regions with Mode=local.
func (n *Node) importedRegions(names []string, remote bool) (regions []*Region) {
	for _, name := range names {
		if !n.HasRegion(name) && !n.onDemand(name) {
			continue
		}
		r, err := n.regions.get(name)
		if err != nil {
			continue
		}
		if !remote || r.Mode() != coherence.Local {
			regions = append(regions, r)
		}
	}
	return regions
}

// holdRegions closes the named regions to clients for an import, and reopens all others.
func (n *Node) holdRegions(names []string, remote bool) {
	if o := n.Replicator(); o != nil && len(names) == 0 {
		// The import has ended, but this host may be in the middle of applying an atomic group of
		// changes that clears a region. The marker key that keeps clients out is absent at that
		// point, so wait for the end of the group.
		o.Executor.AwaitGroupBoundary()
	}
	held := n.importedRegions(names, remote)
	for _, r := range n.regions.all() {
		r.SetHeld(slices.Contains(held, r))
	}
	// A command that is forwarded or relayed to the primary gets the same time limit as one that waits here.
	if o := n.Replicator(); o != nil && len(held) > 0 {
		o.Calls.LimitWaitForImport(engine.LoadTimeout)
	} else if o != nil {
		o.Calls.LimitWaitForImport(0)
	}
}

// abandonedImport returns an explanation if a region refuses clients because an interrupted import
// has left its marker, and otherwise "". Clients that are passed through to an import's source do not
// use the region, and the switch replaces its keys.
func abandonedImport(e *Region) string {
	if e.WhyImporting() == bulkload.WhyMarked && (e.IsPassedThrough == nil || !e.IsPassedThrough()) {
		return bulkload.WhyMarked
	}
	return ""
}

// reportCapacity reports this node's memory limit and usage, so that an import can check whether
// its data will fit.
func (n *Node) reportCapacity(names []string, remote bool) bulkload.Report {
	l := &n.local.Limiter
	l.Budget.Reconcile()
	report := bulkload.Report{Name: n.local.Host + "/" + n.local.Service, Regions: map[string]bulkload.Usage{}}
	if limit := l.Limit.Load(); limit > 0 {
		report.Limit = max(n.local.Limiter.DataLimit(limit)-l.Overhead.Load(), 1)
	}
	imported := n.importedRegions(names, remote)
	report.Overhead = l.Overhead.Load()
	report.InSync = n.Replicator() != nil && n.Replicator().Reads.HasLease()
	for _, r := range n.regions.all() {
		data, tombstones := r.Memory()
		size := bulkload.Size{Memory: data + tombstones, Evictable: r.Evictable()}
		report.Used.Memory += size.Memory
		report.Used.Evictable += size.Evictable
		settings, _ := n.local.CCF.Region(r.Name())
		// List only the regions in which this node would store the imported values.
		getsNoValues := settings.Witness || (r.Replicator != nil && r.Replicator.IsLight()) || (remote && r.Mode().Invalidated())
		if slices.Contains(imported, r) && !getsNoValues {
			report.Regions[r.Name()] = ingest.UsageOf(r, size)
		}
	}
	return report
}

// Bulk returns the interface through which an import writes to this node.
func (n *Node) Bulk() bulkload.Node { return &n.importer }

// settleAtPrimary waits for the imported keys to be replicated, and returns the time part of a new
// stamp. The primary assigns all stamps of a database, so it gets the stamp by sending the primary
// an empty batch.
func (m *Region) settleAtPrimary(ctx context.Context) (version uint64, err error) {
	receipts := make(chan bulkload.Receipt, 1)
	commands.Batch{}.Start(m.Replicator, m.n.importer.WriteAsPrimary, func(r bulkload.Receipt) { receipts <- r })
	receipt := <-receipts
	if b := m.Local.Backing(); b != nil && receipt.Err == nil {
		return receipt.Time, b.AskSync(ctx)
	}
	return receipt.Time, receipt.Err
}

// prepareBatch opens a region for an import batch that has reached the primary. ok is false if this
// node cannot write to the region, and paces reports whether the import must be slowed down for the
// region's backing tier. It implements ingest.Writer.Prepare.
func (n *Node) prepareBatch(region string) (paces, ok bool) {
	m := n.orderedEndpoint().orderedRegion(region)
	ok = m != nil && m.Local.OtherMode.Load() == nil
	return ok && m.HasTiers(), ok
}
