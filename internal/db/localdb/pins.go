// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
)

// A write of a Go program or of the HTTP API may depend on a key that only the backing tier has. The primary pins that
// key before it takes the gate, as it does for Redis commands.

// pinFor returns nil unless a write needs a pin on this host.
func (m *Database) pinFor(c *cache.Command) *backing.Pin {
	b := m.Backing()
	if b == nil || !commands.Depends(c) || !m.Replicator.Acts() {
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

// CheckPinned precedes the read of such a write under the gate. The pin may be missing because the role or the tier has
// come in between, or because it could not follow a change.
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

// Write is commands.Write with such a pin.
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

// A resumedWrite is the request that has waited for its pin, while it runs. The gate guards it.
type resumedWrite struct {
	request *replication.Request
	err     error
}

// Prepare postpones a forwarded write until its key is pinned.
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
