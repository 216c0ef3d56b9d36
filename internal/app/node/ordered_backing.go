// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/regions/region"
	"lateral/internal/storage/journal"
)

// A backedRegion is the backing tier of one region in one stage.
type backedRegion struct {
	*backing.Database
	name  string // of the auxiliary
	stage backing.Stage
	stop  context.CancelFunc
}

// Backing returns the remote tier that has all keys of the region, or nil.
func (m *memoryEngine) Backing() *backing.Database {
	if b := m.backing.Load(); b != nil {
		return b.Database
	}
	return nil
}

// followTier gives the region the tier of a state, or takes it away. It needs regions.mu, and no write may run.
func (m *memoryEngine) followTier(state *tierState) {
	switch {
	case m.order == nil:
	case m.ownBacking != "":
		m.setBacking(m.ownBacking, m.n.remotes.ownTiers[m.ownBacking](), backing.On)
	case state.tier != nil && state.Covers(m.Name()):
		m.setBacking(cmp.Or(state.Auxiliary, defaultTierName), state.tier, state.Stage)
	default:
		m.setBacking("", nil, backing.Off)
	}
}

// defaultTierName is the one that a ccf file gives the tier without a class.
const defaultTierName = "VC"

func (m *memoryEngine) setBacking(name string, tier *backing.Tier, stage backing.Stage) {
	last := m.backing.Load()
	var next *backedRegion
	switch {
	case tier == nil && last == nil:
		return
	case tier == nil:
		last.Release()
		last.stop()
	case last == nil:
		next = m.openBacking(tier, stage)
	default:
		next = new(*last)
	}
	var bound region.Backing
	if next != nil {
		next.name, next.stage, bound = name, stage, next.Database
	}
	m.SetBacking(m.n.now(), name, bound, stage == backing.On)
	m.backing.Store(next)
	m.db.SetTiered(m.hasTiers())
	for _, changed := range m.tierWatchers {
		changed()
	}
}

func (m *memoryEngine) openBacking(tier *backing.Tier, stage backing.Stage) *backedRegion {
	var stored uint64
	if stage == backing.Copying { // the policy may go on evicting the earlier keys, and the stage lasts until Valkey has the rest
		stored = cache.StampAt(m.n.timekeeping.newest.Load(), 0).Time
	}
	database := tier.Back(m.db, m.files, m.Generation, stored)
	return &backedRegion{Database: database, stop: m.n.remotes.start(database.Run)}
}

// export passes on the keys for a snapshot or a refill, after the position of a backing tier.
func (m *memoryEngine) export(to journal.Output, tombstones bool) error {
	if b := m.Backing(); b != nil {
		if err := b.Export(to); err != nil {
			return err
		}
	}
	return m.Dataset().Export(to, tombstones)
}

// restoreBacking is given each record of the files or of a refill, before the table is.
func (m *memoryEngine) restoreBacking(kind byte, c *cache.Change) error {
	if b := m.backing.Load(); b != nil {
		return b.Restore(kind, c, b.stage)
	}
	return nil
}

// followPosition is given a mark of the log.
func (m *memoryEngine) followPosition(mark string) error {
	if b := m.Backing(); b != nil {
		return b.Follow(mark[1:])
	}
	return nil
}

// mayKeepFetched reports whether memory may keep what a remote tier has answered. The log does not say so, and that
// would make the copies differ in the stages in which they have to be equal.
func (m *memoryEngine) mayKeepFetched() bool {
	b := m.backing.Load()
	return !m.follows() && (b == nil || b.stage == backing.On)
}

// A BackingView is the keyspace.Backing of an ordered region.
type BackingView struct{ m *memoryEngine }

// Watch calls changed now, and under the exclusive gate whenever the tier has changed.
func (v BackingView) Watch(changed func()) {
	v.m.n.regions.mu.Lock()
	defer v.m.n.regions.mu.Unlock()
	v.m.tierWatchers = append(v.m.tierWatchers, changed)
	changed()
}

// State reports whether the region has the tier, and whether that has been given all keys.
func (v BackingView) State() (backed, whole bool) {
	b := v.m.backing.Load()
	return b != nil, b != nil && b.stage != backing.Copying
}

// NeedsPrimary reports whether only the primary can answer for a key that memory lacks.
func (v BackingView) NeedsPrimary() bool { return v.m.needsPrimary() }

// A Pin is that of package keyspace.
type Pin = interface {
	Fill(e cache.Element, found bool)
	Release()
}

// Pin is that of backing.Database.
func (v BackingView) Pin(key string) Pin {
	b := v.m.Backing()
	if b == nil || !v.m.order.Acts() {
		return nil
	}
	return b.Pins().Pin(key)
}

// Pinned is that of backing.Database.
func (v BackingView) Pinned(key string) (e cache.Element, found, known bool) {
	if b := v.m.Backing(); b != nil {
		return b.Pins().Pinned(key)
	}
	return e, false, false
}

// Crowded is that of backing.Database.
func (v BackingView) Crowded() bool {
	b := v.m.Backing()
	return b != nil && b.Crowded()
}

// IsOnlyAck reports whether a write waits for no peer and no other tier.
func (v BackingView) IsOnlyAck() bool { return !v.m.session && !v.m.through() }

// Scan lists a page of the tier's keys.
func (v BackingView) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	if b := v.m.Backing(); b != nil {
		return b.Scan(ctx, cursor, n)
	}
	return nil, 0, errTierChanged
}

// Count is that of backing.Database.
func (v BackingView) Count(ctx context.Context, match func(key string) bool) (int, error) {
	if b := v.m.Backing(); b != nil {
		return b.Count(ctx, match)
	}
	return 0, errTierChanged
}

// removalsKeptFor is how long a copy keeps tombstones that Valkey has. They answer for a queue that is often empty.
const removalsKeptFor = time.Minute

// orderedStable is region.Settings.Stable for an ordered region.
func (m *memoryEngine) orderedStable() uint64 {
	stable := m.endpoints[0].orderedStable(m.merges())
	if m.Backing() == nil {
		return stable
	}
	kept := cache.StampAt(removalsKeptFor.Milliseconds(), 0).Time
	return max(stable, kept) - kept
}

// isAllBacked is cache.MemoryStatus.Backed.
func (n *Node) isAllBacked() bool {
	memories := n.regions.memories()
	return len(memories) > 0 && !slices.ContainsFunc(memories, func(m *memoryEngine) bool {
		b := m.backing.Load()
		return b == nil || b.stage != backing.On
	})
}
