// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/db/backing/shadow"
	"lateral/internal/regions/region"
	"lateral/internal/storage/remote"
)

// A backedRegion is the backing tier of one region in one stage.
type backedRegion struct {
	*backing.Database
	tier  *regionTier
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
	case m.ownBacking.server != nil:
		m.setBacking(m.ownBacking.name, m.ownBacking.server, backing.On)
	case state.server != nil && state.Covers(m.Name()):
		m.setBacking(cmp.Or(state.Auxiliary, defaultTierName), state.server, state.Stage)
	default:
		m.setBacking("", nil, backing.Off)
	}
}

// defaultTierName is the one that a ccf file gives the tier without a class.
const defaultTierName = "VC"

func (m *memoryEngine) setBacking(name string, server *remoteServer, stage backing.Stage) {
	last := m.backing.Load()
	var next *backedRegion
	switch {
	case server == nil && last == nil:
		return
	case server == nil:
		last.Release()
	case last != nil && last.tier.s == server:
		next = new(*last)
	default:
		next = m.openBacking(name, server, last)
	}
	var bound region.Backing
	if next != nil {
		next.stage, bound = stage, next.Database
	}
	m.SetBacking(m.n.now(), name, bound, stage == backing.On)
	if next != nil && next.stop == nil {
		next.start(&m.n.remotes)
	}
	m.backing.Store(next)
	m.db.SetTiered(m.hasTiers())
	if last != nil && last.tier.s != server {
		last.Discard()
		last.stop()
	}
	for _, changed := range m.tierWatchers {
		changed()
	}
}

// openBacking opens the backing tier of a region. last is the one that it replaces, or nil.
func (m *memoryEngine) openBacking(name string, server *remoteServer, last *backedRegion) *backedRegion {
	t := &regionTier{name: name, s: server, Tier: server.Tier(remote.TierConfig{Region: m.Name(), ByStamp: true, Attr: m.attr, Hear: tierView{m}, Owner: tierOwner{m}})}
	b := &backedRegion{tier: t, Database: backing.New(backing.Config{Tier: t.Tier, DB: m.db, Files: m.files, Order: m.order, Generation: m.Generation, Now: m.n.now})}
	switch {
	case last != nil:
		b.Succeed(last.Database)
	case m.files != nil:
		shadow.AppendBegin(m.files) // without effect while the files are read; see startFiles
	}
	return b
}

// start follows SetBacking, since the tier compares memory with the server through that binding.
func (b *backedRegion) start(rs *remotes) {
	var life context.Context
	life, b.stop = context.WithCancel(rs.life)
	b.tier.s.start()
	b.Attach()
	database := b.Database
	rs.run(func() { database.Run(life) })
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
	if b == nil {
		return nil
	}
	pin := b.Pin(key)
	if pin == nil {
		return nil
	}
	return pin
}

// Pinned is that of backing.Database.
func (v BackingView) Pinned(key string) (e cache.Element, found, known bool) {
	if b := v.m.Backing(); b != nil {
		return b.Pinned(key)
	}
	return e, false, false
}

// Crowded is that of backing.Database.
func (v BackingView) Crowded() bool {
	b := v.m.Backing()
	return b != nil && b.Crowded()
}

// Scan is that of remote.Tier.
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

// tierOwner is the remote.Owner of a region.
type tierOwner struct{ *memoryEngine }

func (o tierOwner) Term() context.Context {
	if term := backing.CurrentTerm(o.order); term != nil {
		return term.Context()
	}
	return nil
}

var errNoLease = errors.New("this host is no current copy")

func (o tierOwner) AwaitCommit(ctx context.Context) error {
	err := o.order.AwaitRead(ctx, o.order.UncommittedAny())
	if err == nil && !o.order.Current() {
		return errNoLease
	}
	return err
}

func (o tierOwner) Outdate(key string, version cache.Stamp) {
	entered := o.order.Join()
	if entered {
		defer o.order.Leave()
		o.db.Outdate(o.n.now(), key, version)
	}
}

func (o tierOwner) Entries(yield func(cache.Element) bool) { o.Each(yield) }

// removalsKeptFor is how long a copy keeps the tombstones that it would have to write as the next primary. It
// outlasts a takeover.
const removalsKeptFor = time.Minute

// orderedStable is region.Settings.Stable for an ordered region.
func (m *memoryEngine) orderedStable() uint64 {
	stable := m.endpoints[0].orderedStable()
	if m.Backing() == nil {
		return stable
	}
	kept := cache.StampAt(removalsKeptFor.Milliseconds(), 0).Time
	return max(stable, kept) - kept
}
