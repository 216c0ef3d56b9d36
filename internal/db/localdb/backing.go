// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/journal"
)

// A backedRegion is a database's connection to its backing tier, together with the tier's current
// stage.
type backedRegion struct {
	*backing.Database
	Name  string // the name under which the tier is configured
	Stage backing.Stage
	stop  context.CancelFunc
}

// Backing returns the database's backing tier, the remote server that stores all its keys, or nil.
func (m *Database) Backing() *backing.Database {
	if b := m.Backed.Load(); b != nil {
		return b.Database
	}
	return nil
}

// SetBacking attaches a backing tier to the database, changes the stage of the attached tier, or
// detaches it if tier is nil. It then notifies the functions registered with BackingView.Watch.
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
	// While the existing keys are being copied to the tier, treat them as already stored, so that
	// the eviction policy can still evict them. Only keys that change from now on must stay in
	// memory until Valkey has them.
	if stage == backing.Copying {
		stored = cache.StampAt(m.Set.Newest.Load(), 0).Time
	}
	database := tier.Attach(m.DB, m.Files, m.RegionAdapter.Generation, stored)
	return &backedRegion{Database: database, stop: m.Set.Process.Remotes.Start(database.Run)}
}

// Export writes the database to a snapshot or a full sync. It first writes how much of the data the
// backing tier has stored, if there is a tier, and then the keys.
func (m *Database) Export(to journal.Output, tombstones bool) error {
	if b := m.Backing(); b != nil {
		if err := b.Export(to); err != nil {
			return err
		}
	}
	return m.Keys.Export(to, tombstones)
}

// RestoreBacking passes a record from the files or from a full sync to the backing tier, if there
// is one. Call it before the record is applied to the table.
func (m *Database) RestoreBacking(kind byte, c *cache.Change) error {
	if b := m.Backed.Load(); b != nil {
		return b.Restore(kind, c, b.Stage)
	}
	return nil
}

// FollowPosition tells the backing tier how much of the data it has stored, according to a control
// record from the primary's log.
func (m *Database) FollowPosition(mark string) error {
	if b := m.Backing(); b != nil {
		return b.Follow(mark[1:])
	}
	return nil
}

// A BackingView implements keyspace.Backing for a database.
type BackingView struct{ Of *Database }

// Watch calls changed once immediately, and again under the exclusive command lock whenever the
// tier changes.
func (v BackingView) Watch(changed func()) {
	v.Of.Set.Creating.Lock()
	defer v.Of.Set.Creating.Unlock()
	v.Of.tierWatchers = append(v.Of.tierWatchers, changed)
	changed()
}

// State reports whether the database has a backing tier, and whether all keys have been copied to
// it.
func (v BackingView) State() (backed, whole bool) {
	b := v.Of.Backed.Load()
	return b != nil, b != nil && b.Stage != backing.Copying
}

// NeedsPrimary reports whether only the primary can answer for a key that is not in memory.
func (v BackingView) NeedsPrimary() bool { return v.Of.RegionAdapter.NeedsPrimary() }

// A Pin keeps the current value of a key available, even if memory evicts the key. It is the same
// type as keyspace.Pin.
type Pin = interface {
	Fill(e cache.Element, found bool)
	Release()
}

// Pin starts tracking a key that is about to be read from the tier. It returns nil if there is no
// tier or this host is not the primary.
func (v BackingView) Pin(key string) Pin {
	b := v.Of.Backing()
	if b == nil || !v.Of.Replicator.IsActivePrimary() {
		return nil
	}
	return b.Pins().Pin(key)
}

// Pinned returns the current value of a pinned key, if it has one. The last result is false if the
// key is not pinned, or its pin does not know the value.
func (v BackingView) Pinned(key string) (e cache.Element, found, known bool) {
	if b := v.Of.Backing(); b != nil {
		return b.Pins().Pinned(key)
	}
	return e, false, false
}

// Crowded reports whether a writer has to wait for the tier before its next write.
func (v BackingView) Crowded() bool {
	b := v.Of.Backing()
	return b != nil && b.NeedsBackpressure()
}

// IsOnlyAck reports whether a write has to wait for nothing but the backing tier: no peer and no
// other tier.
func (v BackingView) IsOnlyAck() bool { return v.Of.RegionAdapter.IsOnlyAck() }

// Scan lists a page of the tier's keys.
func (v BackingView) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	if b := v.Of.Backing(); b != nil {
		return b.Scan(ctx, cursor, n)
	}
	return nil, 0, ErrTierChanged
}

// Count returns the number of matching keys in the tier.
func (v BackingView) Count(ctx context.Context, match func(key string) bool) (int, error) {
	if b := v.Of.Backing(); b != nil {
		return b.Count(ctx, match)
	}
	return 0, ErrTierChanged
}

var ErrTierChanged = errors.New("the tier has been changed meanwhile")

// HasTiers reports whether a key that is not in memory may be on a disk or a remote server.
func (m *Database) HasTiers() bool { return m.HasDisks || m.HasRemotes || m.Backing() != nil }

// CheckAllKeysInMemory returns ErrTierChanged if a backing tier may hold keys that are not in memory.
func (m *Database) CheckAllKeysInMemory() error {
	if b := m.Backed.Load(); b != nil && b.Stage != backing.Copying {
		return ErrTierChanged
	}
	return nil
}
