// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"
	"errors"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/db/backing"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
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
// m may be nil.
func (m *Database) Backing() *backing.Database {
	if m == nil {
		return nil
	}
	if b := m.Backed.Load(); b != nil {
		return b.Database
	}
	return nil
}

// IsFullyBacked reports whether a backing tier has received all keys, so that any key may be evicted.
// m may be nil.
func (m *Database) IsFullyBacked() bool {
	if m == nil {
		return false
	}
	b := m.Backed.Load()
	return b != nil && b.Stage == backing.On
}

// IsTierFull reports whether the keys in the backing tier exceed the database's own memory limit.
func (m *Database) IsTierFull() bool {
	b := m.Backing()
	return b != nil && b.Full()
}

// SetBacking attaches a backing tier to the database, changes the stage of the attached tier, or
// detaches it if tier is nil. It then notifies the functions registered with Watch.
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
	var bound db.Tier // stays a nil interface without a tier
	if next != nil {
		next.Name, next.Stage, bound = name, stage, next.Database
	}
	m.DB.SetTier(m.Set.Process.Now(), bound, stage == backing.On)
	m.Backed.Store(next)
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
	database := tier.Attach(m.DB, m.files, stored)
	return &backedRegion{Database: database, stop: m.Set.Process.Remotes.Start(database.Run)}
}

// RestoreBacking passes a record from the files or from a full sync to the backing tier, if there
// is one. Call it before the record is applied to the table. m may be nil.
func (m *Database) RestoreBacking(kind byte, c *cache.Change) error {
	if m == nil {
		return nil
	}
	if b := m.Backed.Load(); b != nil {
		return b.Restore(kind, c, b.Stage)
	}
	return nil
}

var ErrTierChanged = errors.New("the tier has been changed meanwhile")

// CheckAllKeysInMemory returns ErrTierChanged if a backing tier may hold keys that are not in memory.
func (m *Database) CheckAllKeysInMemory() error {
	if b := m.Backed.Load(); b != nil && b.Stage != backing.Copying {
		return ErrTierChanged
	}
	return nil
}

// The methods from here to Count implement keyspace.Backing, together with NeedsPrimary.

// Watch calls changed once immediately, and again under the exclusive command lock whenever the
// tier changes.
func (m *Database) Watch(changed func()) {
	m.Set.Creating.Lock()
	defer m.Set.Creating.Unlock()
	m.tierWatchers = append(m.tierWatchers, changed)
	changed()
}

// State reports whether the database has a backing tier, and whether all keys have been copied to
// it.
func (m *Database) State() (backed, whole bool) {
	b := m.Backed.Load()
	return b != nil, b != nil && b.Stage != backing.Copying
}

// A Pin keeps the current value of a key available, even if memory evicts the key. It is the same
// type as keyspace.Pin.
type Pin = interface {
	Fill(e cache.Element, found bool)
	Release()
}

// Pin starts tracking a key that is about to be read from the tier. It returns nil if there is no
// tier or this host is not the primary.
func (m *Database) Pin(key string) Pin {
	b := m.Backing()
	if b == nil || !m.Replicator.IsActivePrimary() {
		return nil
	}
	return b.Pins().Pin(key)
}

// Pinned returns the current value of a pinned key, if it has one. The last result is false if the
// key is not pinned, or its pin does not know the value.
func (m *Database) Pinned(key string) (e cache.Element, found, known bool) {
	if b := m.Backing(); b != nil {
		return b.Pins().Pinned(key)
	}
	return e, false, false
}

// Crowded reports whether a writer has to wait for the tier before its next write.
func (m *Database) Crowded() bool {
	b := m.Backing()
	return b != nil && b.NeedsBackpressure()
}

// Scan lists a page of the tier's keys.
func (m *Database) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	if b := m.Backing(); b != nil {
		return b.Scan(ctx, cursor, n)
	}
	return nil, 0, ErrTierChanged
}

// Count returns the number of matching keys in the tier.
func (m *Database) Count(ctx context.Context, match func(key string) bool) (int, error) {
	if b := m.Backing(); b != nil {
		return b.Count(ctx, match)
	}
	return 0, ErrTierChanged
}

// A write from a Go program or the HTTP API may depend on the current value of a key that only the
// backing tier has. The primary reads and pins that key before it takes the command lock, as it
// does for Redis commands.

// pinFor pins the key of c if the write depends on its current value, the database has a backing
// tier, and this host is the primary. Otherwise it returns nil.
func (m *Database) pinFor(c *cache.Command) *backing.Pin {
	b := m.Backing()
	if b == nil || !commands.Depends(c) || !m.Replicator.IsActivePrimary() {
		return nil
	}
	return b.Pins().Pin(c.Key)
}

func (m *Database) fillPin(ctx context.Context, pin *backing.Pin, key string) (err error) {
	e, found := m.Keys.Table.PeekLive(m.Set.Process.Now(), key)
	if !found {
		e, found, err = m.Search(ctx, key, false)
	}
	if err == nil {
		pin.Fill(e, found)
	}
	return err
}

// CheckPinned returns commands.ErrUnfetched if the database has a backing tier, and the key is
// neither in memory nor pinned (fetched from the tier in advance). A write that depends on the
// key's value calls it under the command lock.
//
// The pin may be missing because this host has only just become the primary or got the tier, or
// because the pin could not track a change.
func (m *Database) CheckPinned(key string) error {
	b := m.Backing()
	if b == nil {
		return nil
	}
	_, _, known := b.Pins().Pinned(key)
	_, held := m.Keys.Table.PeekLive(m.Set.Process.Now(), key)
	if known || held {
		return nil
	}
	return commands.ErrUnfetched
}

// Write runs a command on the primary. If the command depends on the key's value, it first fetches
// and pins that value from the backing tier. It retries if the pin turns out to be missing.
func (m *Database) Write(ctx context.Context, here commands.Region, c *cache.Command) (cache.Reply, error) {
	for {
		rep, err := m.writeOnce(ctx, here, c)
		if err != commands.ErrUnfetched {
			return rep, err
		}
		if ctx.Err() != nil {
			return rep, context.Cause(ctx)
		}
	}
}

func (m *Database) writeOnce(ctx context.Context, here commands.Region, c *cache.Command) (cache.Reply, error) {
	if pin := m.pinFor(c); pin != nil {
		defer pin.Release()
		if err := m.fillPin(ctx, pin, c.Key); err != nil {
			return cache.Reply{}, err
		}
	}
	return commands.Write(ctx, m.Replicator, here, c)
}

// A resumedWrite is a forwarded request that is running again after its key has been fetched from
// the backing tier, with the error of that fetch. It is guarded by the command lock.
type resumedWrite struct {
	request *replication.Request
	err     error
}

// Prepare postpones a forwarded write that depends on its key's value, until that value has been
// fetched from the backing tier and pinned.
func (m *Database) Prepare(request *replication.Request, c *cache.Command) (postponed bool, err error) {
	if m.resumed.request == request {
		return false, m.resumed.err
	}
	if _, held := m.Keys.Table.PeekLive(m.Set.Process.Now(), c.Key); held {
		return false, nil
	}
	pin, key := m.pinFor(c), c.Key
	if pin == nil {
		return false, nil
	}
	var failure error
	request.PostponeFor(func() { failure = m.fillPin(m.Set.Process.Life, pin, key) }, func(resume func()) {
		m.resumed = resumedWrite{request, failure}
		resume()
		m.resumed = resumedWrite{}
		pin.Release()
	})
	return true, nil
}

// removalsKeptFor is how much longer a database with a backing tier keeps its tombstones. While a
// tombstone exists, a read of the removed key, such as a queue that is often empty, does not have
// to go to the tier.
const removalsKeptFor = time.Minute

// Stable returns the stamp time up to which the database's tombstones may be purged, or 0.
func (m *Database) Stable() uint64 {
	if m.Replicator == nil {
		return 0
	}
	settled := m.Replicator.Ticks.Settled()
	if m.Backing() == nil {
		return settled
	}
	kept := cache.StampAt(removalsKeptFor.Milliseconds(), 0).Time
	return max(settled, kept) - kept
}
