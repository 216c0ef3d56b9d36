// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/db/backing"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
)

// What every node does for an import, wherever that runs: it holds its clients, and reports its room.

// importQuestion begins the questions of package bulk.
const importQuestion = "import "

const (
	whyHeld   = "an import is loading it"
	whyMarked = "an import was cut off and has left a part of its keys; bring its host back, or repeat it with --flush or --merge"
)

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
	if e.whyImporting() == whyMarked {
		return whyMarked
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
	l := &n.limiter
	l.budget.Review()
	report := bulk.Report{Name: n.host + "/" + n.service, Regions: map[string]bulk.Usage{}}
	if limit := l.limit.Load(); limit > 0 {
		report.Limit = max(n.dataLimit(limit)-l.overhead.Load(), 1)
	}
	imported := n.importedRegions(names, remote)
	report.Overhead = l.overhead.Load()
	for _, r := range n.regions.all() {
		data, tombstones := r.Memory()
		size := bulk.Size{Memory: data + tombstones, Evictable: r.Evictable()}
		report.Used.Memory += size.Memory
		report.Used.Evictable += size.Evictable
		settings, _ := n.ccf.Region(r.Name())
		getsNoValues := settings.Witness || (r.ordering() != nil && r.ordering().IsLight()) || (remote && r.Mode().Invalidated())
		if slices.Contains(imported, r) && !getsNoValues {
			report.Regions[r.Name()] = usageOf(r, size)
		}
	}
	return report
}

func usageOf(r *Region, memory bulk.Size) bulk.Usage {
	status := r.Status()
	u := bulk.Usage{Size: memory, MaxKeys: int64(status.MaxObjects), MaxBytes: r.maxBytes()}
	u.Keys, u.Bytes = int64(status.Elements), status.Bytes
	u.Limit, u.KeyOverhead = r.ownLimit(), store.KeyOverhead
	u.Marked = r.Marked()
	if u.Marked {
		u.Keys--
		u.Bytes -= int64(len(store.ImportMarker))
	}
	u.Remote = slices.ContainsFunc(status.Remotes, func(t cache.RemoteStatus) bool { return t.Stage == "" })
	takesKeys := slices.ContainsFunc(status.Remotes, func(t cache.RemoteStatus) bool { return t.Stage == string(backing.On) })
	u.Tiered = u.Remote || takesKeys || len(status.Disks) > 0
	if !u.Tiered {
		u.Lost = status.Stats.Evictions
	}
	for _, d := range status.Disks {
		u.Keys += int64(d.Elements + d.Queued)
		u.Lost += d.Lost + d.Evicted
	}
	return u
}
