// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/commands"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/loads"
)

// This file looks for a key that is not in memory: in the backing tier, or in a Go program's data source.

// NeedsPrimary reports whether this replica must ask the primary about a key that is not in its memory.
// The primary writes to the backing tier in the background, so only the primary knows whether the tier
// is up to date.
func (m *Database) NeedsPrimary() bool { return m.Backing() != nil && m.Replicator.Follows() }

// maxSearches limits the attempts to find a key that is written and evicted again during each attempt.
const maxSearches = 16

// Search looks for a key in the backing tier, if there is one. If mayWait is false, the caller may hold the
// command lock, so Search neither asks the primary nor waits for another caller's search.
func (m *Database) Search(ctx context.Context, key string, mayWait bool) (e cache.Element, found bool, err error) {
	if m.Backing() == nil {
		return e, false, nil
	}
	if mayWait && m.NeedsPrimary() {
		rep, err := commands.Forward(ctx, m.Replicator, m.Keys.Name, &cache.Command{Op: cache.Get, Key: key})
		return rep.Element, rep.Found, err
	}
	peek := m.peeker(key)
	for range maxSearches {
		generation, ticket := m.DB.Generation(key), m.DB.Ticket(key)
		fetch := func(ctx context.Context) (cache.Element, bool, error) { return m.fetch(ctx, key, ticket) }
		if mayWait {
			e, found, err = m.Flights.Join(ctx, m.Set.Process.Done, loads.FlightKey{Key: key, Ticket: ticket}, peek, fetch)
		} else {
			e, found, err = fetch(ctx)
		}
		// Turning the tier off closes its connections, which fails the reads in flight. Memory holds all
		// keys by then.
		if found || (err != nil && m.Backing() != nil) {
			return e, found, err
		}
		// The search may have missed a key that moved meanwhile: a write brings it from the tier into
		// memory, and an eviction moves it back. Check memory again, and retry if the key has changed.
		if e, found = peek(); found {
			return e, true, nil
		}
		if m.DB.Generation(key) == generation {
			break
		}
	}
	return cache.Element{}, false, nil
}

func (m *Database) peeker(key string) func() (cache.Element, bool) {
	return func() (cache.Element, bool) { return m.Keys.Table.PeekLive(m.Set.Process.Now(), key) }
}

// fetch reads a key from the backing tier, and keeps it in memory if this host may. ticket must have been
// taken before the call.
func (m *Database) fetch(ctx context.Context, key string, ticket loads.Ticket) (cache.Element, bool, error) {
	b := m.Backing()
	if b == nil {
		return cache.Element{}, false, nil
	}
	e, found, err := b.Fetch(ctx, key)
	if !found {
		return cache.Element{}, false, err
	}
	now := m.Set.Process.Now()
	if rec, _ := m.Keys.Table.Lookup(key); e.Stamp.Before(rec.Stamp) || collection.Over(&e.Value, now) {
		return cache.Element{}, false, nil
	}
	// The log does not record fetches, so other hosts would not have the value. A replica must therefore
	// not keep it, nor any host while the tier is being turned on or off.
	err = m.DB.NoteFetched(now, &e, ticket, !m.IsReplica() && m.IsFullyBacked())
	return e, collection.DropExpired(&e, now), err
}

// Load reads a key that is not in memory from the backing tier or, failing that, from a Go program's data
// source. Concurrent callers share one load.
func (m *Database) Load(ctx context.Context, key string, from loads.Source) (cache.Element, error) {
	k := loads.FlightKey{Key: key, Ticket: m.DB.Ticket(key), FromSource: true}
	e, _, err := m.Flights.Join(ctx, m.Set.Process.Done, k, m.peeker(key), func(ctx context.Context) (cache.Element, bool, error) {
		// Ignore errors: an unreachable tier must not keep us from loading from the source.
		if e, found, _ := m.Search(ctx, key, true); found {
			return e, true, nil
		}
		value, version, err := from(ctx)
		if err == nil {
			err = m.DB.Fill(m.Set.Process.Now(), key, value, version, k.Ticket)
		}
		return cache.Element{Key: key, Value: value, Attr: m.Keys.Table.Attributes().Default}, err == nil, err
	})
	return e, err
}
