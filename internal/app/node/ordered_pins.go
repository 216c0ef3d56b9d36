// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/db/order"
	"lateral/internal/db/order/commands"
)

// A write of a Go program or of the HTTP API may depend on a key that only the backing tier has. The primary pins that
// key before it takes the gate, as it does for Redis commands.

// pinFor returns nil unless a write needs a pin on this host.
func (m *memoryEngine) pinFor(c *cache.Command) *backing.Pin {
	b := m.Backing()
	if b == nil || !commands.Depends(c) || !m.order.Acts() {
		return nil
	}
	return b.Pins().Pin(c.Key)
}

func (m *memoryEngine) fillPin(ctx context.Context, pin *backing.Pin, key string) (err error) {
	e, found := m.Peek(m.n.now(), key)
	if !found {
		e, found, err = m.find(ctx, key, false)
	}
	if err == nil {
		pin.Fill(e, found)
	}
	return err
}

// checkPinned precedes the read of such a write under the gate. The pin may be missing because the role or the tier has
// come in between, or because it could not follow a change.
func (m *memoryEngine) checkPinned(key string) error {
	b := m.Backing()
	if b == nil {
		return nil
	}
	_, _, known := b.Pins().Pinned(key)
	_, held := m.Peek(m.n.now(), key)
	if known || held {
		return nil
	}
	return commands.ErrUnfetched
}

// write is commands.Write with such a pin.
func (m *memoryEngine) write(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	for {
		rep, err := m.writeOnce(ctx, c)
		if err != commands.ErrUnfetched {
			return rep, err
		}
		if ctx.Err() != nil {
			return rep, context.Cause(ctx)
		}
	}
}

func (m *memoryEngine) writeOnce(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	if pin := m.pinFor(c); pin != nil {
		defer pin.Release()
		if err := m.fillPin(ctx, pin, c.Key); err != nil {
			return cache.Reply{}, err
		}
	}
	return commands.Write(ctx, m.order, requestCopy{m}, c)
}

// A resumedWrite is the request that has waited for its pin, while it runs. The gate guards it.
type resumedWrite struct {
	request *order.Request
	err     error
}

func (r requestCopy) Prepare(request *order.Request, c *cache.Command) (postponed bool, err error) {
	if r.resumed.request == request {
		return false, r.resumed.err
	}
	if _, held := r.Peek(r.n.now(), c.Key); held {
		return false, nil
	}
	pin, key := r.pinFor(c), c.Key
	if pin == nil {
		return false, nil
	}
	var failure error
	request.PostponeFor(func() { failure = r.fillPin(r.n.life, pin, key) }, func(resume func()) {
		r.resumed = resumedWrite{request, failure}
		resume()
		r.resumed = resumedWrite{}
		pin.Release()
	})
	return true, nil
}
