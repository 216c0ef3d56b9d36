// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// stoodStill is the time between two passes of housekeeping after which the
// process is taken for one that was stopped.
const stoodStill = 2 * time.Second

// housekeep runs the periodic work of all regions.
func (rs *regions) housekeep(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := rs.n.now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := rs.n.now()
		if now-last < stoodStill.Milliseconds() {
			rs.awake.Store(now)
		}
		last = now
		rs.n.rewind()
		rs.n.holds.Expire()
		for _, r := range rs.all() {
			r.housekeep(rs.n.wall())
		}
	}
}

func (m *memoryEngine) housekeep(now time.Time) {
	if m.isRestoring() {
		return
	}
	if timed, _ := m.FieldStats(); timed > 0 || m.reportsExpiry() {
		select {
		case m.n.regions.watched <- struct{}{}:
		default:
		}
	}
	m.dropLost()
	m.warn()
	m.chooseEngine() // Java nodes leave without an event
	m.Settle(now.UnixMilli())
	m.compare()
	m.watchDisks()
	m.tellAlone()
	m.refill()
	m.warnFull()
	m.logCollisions(now)
	m.logFlush()
	m.checkMode()
	m.shrinkIfDue(now)
}

// reportsExpiry reports whether a watcher, or the client of a light host, may wait to hear that a key has expired.
func (m *memoryEngine) reportsExpiry() bool {
	return m.Watchers().Want(store.Losses) || (m.order != nil && m.order.Grants.HasGrants())
}

// logFlush leaves a trace on every node. In an ordered region the writer is the primary, whichever node had the client.
func (m *memoryEngine) logFlush() {
	flush := m.flush.Swap(nil)
	if flush == nil {
		return
	}
	writer := ""
	for _, e := range m.endpoints {
		writer = cmp.Or(writer, e.mesh.Roster().WriterName(flush.writer))
	}
	m.n.log.Info(textfmt.NounsFor(m.Name()).Region()+" flushed", "region", m.Name(), "keys", flush.keys, "written_by", cmp.Or(writer, flush.writer.String()))
}

func (m *memoryEngine) shrinkIfDue(now time.Time) {
	if m.expiryDue && m.order.Ticks.LogTime(now.UnixMilli()) > 0 {
		m.expiryDue = false
		m.nextShrink.Store(0)
	}
	if m.nextShrink.Load() <= now.UnixMilli() || m.Table().ManyExpired(now.UnixMilli()) {
		m.shrink(now.UnixMilli())
		m.nextShrink.Store(now.Add(m.shrinkEvery).UnixMilli())
	}
}

// How often watched regions are looked at for elements over their lifetime
// (Redis: hz, ten times a second). Passes take a twentieth of the time at most.
const (
	expireEvery  = 100 * time.Millisecond
	expireFactor = 20
)

// expire has the watchers of regions hear of the end of a life soon after it.
// It also frees expired fields of hashes. Housekeeping notices that there are any.
func (rs *regions) expire(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-rs.watched:
		}
		for watched := true; watched && ctx.Err() == nil; {
			watched = false
			for _, m := range rs.memories() { // this costs by what is due, so a longer pause would save nothing
				watched = m.Table().ExpireFields(rs.n.now(), -1) || watched
			}
			began := time.Now()
			for _, m := range rs.memories() {
				if m.reportsExpiry() { // otherwise reads and shrink are soon enough
					m.Table().ExpireDue(rs.n.now())
					watched = true
				}
			}
			pause := time.NewTimer(max(expireEvery, expireFactor*time.Since(began)))
			select {
			case <-ctx.Done():
			case <-pause.C:
			}
			pause.Stop()
		}
	}
}

// compareEvery bounds how often a bounded region has its replicas compared
// because there is room again; a busy one has room every other moment.
const compareEvery = 10 * time.Second

// compare has replicas compared where something shows that they may differ: peers may have
// what this node has no longer, or has room for only now. The latter twice: the first
// comparison brings elements here, the second takes them to peers that could not get them
// while this node had no room.
func (m *memoryEngine) compare() {
	due := m.Built().ResyncDue() || m.compareAgain
	m.compareAgain = time.Since(m.compared) >= compareEvery && m.Built().Lacks()
	if m.compareAgain {
		m.compared = time.Now()
	}
	if !due && !m.compareAgain {
		return
	}
	for _, e := range m.endpoints {
		e.repairer.Compare()
	}
}

// warnFull logs the first eviction of a region whose values are replicated: what
// was written there is found nowhere else.
func (m *memoryEngine) warnFull() {
	if m.loggedFull || m.digest == nil || m.fronted.Load() {
		return
	}
	if m.Table().EvictedForBounds() {
		m.loggedFull = true
		m.n.log.Warn("a "+textfmt.NounsFor(m.Name()).Region()+" whose values are replicated is full and evicts keys; if they are sessions, raise its MaxObjects or MaxBytes",
			"region", m.Name(), "elements", m.Len(), "max_objects", m.Settings().MaxObjects, "max_bytes", m.Settings().MaxBytes)
	}
}

// warn tells the watchers of a region whose memory is not looked at any more,
// because removals may be missing, that what they keep of it may be stale, too.
// Those that arrive when the link is back they hear one by one. Only the
// housekeeper calls it.
func (m *memoryEngine) warn() {
	now := m.bypass()
	if now && !m.warned {
		m.Watchers().Doubt()
	}
	m.warned = now
}
