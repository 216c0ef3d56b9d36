// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/db/order/commands"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
)

func (m *memoryEngine) setHeld(held bool) { m.held.Store(held) }

func (m *memoryEngine) whyImporting() string {
	switch {
	case m.held.Load():
		return bulk.WhyHeld
	case m.Region.Table().Marked():
		return bulk.WhyMarked
	}
	return ""
}

func (m *memoryEngine) maxBytes() int64 {
	settings, _ := m.n.local.ccf.Region(m.Region.Name())
	return settings.MaxBytes
}

func (m *memoryEngine) ownLimit() int64 { return m.Region.Table().Rule().Limit }

func (m *memoryEngine) sizeOf(key string, v cache.Value, volatile, ownLife bool) (bulk.Size, error) {
	size := bulk.Size{Keys: 1, Bytes: int64(len(key) + v.Size()), Memory: store.EntryWeight(key, &v, ownLife)}
	if m.Region.Table().Rule().Takes(volatile) {
		size.Evictable = size.Memory
	}
	return size, nil
}

func (m *memoryEngine) pace(ctx context.Context) {
	if m.order == nil { // else the commit waits for them
		m.cached.awaitPeers(ctx, importPace)
	}
	m.awaitQueues(ctx)
	if m.persists {
		m.n.persistence.store.Pace(ctx)
	}
}

func (m *memoryEngine) settleImport(ctx context.Context) (version uint64, err error) {
	m.cached.awaitPeers(ctx, importSettle)
	return m.n.local.clock.Next(m.n.local.now()).Time, nil
}

// awaitQueues waits while the queue of a tier is long, since it drops what it cannot hold.
func (m *memoryEngine) awaitQueues(ctx context.Context) {
	const shortQueue, pause = 256, 2 * time.Millisecond
	if !m.hosted.hasTiers() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, importSettle)
	defer cancel()
	if t := m.hosted.Backing(); t != nil {
		t.Await(ctx, 0) // after a failure the next write is refused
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

// importQuestion begins the questions of package bulk.
const importQuestion = "import "

func (n *Node) openHolds() {
	ask := func(ctx context.Context, question string) ([]string, int) {
		return n.channels.askAll(ctx, importQuestion+question)
	}
	n.holds = bulk.NewHolds(bulk.Config{Ask: ask, Hold: n.holdRegions, Report: n.reportRoom})
}

// importedRegions returns those of some regions that an import changes here.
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

func (n *Node) holdRegions(names []string, remote bool) {
	if o := n.Order(); o != nil && len(names) == 0 {
		o.Executor.AwaitWhole() // a region lacks its marker while it is being cleared
	}
	held := n.importedRegions(names, remote)
	for _, r := range n.regions.all() {
		r.setHeld(slices.Contains(held, r))
	}
}

// abandonedImport says why a region refuses its clients although no import is running, or returns "".
func abandonedImport(e engine) string {
	if e.whyImporting() == bulk.WhyMarked {
		return bulk.WhyMarked
	}
	return ""
}

// loadedFor is LoadedNow for a caller that may be the import itself.
func loadedFor(ctx context.Context, e engine) bool {
	if e.LoadedNow() {
		return true
	}
	return bulk.IsExempt(ctx) && e.whyImporting() != "" && e.whyLoading() == ""
}

func (n *Node) reportRoom(names []string, remote bool) bulk.Report {
	l := &n.local.limiter
	l.budget.Review()
	report := bulk.Report{Name: n.local.host + "/" + n.local.service, Regions: map[string]bulk.Usage{}}
	if limit := l.limit.Load(); limit > 0 {
		report.Limit = max(n.local.limiter.dataLimit(limit)-l.overhead.Load(), 1)
	}
	imported := n.importedRegions(names, remote)
	report.Overhead = l.overhead.Load()
	for _, r := range n.regions.all() {
		data, tombstones := r.Memory()
		size := bulk.Size{Memory: data + tombstones, Evictable: r.Evictable()}
		report.Used.Memory += size.Memory
		report.Used.Evictable += size.Evictable
		settings, _ := n.local.ccf.Region(r.Name())
		getsNoValues := settings.Witness || (r.ordering() != nil && r.ordering().IsLight()) || (remote && r.Mode().Invalidated())
		if slices.Contains(imported, r) && !getsNoValues {
			report.Regions[r.Name()] = usageOf(r, size)
		}
	}
	return report
}

// Bulk returns the node for an import.
func (n *Node) Bulk() bulk.Node { return &n.importer }

// settleImport asks the primary, whose clock gives the versions.
func (x orderedEngine) settleImport(ctx context.Context) (version uint64, err error) {
	x.cached.awaitPeers(ctx, importSettle) // those that only replicate the region
	receipts := make(chan commands.Receipt, 1)
	commands.Batch{}.Start(x.order, x.n.importer.writeAsPrimary, func(r commands.Receipt) { receipts <- r })
	receipt := <-receipts
	if b := x.hosted.Backing(); b != nil && receipt.Err == nil {
		return receipt.Time, b.AskSync(ctx)
	}
	return receipt.Time, receipt.Err
}

func (n *Node) prepareBatch(region string) (paces, ok bool) {
	m := n.orderedEndpoint().copyForRequest(region)
	return m != nil && (m.order == nil || m.Region.Asks()), m != nil
}
