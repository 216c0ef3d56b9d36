// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/region"
)

// Do carries out a command on the region that it names.
func (n *Node) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if n.closed.Load() { // else a region might be made still
		return cache.Reply{}, cache.ErrClosed
	}
	b, err := n.regions.get(c.Region)
	if err != nil {
		return cache.Reply{}, err
	}
	return b.Do(ctx, &c)
}

// Do carries out a command, once the region is loaded. A Get or a Touch that memory cannot answer
// asks the region's auxiliaries; a write waits for the acknowledgements that it is to have.
func (b *Region) Do(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	if c.Origin == cache.Application && !b.LoadedNow() && !b.n.closed.Load() {
		if err := b.AwaitLoaded(ctx); err != nil {
			return cache.Reply{}, err
		}
	}
	return b.DoLoaded(ctx, c)
}

// DoLoaded is Do for a caller that has asked Loaded itself, and must not wait in the middle of a
// transaction.
func (b *Region) DoLoaded(ctx context.Context, c *cache.Command) (rep cache.Reply, err error) {
	if b.n.closed.Load() {
		return rep, cache.ErrClosed
	}
	if err := b.refuses(c); err != nil {
		return rep, err
	}
	if b.exact != nil {
		return b.exact.do(ctx, *c)
	}
	if c.Op == cache.Take {
		e, found, err := b.take(ctx, c)
		return cache.Reply{Found: found, Element: e, Stamp: e.Stamp}, err
	}
	if c.Op == cache.Get && c.Origin != cache.LocalOnly && b.digest != nil {
		if t, err := tokenOf(ctx, c.Token); err != nil || !t.IsZero() {
			if err != nil {
				return rep, err
			}
			e, found, err := b.current(ctx, c.Key, t)
			return cache.Reply{Found: found, Element: e}, err
		}
	}
	reads, now := c.Op == cache.Get || c.Op == cache.Touch, b.n.now()
	if b.strict != nil {
		rep, err = b.strictApply(now, *c)
	} else if !reads || !b.bypassAt(now) {
		rep, err = b.perform(now, c)
	} else if c.Op == cache.Get {
		b.outage.bypassed.Add(1)
	}
	if err == nil && c.Origin == cache.Application {
		err = b.await(ctx, c.Op, c.Acks, now)
	}
	if !reads || rep.Found || err != nil || c.Origin == cache.LocalOnly {
		return rep, err
	}
	e, found, err := b.Find(ctx, c.Key)
	if c.Op == cache.Touch {
		return cache.Reply{Found: found, Stamp: e.Stamp}, err
	}
	return cache.Reply{Found: found, Element: e}, err
}

// PutText is Do for a put that waits for nothing. After false the caller has to use Do.
func (b *Region) PutText(key, value string) bool {
	const small = 4 << 10 // copying more in vain would cost more than this saves
	return b.InPlace() && b.acks == cache.NoAcks && b.Direct() && b.Writable() && b.LoadedNow() && value != "" && len(key)+len(value) <= small &&
		b.PutBytes(b.n.now(), key, value, nil, false)
}

// WatchRegion opens a queue of at most room events of a region.
func (n *Node) WatchRegion(name string, room int) (*region.Watcher, error) {
	if room < 1 || room > region.MaxWatch {
		return nil, fmt.Errorf("watch region %s: room for %d events; it has to be 1 to %d", name, room, region.MaxWatch)
	}
	b, err := n.regions.get(name)
	if err != nil {
		return nil, err
	}
	return b.Watch(room), nil
}
