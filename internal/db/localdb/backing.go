// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"
	"errors"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/journal"
)

// A backedRegion is the backing tier of one region in one stage.
type backedRegion struct {
	*backing.Database
	Name  string // of the auxiliary
	Stage backing.Stage
	stop  context.CancelFunc
}

// Backing returns the remote tier that has all keys of the region, or nil.
func (m *Database) Backing() *backing.Database {
	if b := m.Backed.Load(); b != nil {
		return b.Database
	}
	return nil
}

func (m *Database) SetBacking(name string, tier *backing.Tier, stage backing.Stage) {
	last := m.Backed.Load()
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
	var bound *backing.Database
	if next != nil {
		next.Name, next.Stage, bound = name, stage, next.Database
	}
	m.RegionAdapter.BindBacking(name, bound, stage == backing.On)
	m.Backed.Store(next)
	m.DB.SetTiered(m.HasTiers())
	for _, changed := range m.tierWatchers {
		changed()
	}
}

func (m *Database) openBacking(tier *backing.Tier, stage backing.Stage) *backedRegion {
	var stored uint64
	if stage == backing.Copying { // the policy may go on evicting the earlier keys, and the stage lasts until Valkey has the rest
		stored = cache.StampAt(m.Set.Newest.Load(), 0).Time
	}
	database := tier.Back(m.DB, m.Files, m.RegionAdapter.Generation, stored)
	return &backedRegion{Database: database, stop: m.Set.Process.Remotes.Start(database.Run)}
}

// Export passes on the keys for a snapshot or a refill, after the position of a backing tier.
func (m *Database) Export(to journal.Output, tombstones bool) error {
	if b := m.Backing(); b != nil {
		if err := b.Export(to); err != nil {
			return err
		}
	}
	return m.Keys.Export(to, tombstones)
}

// RestoreBacking is given each record of the files or of a refill, before the table is.
func (m *Database) RestoreBacking(kind byte, c *cache.Change) error {
	if b := m.Backed.Load(); b != nil {
		return b.Restore(kind, c, b.Stage)
	}
	return nil
}

// FollowPosition is given a mark of the log.
func (m *Database) FollowPosition(mark string) error {
	if b := m.Backing(); b != nil {
		return b.Follow(mark[1:])
	}
	return nil
}

// A BackingView is the keyspace.Backing of an ordered region.
type BackingView struct{ Of *Database }

// Watch calls changed now, and under the exclusive gate whenever the tier has changed.
func (v BackingView) Watch(changed func()) {
	v.Of.Set.Creating.Lock()
	defer v.Of.Set.Creating.Unlock()
	v.Of.tierWatchers = append(v.Of.tierWatchers, changed)
	changed()
}

// State reports whether the region has the tier, and whether that has been given all keys.
func (v BackingView) State() (backed, whole bool) {
	b := v.Of.Backed.Load()
	return b != nil, b != nil && b.Stage != backing.Copying
}

// NeedsPrimary reports whether only the primary can answer for a key that memory lacks.
func (v BackingView) NeedsPrimary() bool { return v.Of.RegionAdapter.NeedsPrimary() }

// A Pin is that of package keyspace.
type Pin = interface {
	Fill(e cache.Element, found bool)
	Release()
}

// Pin is that of backing.Database.
func (v BackingView) Pin(key string) Pin {
	b := v.Of.Backing()
	if b == nil || !v.Of.Replicator.Acts() {
		return nil
	}
	return b.Pins().Pin(key)
}

// Pinned is that of backing.Database.
func (v BackingView) Pinned(key string) (e cache.Element, found, known bool) {
	if b := v.Of.Backing(); b != nil {
		return b.Pins().Pinned(key)
	}
	return e, false, false
}

// Crowded is that of backing.Database.
func (v BackingView) Crowded() bool {
	b := v.Of.Backing()
	return b != nil && b.Crowded()
}

// IsOnlyAck reports whether a write waits for no peer and no other tier.
func (v BackingView) IsOnlyAck() bool { return v.Of.RegionAdapter.IsOnlyAck() }

// Scan lists a page of the tier's keys.
func (v BackingView) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	if b := v.Of.Backing(); b != nil {
		return b.Scan(ctx, cursor, n)
	}
	return nil, 0, ErrTierChanged
}

// Count is that of backing.Database.
func (v BackingView) Count(ctx context.Context, match func(key string) bool) (int, error) {
	if b := v.Of.Backing(); b != nil {
		return b.Count(ctx, match)
	}
	return 0, ErrTierChanged
}

var ErrTierChanged = errors.New("the tier has been changed meanwhile")

// HasTiers reports whether a key that memory lacks may be on a disk or a server.
func (m *Database) HasTiers() bool { return m.HasDisks || m.HasRemotes || m.Backing() != nil }

// CheckWhole fails if a backing tier may have keys that memory lacks.
func (m *Database) CheckWhole() error {
	if b := m.Backed.Load(); b != nil && b.Stage != backing.Copying {
		return ErrTierChanged
	}
	return nil
}
