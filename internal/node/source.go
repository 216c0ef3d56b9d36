// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"

	"lateral/cache"
	"lateral/internal/region"
)

// Load is Find, and if nothing is found loads the value from its source, whose
// version it returns as well (0: none).
func (b *Region) Load(ctx context.Context, key string, from func(context.Context) (cache.Value, uint64, error)) (cache.Element, error) {
	if b.n.closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	if b.exact != nil {
		return cache.Element{}, b.exact.unsupported("GetOrLoad")
	}
	if err := b.AwaitLoaded(ctx); err != nil {
		return loadUncached(ctx, key, from, err)
	}
	k := b.flightKey(key, true)
	t := k.t
	e, _, err := b.flights.join(ctx, b.n.done, k, b.peek(key), func(ctx context.Context) (cache.Element, bool, error) {
		// A peer that does not answer is no reason not to ask the source.
		if e, ok, _ := b.ask(ctx, key, t); ok {
			return e, true, nil
		}
		c := cache.Command{Key: key}
		if b.offers() {
			c.Origin, c.Stamp = cache.FromRemote, b.n.loadStamp()
		}
		val, version, err := from(ctx)
		if err != nil {
			return cache.Element{}, false, err
		}
		c.Value = val
		kept, err := b.fill(c, version, t)
		e := cache.Element{Key: key, Value: val, Attr: b.attr, Stamp: c.Stamp, Accessed: c.Stamp.UnixMilli()}
		if kept && version == 0 && !c.Stamp.IsZero() {
			b.offer(e)
		}
		return e, err == nil, err
	})
	return e, err
}

// loadUncached asks the source in place of a region that was not loaded in time.
func loadUncached(ctx context.Context, key string, from func(context.Context) (cache.Value, uint64, error), why error) (cache.Element, error) {
	if ctx.Err() != nil || !errors.Is(why, cache.ErrLoading) {
		return cache.Element{}, why
	}
	val, _, err := from(ctx)
	return cache.Element{Key: key, Value: val}, err
}

// Change runs fn, which changes a key at its source and returns the key's version there
// (0: none), and invalidates the key after it: here and at the peers, and whatever
// becomes of ctx. Where fn fails, nothing has changed unless uncertain says so of its error, or it
// panics. In a strict region the key is in no memory meanwhile.
func (b *Region) Change(ctx context.Context, key string, fn func(context.Context) (uint64, error), uncertain func(error) bool) (err error) {
	c := cache.Command{Op: cache.Remove, Key: key}
	if err := b.Check(c); err != nil { // not after it is committed
		return err
	}
	if b.n.closed.Load() {
		return cache.ErrClosed
	}
	if err := b.refuses(&c); err != nil {
		return err
	}
	if err := b.AwaitLoaded(ctx); err != nil {
		return err
	}
	if b.strict != nil {
		release, err := b.hold(ctx, key)
		if err != nil {
			return fmt.Errorf("region %s, key %q: %w", b.Name(), key, err)
		}
		defer release()
	}
	invalidate := true
	defer func() {
		if !invalidate {
			return
		}
		if ierr := b.invalidate(context.WithoutCancel(ctx), &c); ierr != nil {
			err = errors.Join(err, fmt.Errorf("region %s, key %q: its source was changed, but %w", b.Name(), key, ierr))
		}
	}()
	version, err := fn(ctx)
	if err == nil && version != 0 && !cache.IsPrefix(key) {
		c.Value = region.VersionValue(version)
	}
	invalidate = err == nil || uncertain(err)
	return err
}

// invalidate is the second half of Change. In a strict region the key is held, so
// there is nothing to wait for.
func (b *Region) invalidate(ctx context.Context, c *cache.Command) error {
	if b.strict == nil || b.n.closed.Load() {
		_, err := b.DoLoaded(ctx, c)
		return err
	}
	_, err := b.Apply(b.n.now(), *c)
	return err
}
