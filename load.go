// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/regions/region"
)

// GetOrLoad returns the value of a key, from memory, else from the region's
// auxiliaries, else from load, whose value is kept in memory.
//
// One loader per key runs on this node; all callers that ask for the key meanwhile wait for
// it. A caller whose ctx ends leaves; the context of the load has the values of that of the
// first caller and ends when no caller waits any longer. An error of load is returned to all
// and kept nowhere. If load panics, the caller that handed it in panics with a *PanicError,
// which the others are returned. Close does not wait for a load that ignores its context.
//
// A value read before an invalidation is never kept after it: if the key is removed, updated
// or put meanwhile, here or by a peer whose change has arrived, the value is returned and not
// kept (Stats.RejectedFills). A caller that asks after such a change gets a load that began
// after it.
//
// A load is no write. In an ordered or replicated region the value stays on this node, and
// gives way to what a peer writes; Put is what peers hear of. Where Get would fail with
// cache.ErrLoading, the value comes from load and is not kept.
func (r *Region[V]) GetOrLoad(ctx context.Context, key string, load func(ctx context.Context) (V, error)) (V, error) {
	return r.GetOrLoadVersion(ctx, key, func(ctx context.Context) (V, uint64, error) {
		v, err := load(ctx)
		return v, 0, err
	})
}

// GetOrLoadVersion is GetOrLoad for sources whose replicas lag behind: load
// returns with the value its version there, a number that grows with every
// change of the key; 0 is none. A value older than a version that is known, by
// UpdateVersion, RemoveVersion or another load, is returned and not kept.
//
// Known are the versions of at least the last 65,536 keys that one came for,
// each for a day at least. Of a key beyond that, a value from a lagging replica
// may be kept again, until it is next removed or over its lifetime.
func (r *Region[V]) GetOrLoadVersion(ctx context.Context, key string, load func(ctx context.Context) (v V, version uint64, err error)) (v V, err error) {
	var e cache.Element
	ok := r.b.LoadedNow()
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

// Update changes a key at its source and then invalidates it, in that order:
// fn commits the change, and when it has returned the key is removed here and
// at the peers, as by Remove. The other order would let a value from before
// the change be loaded again in between.
//
// An error of fn means that nothing was changed, and nothing is invalidated;
// except where that is not known: fn panics, or its error wraps
// ErrOutcomeUnknown, an end of a context, a failure of the network or the
// unexpected end of a stream. Then the key is invalidated, which costs a load
// at most. A ctx that ends after fn does not stop the invalidation.
func (r *Region[V]) Update(ctx context.Context, key string, fn func(ctx context.Context) error) error {
	return r.UpdateVersion(ctx, key, func(ctx context.Context) (uint64, error) { return 0, fn(ctx) })
}

// UpdateVersion is Update where fn returns the version that the key now has at
// its source (see GetOrLoadVersion and RemoveVersion).
func (r *Region[V]) UpdateVersion(ctx context.Context, key string, fn func(ctx context.Context) (version uint64, err error)) (err error) {
	return r.b.Change(ctx, key, fn, outcomeUnknown)
}

// RemoveVersion is Remove after a change at the source that gave the key this
// version: whatever is held goes, here and at the peers, and a value that
// GetOrLoadVersion brings with an older version is not kept, even if it is
// loaded afterwards, from a replica that lags behind. For how long, see there.
// A key that stands for many has no version: it is an error.
func (r *Region[V]) RemoveVersion(ctx context.Context, key string, version uint64) error {
	if cache.IsPrefix(key) {
		return fmt.Errorf("region %s: %w %q: it stands for many keys, which have no common version", r.b.Name(), cache.ErrKey, key)
	}
	return r.apply(ctx, cache.Command{Op: cache.Remove, Key: key, Value: region.VersionValue(version)})
}
