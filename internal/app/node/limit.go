// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/backing"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
)

// The shares of the memory limit, in percent. The rest is for the runtime, syncs in
// progress, and garbage between two collections. A Heap raises that of data.
const (
	dataShare   = 57
	logShare    = 4
	clientShare = 10
)

// minLog is the size below which the limit does not shrink a change log.
const minLog = 1 << 20

// share is never 0 for a limit, as that would mean none.
func share(limit, percent int64) int64 { return max(limit/100*percent, min(limit, 1)) }

// ClientLimit returns the part of a memory limit that is left to the buffers and scripts of clients.
func ClientLimit(limit int64) int64 { return share(limit, clientShare) }

// A limiter keeps the node within its memory limit, and the cluster within that of its smallest
// member. The regions evict by themselves (store.Budget); this adds what peers report.
type limiter struct {
	budget *store.Budget
	heap   Heap          // may be nil
	poke   chan struct{} // has room for one: a report has changed

	limit     atomic.Int64                 // 0 is none
	fullPeer  atomic.Pointer[string]       // the peer for which writes are refused, or nil
	smallest  atomic.Pointer[smallestCopy] // never nil
	peers     atomic.Uint32                // the highest store.Pressure of a peer
	shortfall atomic.Pointer[shortfall]    // nil unless the limit is too low for this follower's copy
	overhead  atomic.Int64                 // see SetMemoryOverhead; a part of the budget's sum
	refusals  atomic.Uint64
	reviewed  atomic.Uint64 // refusals, at the last exchange of reports
	refusedAt atomic.Int64  // when (ms) this node or a peer last had nothing to evict

	setting  sync.Mutex // held to change the limit
	copyRoom sync.Mutex // held by limitCopy
}

func (l *limiter) open(now func() int64) {
	l.budget = store.NewBudget(now)
	l.smallest.Store(new(smallestCopy))
	l.poke = make(chan struct{}, 1)
}

// logLimit returns the part of a memory limit that the logs may take. A Heap may allow less than the limit says.
func (l *limiter) logLimit(limit int64) int64 {
	if l.heap != nil {
		limit = min(limit, 2*min(l.heap.DataLimit(limit), math.MaxInt64/2))
	}
	return share(limit, logShare)
}

func (l *limiter) wake() {
	select {
	case l.poke <- struct{}{}:
	default:
	}
}

// admits makes room for a write. With shared, peers need room for it, too.
func (l *limiter) admits(shared bool) bool {
	return l.budget.Admit() && (!shared || l.fullPeer.Load() == nil)
}

// check is admits with an error, which it counts.
func (l *limiter) check(shared bool) error {
	if l.admits(shared) {
		return nil
	}
	l.refusals.Add(1)
	if peer := l.fullPeer.Load(); peer != nil && shared {
		return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(*peer))
	}
	return cache.ErrMemory
}

// roomForCopy is exact.Config.Room.
func (l *limiter) roomForCopy(bytes int64) error {
	fits := l.budget.MakeRoom(bytes)
	if fits {
		return nil
	}
	return fmt.Errorf("%w; this host is too small for the data: raise its maxmemory", cache.ErrMemory)
}

// stores reports whether an operation may need memory.
func stores(op cache.Op) bool {
	return op == cache.Put || op == cache.PutIfAbsent || op == cache.Update
}

func (m *memoryEngine) CheckMemory() error {
	if m.isRestoring() || m.isLight() { // the write goes to the primary, which checks it
		return nil
	}
	if err := m.checkDisks(); err != nil {
		return err
	}
	fits := m.Table().Admit() && !m.fillsTier()
	if !fits && (m.order == nil || !m.order.Reads.Relays()) { // the copy of a host that relays may be outdated
		m.n.limiter.refusals.Add(1)
		return fmt.Errorf("%w of this database", cache.ErrMemory)
	}
	if b := m.backing.Load(); b != nil && b.stage == backing.On && !m.n.limiter.budget.OverCeiling(false) {
		m.n.limiter.budget.Admit() // what it cannot evict yet, it can when Valkey has it
		return nil
	}
	if m.order != nil {
		return m.n.limiter.checkOrdered(m.Table().Role())
	}
	return m.n.limiter.check(m.digest != nil)
}

// fillsTier reports whether the keys of the backing tier exceed the database's own limit.
func (m *memoryEngine) fillsTier() bool {
	b := m.Backing()
	return b != nil && b.Full()
}

var errOnlyPermanent = fmt.Errorf("%w of keys without a TTL (MaxObjects, MaxBytes)", cache.ErrFull)

// checkRoom returns why a put is refused. A listener has called CheckMemory itself, if its command
// needs memory. Its clients expect an error rather than a key that is evicted at once.
func (m *memoryEngine) checkRoom(c *cache.Command, ofApplication bool) error {
	if ofApplication {
		return m.CheckMemory()
	}
	if c.Origin == cache.Application && m.Table().NoRoomFor(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return errOnlyPermanent
	}
	return nil
}

// MaxMemory returns the memory limit, 0 if there is none.
func (n *Node) MaxMemory() int64 { return n.limiter.limit.Load() }

// SetMaxMemory changes the memory limit. See package lateral.
func (n *Node) SetMaxMemory(limit int64) {
	l := &n.limiter
	l.setting.Lock()
	defer l.setting.Unlock()
	limit = max(limit, 0)
	l.limit.Store(limit)
	for _, e := range n.endpoints {
		size := cmp.Or(e.c.LogBytes, changelog.DefaultLimit)
		if limit > 0 {
			size = min(size, max(l.logLimit(limit)/int64(len(n.endpoints)), minLog))
		}
		e.log.SetLimit(int(size))
		if e.orderLog != nil {
			e.orderLog.SetLimit(int(size))
		}
	}
	n.setDataLimit(n.dataLimit(limit))
	l.wake()
}

// SetMemoryOverhead counts memory that holds no element against the data's share. See package lateral.
func (n *Node) SetMemoryOverhead(bytes int64) {
	l := &n.limiter
	bytes = min(max(bytes, 0), n.dataLimit(l.limit.Load())/2)
	l.budget.Add(bytes - l.overhead.Swap(bytes))
}

// How often the memory is reviewed. A node that refuses writes is quick to report that it has room again.
const (
	memoryReviewEvery   = time.Second
	refusingReviewEvery = 50 * time.Millisecond
)

// watchMemory exchanges reports with the peers until ctx ends.
func (n *Node) watchMemory(ctx context.Context) {
	l := &n.limiter
	review := time.NewTimer(memoryReviewEvery)
	defer review.Stop()
	for refusing := false; ; {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-l.poke:
		case <-l.budget.Changed():
		case <-review.C:
			l.budget.Review()
			due = true
		}
		was := refusing
		refusing = n.exchangeReports() >= store.Refusing
		if refusing && (due || !was) {
			review.Reset(refusingReviewEvery)
		} else if due {
			review.Reset(memoryReviewEvery)
		}
	}
}

// exchangeReports sends the peers this node's pressure, which it returns, and follows theirs.
func (n *Node) exchangeReports() store.Pressure {
	l := &n.limiter
	limit, own := l.limit.Load(), l.budget.Pressure()
	report := mesh.Memory{Overflowed: n.overflowed()}
	if own > store.Relaxed {
		report.Limit, report.Pressure = limit, uint8(own)
	}
	highest := store.Relaxed
	var full *string
	var overflowed []string
	for _, e := range n.endpoints {
		e.mesh.Supervisor().SetMemory(report)
		for _, peer := range e.mesh.Roster().PeerMemories() {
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
	for _, m := range n.regions.memories() {
		m.Table().ReviewOverflow(len(overflowed) > 0 && slices.Contains(overflowed, m.Name()+"\n"))
	}
	refusals := l.refusals.Load()
	refused := l.reviewed.Swap(refusals) != refusals // a burst may be over before the pressure is read
	if refused || max(own, highest) >= store.Refusing {
		l.refusedAt.Store(n.now())
	}
	l.fullPeer.Store(full)
	l.peers.Store(uint32(highest))
	l.budget.SendReads(max(own, highest) >= store.HalfFull)
	return own
}

// maxOverflowed bounds the names in a report, which has to fit into one frame.
const maxOverflowed = 8 << 10

// overflowed is mesh.Memory.Overflowed.
func (n *Node) overflowed() (names string) {
	for _, m := range n.regions.memories() {
		if m.digest != nil && m.Table().Overflowed() && len(names) < maxOverflowed {
			names += m.Name() + "\n"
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

// refusalMemory bridges the moments in which a garbage collection has made room for some writes.
const refusalMemory = 10 * time.Second

// Memory returns the memory limit and what counts against it.
func (n *Node) Memory() cache.MemoryStatus {
	l := &n.limiter
	limit, pressure := l.limit.Load(), l.budget.Pressure()
	highest := max(pressure, store.Pressure(l.peers.Load()))
	if n.isLight() { // it holds only what it reads, however full the others are
		highest = pressure
	}
	st := cache.MemoryStatus{
		Limit: limit, DataLimit: n.dataLimit(limit), LogLimit: l.logLimit(limit), ClientLimit: ClientLimit(limit),
		Policy: n.policy(), Regions: []cache.RegionMemory{}, Refusals: l.refusals.Load(), Overhead: l.overhead.Load(),
		Full: highest >= store.Full, Refusing: pressure >= store.Refusing, Backed: n.isAllBacked(),
	}
	if peer := l.fullPeer.Load(); peer != nil && !st.Refusing {
		st.Refusing, st.Peer = true, *peer
	}
	if !l.budget.AdmitCopy() && !st.Refusing {
		st.Full, st.Refusing, st.Peer = true, true, l.smallest.Load().host
	}
	st.RefusedLately = (st.Full || highest >= store.HalfFull) && n.now()-l.refusedAt.Load() < refusalMemory.Milliseconds()
	st.Evictions, st.SessionEvictions = l.budget.Evictions()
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
		if e.orderLog != nil {
			st.Log += int64(e.orderLog.Memory())
		}
	}
	return st
}

// policy is cache.MemoryStatus.Policy. It concerns the regions that Redis clients use.
func (n *Node) policy() string {
	if n.isLight() {
		return lightRule(eviction.Rule{}).Policy.String()
	}
	if chosen := n.Eviction()[eviction.PolicyName].Value; chosen != "" {
		return chosen
	}
	for _, m := range n.regions.memories() {
		if m.fronted.Load() && m.Table().Overflowed() {
			return "allkeys-lru"
		}
	}
	return "volatile-lru"
}
