// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"

	"lateral/cache"
)

// A source loads a value, and returns it with its version there (0: none).
type source = func(context.Context) (cache.Value, uint64, error)

func (m *memoryEngine) Load(ctx context.Context, key string, from source) (cache.Element, error) {
	if m.n.closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	if err := m.n.awaitLoaded(ctx, m); err != nil {
		return loadUncached(ctx, key, from, err)
	}
	k := m.flightKey(key, true)
	t := k.t
	e, _, err := m.flights.join(ctx, m.n.done, k, m.peek(key), func(ctx context.Context) (cache.Element, bool, error) {
		// A peer that does not answer is no reason not to ask the source.
		if e, ok, _ := m.ask(ctx, key, t); ok {
			return e, true, nil
		}
		c := cache.Command{Key: key}
		if m.offers() {
			c.Origin, c.Stamp = cache.FromRemote, m.n.loadStamp()
		}
		val, version, err := from(ctx)
		if err != nil {
			return cache.Element{}, false, err
		}
		c.Value = val
		kept, err := m.fill(c, version, t)
		e := cache.Element{Key: key, Value: val, Attr: m.attr, Stamp: c.Stamp, Accessed: c.Stamp.UnixMilli()}
		if kept && version == 0 && !c.Stamp.IsZero() {
			m.offer(e)
		}
		return e, err == nil, err
	})
	return e, err
}

// loadUncached asks the source in place of a region that was not loaded in time.
func loadUncached(ctx context.Context, key string, from source, why error) (cache.Element, error) {
	if ctx.Err() != nil || !errors.Is(why, cache.ErrLoading) {
		return cache.Element{}, why
	}
	val, _, err := from(ctx)
	return cache.Element{Key: key, Value: val}, err
}

// invalidate does not wait in a strict region, where the key is held.
func (m *memoryEngine) invalidate(ctx context.Context, removal cache.Command) error {
	if m.strict == nil || m.n.closed.Load() {
		_, err := m.do(ctx, removal, false)
		return err
	}
	_, err := m.Apply(m.n.now(), removal)
	return err
}
