// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
)

func (m *memoryEngine) setHeld(held bool) { m.held.Store(held) }

func (m *memoryEngine) whyImporting() string {
	switch {
	case m.held.Load():
		return whyHeld
	case m.Marked():
		return whyMarked
	}
	return ""
}

func (m *memoryEngine) maxBytes() int64 {
	settings, _ := m.n.ccf.Region(m.Name())
	return settings.MaxBytes
}

func (m *memoryEngine) ownLimit() int64 { return m.Table().Rule().Limit }

func (m *memoryEngine) sizeOf(key string, v cache.Value, volatile, ownLife bool) (bulk.Size, error) {
	size := bulk.Size{Keys: 1, Bytes: int64(len(key) + v.Size()), Memory: store.EntryWeight(key, &v, ownLife)}
	if m.Table().Rule().Takes(volatile) {
		size.Evictable = size.Memory
	}
	return size, nil
}

func (m *memoryEngine) pace(ctx context.Context) {
	if m.order == nil { // else the commit waits for them
		m.awaitPeers(ctx, importPace)
	}
	m.awaitQueues(ctx)
	if m.persists {
		m.n.persistence.store.Pace(ctx)
	}
}

func (m *memoryEngine) settleImport(ctx context.Context) (version uint64, err error) {
	m.awaitPeers(ctx, importSettle)
	return m.n.clock.Next(m.n.now()).Time, nil
}

// awaitPeers gives up after a time: a peer that is so slow catches up as after any other writes.
func (m *memoryEngine) awaitPeers(ctx context.Context, patience time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, e := range m.endpoints {
		e.mesh.Barrier(ctx)
	}
}

// awaitQueues waits while the queue of a tier is long, since it drops what it cannot hold.
func (m *memoryEngine) awaitQueues(ctx context.Context) {
	const shortQueue, pause = 256, 2 * time.Millisecond
	if !m.hasTiers() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, importSettle)
	defer cancel()
	if t := m.Backing(); t != nil {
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
