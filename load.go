// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/storage/loads"
)

// GetOrLoad returns the value of a key from memory or from the region's auxiliaries. If neither has
// the key, it calls load and caches the result in memory.
//
// Concurrent callers on this node share one call of load per key. A caller returns early when its
// ctx is done. The context passed to load carries the values of the first caller's context, and is
// canceled when no caller is waiting any more. An error from load is returned to all callers and is
// not cached. If load panics, the caller that supplied it panics with a *PanicError, and the other
// callers receive that error. Close does not wait for a load that ignores its context.
//
// A value read before an invalidation is never cached after it. If the key is removed, updated or
// put during the load, on this node or by a peer whose change has arrived, the loaded value is
// returned but not cached (see Stats.RejectedFills). A caller that asks after such a change gets
// the result of a load that began after the change.
//
// Loading is not a write. In an ordered or replicated region, the loaded value stays on this node,
// and any write by a peer replaces it. Use Put to share a value with peers. In situations where Get
// would fail with cache.ErrLoading, the value comes from load and is not cached.
func (r *Region[V]) GetOrLoad(ctx context.Context, key string, load func(ctx context.Context) (V, error)) (V, error) {
	return r.GetOrLoadVersion(ctx, key, func(ctx context.Context) (V, uint64, error) {
		v, err := load(ctx)
		return v, 0, err
	})
}

// GetOrLoadVersion returns the value of a key and loads it on a miss, with protection against data
// sources whose replicas lag behind. Along with the value, load returns its version at the source:
// a number that grows with every change of the key, or 0 for none. If a newer version is already
// known from UpdateVersion, RemoveVersion or another load, the value is returned but not cached.
// All rules of [Region.GetOrLoad] apply too.
//
// A region remembers a key's version until a day has passed or it has recorded the versions of
// 65,536 other keys, and possibly longer. Once the version is forgotten, a value from a lagging
// replica may be cached again, until the key is next removed or expires.
func (r *Region[V]) GetOrLoadVersion(ctx context.Context, key string, load func(ctx context.Context) (v V, version uint64, err error)) (v V, err error) {
	if key, err = r.b.KeyToWrite(key); err != nil {
		return v, err
	}
	var e cache.Element
	ok := r.b.LoadedNow() && r.b.WrittenMode() != coherence.Exact // an exact region refuses below
	if ok {
		e, ok = r.b.Get(r.now(), key)
	}
	if !ok || !r.b.Committed(key) {
		e, err = r.b.Load(ctx, key, func(ctx context.Context) (val cache.Value, version uint64, err error) {
			v, version, err := load(ctx)
			if err == nil {
				val, err = r.encode(key, v)
			}
			return val, version, err
		})
		if err != nil {
			return v, err
		}
	}
	v, _, err = r.value(e)
	return v, err
}

// Update changes a key at its data source and then invalidates it. fn commits the change, and after
// it returns, the key is removed on this node and its peers, as with Remove. In the opposite order,
// the old value could be loaded again between the two steps.
//
// If fn returns an error, Update assumes that nothing was changed, and invalidates nothing. The
// exception is an unknown outcome: fn panics, or its error wraps ErrOutcomeUnknown, a context
// error, a network error or an unexpected end of stream. Then the key is invalidated, which costs
// at most one extra load. The invalidation also takes place if ctx is done after fn has returned.
func (r *Region[V]) Update(ctx context.Context, key string, fn func(ctx context.Context) error) error {
	return r.UpdateVersion(ctx, key, func(ctx context.Context) (uint64, error) { return 0, fn(ctx) })
}

// UpdateVersion calls fn to change a key at its data source, and then invalidates the key under the
// rules of [Region.Update]. fn returns the key's new version at the source, so that
// GetOrLoadVersion does not cache older values afterwards. See also [Region.RemoveVersion].
func (r *Region[V]) UpdateVersion(ctx context.Context, key string, fn func(ctx context.Context) (version uint64, err error)) (err error) {
	return r.b.Change(ctx, cache.Remove, key, fn, outcomeUnknown)
}

// UpdatePrefix calls fn to change keys at their data source, and then invalidates every key that begins
// with prefix, under the rules of [Region.Update]. The prefix must end in ":".
func (r *Region[V]) UpdatePrefix(ctx context.Context, prefix string, fn func(ctx context.Context) error) error {
	return r.b.Change(ctx, cache.RemovePrefix, prefix, func(ctx context.Context) (uint64, error) { return 0, fn(ctx) }, outcomeUnknown)
}

// RemoveVersion removes a key on this node and its peers, and records that the key has the given
// version at its data source. GetOrLoadVersion then does not cache a value with an older version,
// even if a lagging replica returns it later. See [Region.GetOrLoadVersion] for how long versions
// are remembered.
func (r *Region[V]) RemoveVersion(ctx context.Context, key string, version uint64) error {
	return r.apply(ctx, cache.Command{Op: cache.Remove, Key: key, Value: loads.VersionValue(version)})
}
