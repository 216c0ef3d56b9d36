// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/localdb"
	"lateral/internal/regions/supervisor"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/store"
)

// minLog is the smallest size, in bytes, to which the memory limit shrinks a change log.
const minLog = 1 << 20

// MaxMemory returns the memory limit, 0 if there is none.
func (n *Node) MaxMemory() int64 { return n.local.Limiter.Limit.Load() }

// DataLimit returns how many bytes of a memory limit this node could use for keys and values.
func (n *Node) DataLimit(limit int64) int64 { return n.local.Limiter.DataLimit(limit) }

// SetMaxMemory changes the memory limit. See package lateral.
func (n *Node) SetMaxMemory(limit int64) {
	l := &n.local.Limiter
	l.Setting.Lock()
	defer l.Setting.Unlock()
	limit = max(limit, 0)
	l.Limit.Store(limit)
	// Divide the part of the memory limit that is reserved for change logs evenly among the
	// endpoints.
	for _, e := range n.endpoints {
		size := cmp.Or(e.c.LogBytes, changelog.DefaultLimit)
		if limit > 0 {
			size = min(size, max(l.LogLimit(limit)/int64(len(n.endpoints)), minLog))
		}
		e.log.SetLimit(int(size))
		if e.replicationLog != nil {
			e.replicationLog.SetLimit(int(size))
		}
	}
	n.updateOverhead(func(*overhead) {}) // its cap depends on the limit
	n.dbs.SetDataLimit(n.local.Limiter.DataLimit(limit))
	l.Wake()
}

// SetMemoryOverhead counts bytes that hold no elements, such as heap fragmentation, as if they were
// data. The amount is capped at half of the memory that is available for data.
func (n *Node) SetMemoryOverhead(bytes int64) {
	n.updateOverhead(func(o *overhead) { o.reported = max(bytes, 0) })
}

// overhead records the memory that holds no keys, but counts against the limit.
type overhead struct {
	mu              sync.Mutex
	reported        int64 // the bytes passed to SetMemoryOverhead
	onDemandRegions int64 // how many on-demand regions have been created
}

const (
	// regionFixedBytes is the heap that a database takes even if it has almost no keys.
	regionFixedBytes = 70 << 10
	// uncountedRegions is how many on-demand regions fit into the part of the limit that is
	// reserved for the process itself. These are the 15 further databases of a default host.
	uncountedRegions = 15
)

// countOnDemandRegion counts the fixed memory of a new on-demand region against the limit.
func (n *Node) countOnDemandRegion() { n.updateOverhead(func(o *overhead) { o.onDemandRegions++ }) }

// updateOverhead calls change, and charges the resulting overhead to the budget.
func (n *Node) updateOverhead(change func(*overhead)) {
	o, l := &n.overhead, &n.local.Limiter
	o.mu.Lock()
	defer o.mu.Unlock()
	change(o)
	most := l.DataLimit(l.Limit.Load()) / 2
	bytes := min(min(o.reported, most)+max(o.onDemandRegions-uncountedRegions, 0)*regionFixedBytes, most)
	l.Budget.Add(bytes - l.Overhead.Swap(bytes))
}

// How often memory pressure is checked. While a node refuses writes it checks more often, so that
// its peers learn quickly when it has free memory again.
const (
	memoryCheckInterval         = time.Second
	memoryCheckIntervalWhenFull = 50 * time.Millisecond
)

// watchMemory keeps this node and its peers informed of each other's memory pressure, until ctx
// ends.
func (n *Node) watchMemory(ctx context.Context) {
	l := &n.local.Limiter
	reconcile := time.NewTimer(memoryCheckInterval)
	defer reconcile.Stop()
	for refusing := false; ; {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-l.Poke:
		case <-l.Budget.Changed():
		case <-reconcile.C:
			l.Budget.Reconcile()
			due = true
		}
		was := refusing
		refusing = n.exchangeReports() >= store.Refusing
		if refusing && (due || !was) {
			reconcile.Reset(memoryCheckIntervalWhenFull)
		} else if due {
			reconcile.Reset(sleep.Aligned(memoryCheckInterval))
		}
	}
}

// exchangeReports sends this node's memory pressure to its peers, and updates the limiter from the
// peers' latest reports. It returns this node's pressure.
func (n *Node) exchangeReports() store.Pressure {
	l := &n.local.Limiter
	limit, own := l.Limit.Load(), l.Budget.Pressure()
	report := supervisor.Memory{Overflowed: n.overflowed()}
	if own > store.Relaxed {
		report.Limit, report.Pressure = limit, uint8(own)
	}
	// Find the highest pressure among the relevant peers, and a peer that is too full for this node
	// to accept writes. If there are several, the smallest name is chosen.
	highest := store.Relaxed
	var full *string
	var overflowed []string
	for _, e := range n.endpoints {
		e.Supervisor.SetMemory(report)
		for _, peer := range e.Supervisor.PeerMemories() {
			if !e.sharesMemoryWith(peer.Name) {
				continue
			}
			highest = max(highest, store.Pressure(peer.Pressure))
			overflowed = slices.AppendSeq(overflowed, strings.Lines(peer.Overflowed))
			if stopsWrites(peer.Memory, limit) && (full == nil || peer.Name < *full) {
				full = &peer.Name
			}
		}
	}
	// Tell each region whether any peer has run so full that it evicts the region's keys without a
	// TTL.
	for _, m := range n.regions.all() {
		m.Keys.Table.ReconcileOverflow(len(overflowed) > 0 && slices.Contains(overflowed, m.Name()+"\n"))
	}
	refusals := l.Refusals.Load()
	// Record whether writes were refused recently. The pressure alone is not enough, because a
	// burst may be over before it is read, so also check the counter of refusals.
	refused := l.Reconciled.Swap(refusals) != refusals
	if refused || max(own, highest) >= store.Refusing {
		l.RefusedAt.Store(n.local.Now())
	}
	l.FullPeer.Store(full)
	l.Peers.Store(uint32(highest))
	// Once this node or a peer is half full, tell the peers which keys are read here, so that they
	// do not evict keys that are popular on this node.
	l.Budget.SendReads(max(own, highest) >= store.HalfFull)
	return own
}

// maxOverflowed bounds the bytes of region names in a memory report, which must fit into one frame.
const maxOverflowed = 8 << 10

// overflowed returns the names of the replicated regions that have started to evict keys without a
// TTL, one per line (supervisor.Memory.Overflowed).
func (n *Node) overflowed() (names string) {
	for _, m := range n.regions.all() {
		if m.Mode().Replicated() && m.Keys.Table.Overflowed() && len(names) < maxOverflowed {
			names += m.Name() + "\n"
		}
	}
	return names
}

// stopsWrites reports whether this node, with the given memory limit, must refuse writes because a
// peer is full. That is the case if the peer is overfull, or if the peer refuses writes itself and
// has a smaller limit. If the limits are equal, this node relies on its own pressure, which is more
// current than the peer's report.
func stopsWrites(peer supervisor.Memory, limit int64) bool {
	pressure := store.Pressure(peer.Pressure)
	smaller := limit == 0 || peer.Limit < limit
	return pressure >= store.Overfull || (pressure == store.Refusing && smaller)
}

// recentRefusalWindow is how long the status keeps showing a refused write. It covers the moments
// in which a garbage collection has freed enough memory for a few writes.
const recentRefusalWindow = 10 * time.Second

// Memory returns the memory limit and what counts against it.
func (n *Node) Memory() cache.MemoryStatus {
	l := &n.local.Limiter
	limit, pressure := l.Limit.Load(), l.Budget.Pressure()
	highest := max(pressure, store.Pressure(l.Peers.Load()))
	// A light host only caches what it reads, so the peers' pressure does not matter.
	if n.isLight() {
		highest = pressure
	}
	st := cache.MemoryStatus{
		Limit: limit, DataLimit: n.local.Limiter.DataLimit(limit), LogLimit: l.LogLimit(limit), ClientLimit: limits.ClientLimit(limit),
		Policy: n.evictionPolicy(), Regions: []cache.RegionMemory{}, Refusals: l.Refusals.Load(), Overhead: l.Overhead.Load(),
		Full: highest >= store.Full, Refusing: pressure >= store.Refusing, Backed: n.isAllBacked(),
	}
	// The primary does not evict for a replica whose limit was lowered below its data.
	if l.HasShortfall() && l.Budget.FarOverLimit() {
		st.Refusing = true
	}
	// Writes may also be refused because of another host: a peer that is full, or the replica with
	// the smallest capacity.
	if peer := l.FullPeer.Load(); peer != nil && !st.Refusing {
		st.Refusing, st.Peer = true, *peer
	}
	if !l.Budget.AdmitForReplica() && !st.Refusing {
		st.Full, st.Refusing, st.Peer = true, true, l.Smallest.Load().Host
	}
	st.RefusedLately = (st.Full || highest >= store.HalfFull) && n.local.Now()-l.RefusedAt.Load() < recentRefusalWindow.Milliseconds()
	st.Evictions, st.SessionEvictions = l.Budget.Evictions()
	tables := map[string]*store.Table{}
	for _, m := range n.regions.all() {
		tables[m.Name()] = m.Keys.Table
	}
	// List the regions, largest first.
	regions := n.regions.all()
	st.Regions = slices.Grow(st.Regions, len(regions))
	for _, r := range regions {
		used := cache.RegionMemory{Region: r.Name()}
		used.Data, used.Tombstones = r.Memory()
		if t := tables[r.Name()]; t != nil {
			used.Evictable = t.Evictable()
			if rule := t.ChosenRule(); rule.Database {
				used.Size, used.Limit = t.Counted(), rule.Limit
			}
		}
		st.Data += used.Data
		st.Tombstones += used.Tombstones
		st.Regions = append(st.Regions, used)
	}
	slices.SortStableFunc(st.Regions, func(a, b cache.RegionMemory) int {
		return cmp.Compare(b.Data+b.Tombstones, a.Data+a.Tombstones)
	})
	for _, e := range n.endpoints {
		st.Log += int64(e.log.Memory())
		if e.replicationLog != nil {
			st.Log += int64(e.replicationLog.Memory())
		}
	}
	return st
}

// evictionPolicy returns the maxmemory-policy to show for the regions that Redis clients use
// (cache.MemoryStatus.Policy).
func (n *Node) evictionPolicy() string {
	if n.isLight() {
		return localdb.LightRule(eviction.Rule{}).Policy.String()
	}
	if chosen := n.Eviction()[eviction.PolicyName].Value; chosen != "" {
		return chosen
	}
	for _, m := range n.regions.all() {
		if m.IsFronted() && m.Keys.Table.Overflowed() {
			return "allkeys-lru"
		}
	}
	return eviction.NoEviction.String()
}

// applyEviction applies the current eviction settings to the given regions.
func (n *Node) applyEviction(regions ...*Region) {
	n.evictionMu.Lock()
	defer n.evictionMu.Unlock()
	settings := n.evictionSettings()
	for _, m := range regions {
		m.SetEviction(settings)
	}
}

func (n *Node) evictionSettings() eviction.Settings {
	settings := eviction.Settings{}
	for name, s := range n.Eviction() {
		settings[name] = s.Value
	}
	return settings
}

// usesInterval is how long reads are batched before they are reported to peers.
const usesInterval = 2 * time.Millisecond

// lightUsesInterval replaces usesInterval on a light host. It is longer because there may be
// hundreds of light hosts.
const lightUsesInterval = 250 * time.Millisecond

// lazyUsesDelay is how long reads are batched if the peers need them only for OBJECT IDLETIME.
const lazyUsesDelay = 250 * time.Millisecond

// sendUses tells the peers which keys were read on this node, so that their evictions and idle times
// take these reads into account. It runs until ctx ends.
func (n *Node) sendUses(ctx context.Context) {
	var uses []byte
	interval := usesInterval
	if n.isLight() {
		interval = lightUsesInterval
	}
	urgent, lazy := n.local.Limiter.Budget.Reported()
	for {
		select {
		case <-ctx.Done():
			return
		case <-urgent:
		case <-lazy:
			sleep.Until(ctx, urgent, lazyUsesDelay)
		}
		for _, m := range n.regions.all() {
			uses = m.Keys.Table.TakeUses(uses[:0])
			if len(uses) == 0 {
				continue
			}
			for _, e := range m.endpoints {
				e.Fetcher.SendUses(m.Name(), uses)
			}
		}
		sleep.For(ctx, interval)
	}
}

func (n *Node) applyRules() { n.applyEviction(n.regions.all()...) }

// sharesMemoryWith reports whether a peer's memory pressure may affect this node's writes. If the
// node has a replicated cache region, that is true for every peer. Otherwise it
// is true only for in-sync replicas.
func (e *endpoint) sharesMemoryWith(peer string) bool {
	regions := &e.n.regions
	merges := slices.ContainsFunc(regions.all(), func(m *Region) bool { return m.Replicator == nil && m.Mode().Replicated() })
	return merges || e.countsAsReplica(peer)
}

// countsAsReplica reports whether the named peer is an in-sync replica. Without a view, every peer
// counts.
func (e *endpoint) countsAsReplica(peer string) bool {
	if e.replicator == nil || !e.replicator.HasView() {
		return true
	}
	for _, h := range e.replicator.View().Hosts {
		if h.Current && h.Name == peer {
			return true
		}
	}
	return false
}

// isAllBacked reports whether every region has an active backing tier
// (cache.MemoryStatus.Backed).
func (n *Node) isAllBacked() bool {
	memories := n.regions.all()
	return len(memories) > 0 && !slices.ContainsFunc(memories, func(m *Region) bool { return !m.Local.IsFullyBacked() })
}
