// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// stallThreshold is the time between two passes of housekeeping after which the
// process is taken for one that was stopped.
const stallThreshold = 2 * time.Second

// housekeep runs the periodic work of all regions.
func (rs *regions) housekeep(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := rs.n.local.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := rs.n.local.Now()
		if now-last < stallThreshold.Milliseconds() {
			rs.n.local.Awake.Store(now)
		}
		last = now
		rs.n.rewind()
		rs.n.holds.Expire()
		for _, r := range rs.all() {
			r.Housekeep(rs.n.local.Wall())
		}
	}
}

func (m *memoryEngine) Housekeep(now time.Time) {
	if m.isRestoring() {
		return
	}
	if timed, _ := m.Region.Table().FieldStats(); timed > 0 || m.reportsExpiry() {
		sleep.Wake(m.n.regions.expiryWake)
	}
	m.cached.DropLost()
	m.cached.Warn()
	m.updateMergingPeer() // Java nodes leave without an event
	m.Region.Settle(now.UnixMilli())
	m.cached.Compare()
	m.cached.WatchDisks()
	m.reconcileDiskLoss()
	m.cached.TellAlone()
	m.cached.Refill()
	m.cached.WarnFull()
	m.cached.LogCollisions(now)
	m.logFlush()
	m.checkMode()
	m.shrinkIfDue(now)
}

// reportsExpiry reports whether a watcher, or the client of a light host, may wait to hear that a key has expired.
func (m *memoryEngine) reportsExpiry() bool {
	return m.Region.Watchers().Want(store.Losses) || (m.replicator != nil && m.replicator.Grants.HasGrants())
}

// logFlush leaves a trace on every node. In an ordered region the writer is the primary, whichever node had the client.
func (m *memoryEngine) logFlush() {
	flush := m.lastFlush.Swap(nil)
	if flush == nil {
		return
	}
	writer := ""
	for _, e := range m.endpoints {
		writer = cmp.Or(writer, e.mesh.MemberList().WriterName(flush.writer))
	}
	m.n.local.Log.Info(textfmt.NounsFor(m.Region.Name()).Region()+" flushed", "region", m.Region.Name(), "keys", flush.keys, "written_by", cmp.Or(writer, flush.writer.String()))
}

func (m *memoryEngine) shrinkIfDue(now time.Time) {
	if m.expiryDue && m.replicator.Ticks.LogTime(now.UnixMilli()) > 0 {
		m.expiryDue = false
		m.nextShrink.Store(0)
	}
	if m.nextShrink.Load() <= now.UnixMilli() || m.Region.Table().ManyExpired(now.UnixMilli()) {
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
		case <-rs.expiryWake:
		}
		for watched := true; watched && ctx.Err() == nil; {
			watched = false
			for _, m := range rs.memoryEngines() { // this costs by what is due, so a longer pause would save nothing
				watched = m.Region.Table().ExpireFields(rs.n.local.Now(), -1) || watched
			}
			began := time.Now()
			for _, m := range rs.memoryEngines() {
				if m.reportsExpiry() { // otherwise reads and shrink are soon enough
					m.Region.Table().ExpireDue(rs.n.local.Now())
					watched = true
				}
			}
			sleep.For(ctx, max(expireEvery, expireFactor*time.Since(began)))
		}
	}
}
