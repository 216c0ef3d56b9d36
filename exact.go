// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/app/node"
	"lateral/internal/regions/exact"
)

// ErrLockLost says that a lock has expired or was removed; another caller may hold it.
var ErrLockLost = errors.New("lock is no longer held")

// A Lock is a key of a region with Mode=ordered or Mode=exact that one caller in the cluster holds for
// a limited time. It excludes, and is excluded by, SET key value NX of Redis clients. In an ordered
// region of two hosts, each can have a holder once a partition has outlasted TakeoverAfter.
type Lock struct {
	b     *node.Region
	key   string
	stamp cache.Stamp
}

func lockAttributes(b *node.Region, ttl time.Duration) (*cache.Attributes, error) {
	if ttl < time.Millisecond {
		return nil, fmt.Errorf("region %s: a lock lasts at least 1ms, not %v", b.Name(), ttl)
	}
	return &cache.Attributes{MaxLife: ttl, MaxIdle: -1}, b.CheckAtomic()
}

// TryLock takes a lock unless the key exists. The lock lasts for at least ttl from the start of
// the call. After cache.ErrInDoubt the key may stay locked for that long.
func (r *Region[V]) TryLock(ctx context.Context, key string, ttl time.Duration) (l *Lock, ok bool, err error) {
	attr, err := lockAttributes(r.b, ttl)
	if err != nil {
		return nil, false, err
	}
	rep, err := r.do(ctx, cache.Command{Op: cache.PutIfAbsent, Key: key, Value: cache.Value{Bytes: rand.Text()}, Attr: attr})
	if err != nil || rep.Found {
		return nil, false, err
	}
	return &Lock{r.b, key, rep.Stamp}, true, nil
}

// Lock is TryLock that waits until the key is free or ctx ends. Waiters are served in no order.
func (r *Region[V]) Lock(ctx context.Context, key string, ttl time.Duration) (*Lock, error) {
	changed, stop, err := r.b.Changes(key)
	if err != nil {
		return nil, err
	}
	defer stop()
	for {
		if l, ok, err := r.TryLock(ctx, key, ttl); ok || err != nil {
			return l, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
		case <-time.After(time.Second): // to report a lost majority or a closed node
		}
	}
}

// Fence returns the fencing token, which is larger than that of every earlier holder. A resource
// that refuses smaller tokens than it has seen is safe from a holder that outlasts its lock.
// In an ordered region, the tokens of the two sides of a partition are in the order of their clocks.
func (l *Lock) Fence() int64 { return exact.Fence(l.stamp) }

// Extend makes the lock last for ttl from now. Its token stays.
func (l *Lock) Extend(ctx context.Context, ttl time.Duration) error {
	attr, err := lockAttributes(l.b, ttl)
	if err != nil {
		return err
	}
	return l.do(ctx, cache.Expire, attr)
}

// Unlock releases the lock. It never removes that of a later holder.
func (l *Lock) Unlock(ctx context.Context) error { return l.do(ctx, cache.Remove, nil) }

func (l *Lock) do(ctx context.Context, op cache.Op, attr *cache.Attributes) error {
	rep, err := l.b.Do(ctx, &cache.Command{Op: op, Key: l.key, Attr: attr, Seen: &l.stamp})
	if rep.Conflict {
		return fmt.Errorf("region %s, key %q: %w", l.b.Name(), l.key, ErrLockLost)
	}
	return err
}

// Modify replaces the value of a key in an ordered or exact region by what fn makes of it, atomically
// for the whole cluster, and returns the new value. fn is called again if the key was written in
// between. The value gets the region's lifetime, as by Put.
func (r *Region[V]) Modify(ctx context.Context, key string, fn func(old V, found bool) (V, error)) (V, error) {
	var zero V
	if err := r.b.CheckAtomic(); err != nil {
		return zero, err
	}
	rep, err := r.do(ctx, cache.Command{Op: cache.Get, Key: key})
	for err == nil {
		v, put := zero, cache.Command{Op: cache.Put, Key: key, Seen: new(rep.Element.Stamp)}
		if rep.Found {
			if v, _, err = r.value(rep.Element); err != nil {
				break
			}
		}
		if v, err = fn(v, rep.Found); err != nil {
			break
		}
		if put.Value, err = r.encode(key, v); err != nil {
			break
		}
		if rep, err = r.do(ctx, put); err == nil && !rep.Conflict {
			return v, nil
		}
	}
	return zero, err
}

// Recover returns what may be lost if a region with Mode=exact that has no majority goes on with
// this node's copy, and with confirm makes it do so. Make sure first that the missing members
// have ended. It fails if the group works, or if a reachable member has a newer copy.
func (n *Node) Recover(ctx context.Context, region string, confirm bool) (risk string, err error) {
	return n.n.Recover(ctx, region, confirm)
}
