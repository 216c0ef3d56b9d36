// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
)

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
	e, found := m.RegionAdapter.Peek(m.Set.Process.Now(), key)
	if !found {
		e, found, err = m.RegionAdapter.Search(ctx, key, false)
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
	_, held := m.RegionAdapter.Peek(m.Set.Process.Now(), key)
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
	if _, held := m.RegionAdapter.Peek(m.Set.Process.Now(), c.Key); held {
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
