// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/backing"
	"lateral/internal/db/localdb"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/store"
)

// minLog is the size below which the limit does not shrink a change log.
const minLog = 1 << 20

func (m *memoryEngine) CheckMemory() error {
	if m.isRestoring() || m.isLight() { // the write goes to the primary, which checks it
		return nil
	}
	if err := m.checkDisks(); err != nil {
		return err
	}
	fits := m.Region.Table().Admit() && !m.isTierFull()
	if !fits && (m.replicator == nil || !m.replicator.Reads.Relays()) { // the copy of a host that relays may be outdated
		m.n.local.Limiter.Refusals.Add(1)
		return fmt.Errorf("%w of this database", cache.ErrMemory)
	}
	if b := m.localDB.Backed.Load(); b != nil && b.Stage == backing.On && !m.n.local.Limiter.Budget.OverCeiling(false) {
		m.n.local.Limiter.Budget.Admit() // what it cannot evict yet, it can when Valkey has it
		return nil
	}
	if m.replicator != nil {
		return m.n.local.Limiter.CheckOrdered(m.Region.Table().Role())
	}
	return m.n.local.Limiter.Check(m.cached.Digest != nil)
}

// isTierFull reports whether the keys of the backing tier exceed the database's own limit.
func (m *memoryEngine) isTierFull() bool {
	b := m.localDB.Backing()
	return b != nil && b.Full()
}

var errOnlyPermanent = fmt.Errorf("%w of keys without a TTL (MaxObjects, MaxBytes)", cache.ErrFull)

// checkCapacity returns why a put is refused. A listener has called CheckMemory itself, if its command
// needs memory. Its clients expect an error rather than a key that is evicted at once.
func (m *memoryEngine) checkCapacity(c *cache.Command, ofApplication bool) error {
	if ofApplication {
		return m.CheckMemory()
	}
	if c.Origin == cache.Application && m.Region.Table().NoRoomFor(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return errOnlyPermanent
	}
	return nil
}

// MaxMemory returns the memory limit, 0 if there is none.
func (n *Node) MaxMemory() int64 { return n.local.Limiter.Limit.Load() }

// SetMaxMemory changes the memory limit. See package lateral.
func (n *Node) SetMaxMemory(limit int64) {
	l := &n.local.Limiter
	l.Setting.Lock()
	defer l.Setting.Unlock()
	limit = max(limit, 0)
	l.Limit.Store(limit)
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
	n.dbs.SetDataLimit(n.local.Limiter.DataLimit(limit))
	l.Wake()
}

// SetMemoryOverhead counts memory that holds no element against the data's share. See package lateral.
func (n *Node) SetMemoryOverhead(bytes int64) {
	l := &n.local.Limiter
	bytes = min(max(bytes, 0), n.local.Limiter.DataLimit(l.Limit.Load())/2)
	l.Budget.Add(bytes - l.Overhead.Swap(bytes))
}

// How often the memory is reviewed. A node that refuses writes is quick to report that it has room again.
const (
	memoryCheckInterval         = time.Second
	memoryCheckIntervalWhenFull = 50 * time.Millisecond
)

// watchMemory exchanges reports with the peers until ctx ends.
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
			reconcile.Reset(memoryCheckInterval)
		}
	}
}

// exchangeReports sends the peers this node's pressure, which it returns, and follows theirs.
func (n *Node) exchangeReports() store.Pressure {
	l := &n.local.Limiter
	limit, own := l.Limit.Load(), l.Budget.Pressure()
	report := mesh.Memory{Overflowed: n.overflowed()}
	if own > store.Relaxed {
		report.Limit, report.Pressure = limit, uint8(own)
	}
	highest := store.Relaxed
	var full *string
	var overflowed []string
	for _, e := range n.endpoints {
		e.mesh.Supervisor().SetMemory(report)
		for _, peer := range e.mesh.MemberList().PeerMemories() {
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
	for _, m := range n.regions.memoryEngines() {
		m.Region.Table().ReconcileOverflow(len(overflowed) > 0 && slices.Contains(overflowed, m.Region.Name()+"\n"))
	}
	refusals := l.Refusals.Load()
	refused := l.Reconciled.Swap(refusals) != refusals // a burst may be over before the pressure is read
	if refused || max(own, highest) >= store.Refusing {
		l.RefusedAt.Store(n.local.Now())
	}
	l.FullPeer.Store(full)
	l.Peers.Store(uint32(highest))
	l.Budget.SendReads(max(own, highest) >= store.HalfFull)
	return own
}

// maxOverflowed bounds the names in a report, which has to fit into one frame.
const maxOverflowed = 8 << 10

// overflowed is mesh.Memory.Overflowed.
func (n *Node) overflowed() (names string) {
	for _, m := range n.regions.memoryEngines() {
		if m.cached.Digest != nil && m.Region.Table().Overflowed() && len(names) < maxOverflowed {
			names += m.Region.Name() + "\n"
		}
	}
	return names
}

// stopsWrites reports whether a node with a limit has to refuse writes for a peer's sake. Where the
// limits are equal, its own decides: that is current, and a report is not.
func stopsWrites(peer mesh.Memory, limit int64) bool {
	pressure := store.Pressure(peer.Pressure)
	smaller := limit == 0 || peer.Limit < limit
	return pressure >= store.Overfull || (pressure == store.Refusing && smaller)
}

// recentRefusalWindow bridges the moments in which a garbage collection has made room for some writes.
const recentRefusalWindow = 10 * time.Second

// Memory returns the memory limit and what counts against it.
func (n *Node) Memory() cache.MemoryStatus {
	l := &n.local.Limiter
	limit, pressure := l.Limit.Load(), l.Budget.Pressure()
	highest := max(pressure, store.Pressure(l.Peers.Load()))
	if n.isLight() { // it holds only what it reads, however full the others are
		highest = pressure
	}
	st := cache.MemoryStatus{
		Limit: limit, DataLimit: n.local.Limiter.DataLimit(limit), LogLimit: l.LogLimit(limit), ClientLimit: limits.ClientLimit(limit),
		Policy: n.evictionPolicy(), Regions: []cache.RegionMemory{}, Refusals: l.Refusals.Load(), Overhead: l.Overhead.Load(),
		Full: highest >= store.Full, Refusing: pressure >= store.Refusing, Backed: n.isAllBacked(),
	}
	if peer := l.FullPeer.Load(); peer != nil && !st.Refusing {
		st.Refusing, st.Peer = true, *peer
	}
	if !l.Budget.AdmitCopy() && !st.Refusing {
		st.Full, st.Refusing, st.Peer = true, true, l.Smallest.Load().Host
	}
	st.RefusedLately = (st.Full || highest >= store.HalfFull) && n.local.Now()-l.RefusedAt.Load() < recentRefusalWindow.Milliseconds()
	st.Evictions, st.SessionEvictions = l.Budget.Evictions()
	for _, r := range n.regions.all() {
		used := cache.RegionMemory{Region: r.Name()}
		used.Data, used.Tombstones = r.Memory()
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

// evictionPolicy is cache.MemoryStatus.Policy. It concerns the regions that Redis clients use.
func (n *Node) evictionPolicy() string {
	if n.isLight() {
		return localdb.LightRule(eviction.Rule{}).Policy.String()
	}
	if chosen := n.Eviction()[eviction.PolicyName].Value; chosen != "" {
		return chosen
	}
	for _, m := range n.regions.memoryEngines() {
		if m.cached.Fronted.Load() && m.Region.Table().Overflowed() {
			return "allkeys-lru"
		}
	}
	return "volatile-lru"
}

// applyEviction gives regions their rules. Those that Redis clients do not use keep the default.
func (n *Node) applyEviction(regions ...*memoryEngine) {
	n.evictionMu.Lock()
	defer n.evictionMu.Unlock()
	settings := eviction.Settings{}
	for name, s := range n.Eviction() {
		settings[name] = s.Value
	}
	for _, m := range regions {
		switch databases, used := n.local.DatabasesOf(m.Region.Name()); {
		case m.isLight():
			m.Region.Table().SetRule(localdb.LightRule(settings.Rule(databases...)))
		case used:
			m.Region.Table().SetRule(settings.Rule(databases...))
		}
		m.reconcileProtection()
		if b := m.localDB.Backing(); b != nil {
			b.RuleChanged()
		}
	}
}

// usesInterval is how long reads are collected for the peers.
const usesInterval = 2 * time.Millisecond

// lightUsesInterval takes its place on a light host, of which there may be hundreds.
const lightUsesInterval = 250 * time.Millisecond

// sendUses runs until ctx ends.
func (n *Node) sendUses(ctx context.Context) {
	var uses []byte
	interval := usesInterval
	if n.isLight() {
		interval = lightUsesInterval
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.local.Limiter.Budget.Reported():
		}
		for _, m := range n.regions.memoryEngines() {
			uses = m.Region.Table().TakeUses(uses[:0])
			if len(uses) == 0 {
				continue
			}
			for _, e := range m.endpoints {
				e.Fetcher.SendUses(m.Region.Name(), uses)
			}
		}
		sleep.For(ctx, interval)
	}
}

func (n *Node) applyRules() { n.applyEviction(n.regions.memoryEngines()...) }

// sharesMemoryWith reports whether the memory of a peer may concern this node's writes. It does not if they
// share only ordered regions, of which the peer is no current copy.
func (e *endpoint) sharesMemoryWith(peer string) bool {
	regions := &e.n.regions
	hasExact := len(regions.all()) > len(regions.memoryEngines())
	merges := slices.ContainsFunc(regions.memoryEngines(), func(m *memoryEngine) bool { return m.replicator == nil && m.cached.Digest != nil })
	return hasExact || merges || e.countsAsReplica(peer)
}

func (e *endpoint) countsAsReplica(peer string) bool {
	if e.replicator == nil || !e.replicator.HasViews() {
		return true
	}
	for _, h := range e.replicator.View().Hosts {
		if h.Current && h.Name == peer {
			return true
		}
	}
	return false
}

// isAllBacked is cache.MemoryStatus.Backed.
func (n *Node) isAllBacked() bool {
	memories := n.regions.memoryEngines()
	return len(memories) > 0 && !slices.ContainsFunc(memories, func(m *memoryEngine) bool {
		b := m.localDB.Backed.Load()
		return b == nil || b.Stage != backing.On
	})
}
