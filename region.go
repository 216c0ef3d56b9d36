// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"fmt"
	"iter"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Region gives typed access to a named cache on one node. It is safe for concurrent use.
//
// Keys have at most cache.MaxKey bytes (64 KiB), and values at most cache.MaxValue (64 MiB). A key
// that is empty or ends in ":" can be written or removed only in a Redis database.
//
// Errors come from the codec, from the caller's own functions or from ctx, or they wrap an error of
// package cache. After these errors, the call has had no effect:
//
//   - ErrKey, ErrTooLarge, ErrTag: a key, value or tag is invalid or too large
//   - ErrClosed: the node is closed
//   - ErrStopping: the node is handing its data over to peers before it stops
//   - ErrLoading: the region did not get the cluster's data within four seconds, or within 35 if it
//     is ordered and has lost its primary
//   - ErrObserved: the region belongs to a cluster that this node only observes
//   - ErrNotCurrent: no reachable node has the write requested with WithToken
//   - ErrFull, ErrMemory: a limit is reached, and nothing can be evicted
//   - ErrNoMajority: too few hosts are available for an exact or ordered region
//   - ErrDiskFault: no host can store the writes of an ordered region on its disk
//
// After these errors, the write has been applied on this node and is still being sent to the
// others:
//
//   - ErrNotReplicated: fewer peers than required have acknowledged the write
//   - ErrUnsettled: in a strict region, some member may still serve the old value
//
// After ErrInDoubt, which occurs in ordered and exact regions, the write may or may not have been
// applied.
type Region[V any] struct {
	n     *node.Node
	b     *node.Region
	codec Codec[V]
	text  bool       // the codec is Text, so values need no encoding
	java  *javaCodec // the codec, if it is Java
	// base and ms are the same instant, on the monotonic clock and on the node's clock
	// (milliseconds since 1970). Region.now adds the time since base to ms.
	base time.Time
	ms   int64

	// timeless is set if most reads do not need the current time, so that Get can skip reading the
	// clock.
	timeless bool
}

// In returns the named region of a node, with values encoded by codec. If no ccf file declares the
// region, it is created with the settings of jcs.default.
func In[V any](n *Node, name string, codec Codec[V]) (*Region[V], error) {
	b, err := n.n.Region(name)
	if err != nil {
		return nil, err
	}
	_, isText := any(codec).(textCodec)
	java, _ := any(codec).(*javaCodec)
	return &Region[V]{n: n.n, b: b, codec: codec, text: isText, java: java, base: time.Now(), ms: n.n.Now(), timeless: b.Timeless()}, nil
}

// SetMerge sets a function that resolves concurrent writes to a key of a replicated region. Without
// such a function, the later write wins. merge is called on the node that made the later write:
// ours is that node's value, and theirs is the peer's value that would be overwritten. The result
// is written as with Put. merge must be fast, and all nodes must set the same function. Values that
// the codec cannot decode are not merged.
func (r *Region[V]) SetMerge(merge func(key string, ours, theirs V) V) {
	r.b.SetMerger(func(key string, ours, theirs cache.Element) (cache.Value, bool) {
		key = cache.UnescapeKey(key)
		a, _, errA := r.value(ours)
		b, _, errB := r.value(theirs)
		if errA != nil || errB != nil {
			return cache.Value{}, false
		}
		v, err := r.encode(key, merge(key, a, b))
		return cache.Value{Bytes: v.Bytes, Form: v.Form}, err == nil
	})
}

// Get returns the value of a key, and reports whether the key was found. A hit in memory does not
// block other readers, and allocates only if the value must be decoded (see [Codec]). A miss
// queries the region's auxiliaries for as long as ctx allows (see "Cache misses" in the package
// documentation). An error means that the region or its auxiliaries could not be read, or that the
// stored value cannot be decoded.
func (r *Region[V]) Get(ctx context.Context, key string) (v V, ok bool, err error) {
	var now int64
	if !r.timeless {
		now = r.now()
	}
	key = cache.EscapeKey(key)
	// Fast path: try to serve a hit straight from memory.
	bytes, held, result, direct := r.b.Read(ctx, now, key)
	if result == store.Hit && r.text {
		*any(&v).(*string) = bytes
		return v, true, nil
	}
	if v, ok := held.(V); ok {
		return v, true, nil
	}
	if result == store.Hit {
		return r.value(cache.Element{Key: key, Value: cache.Value{Bytes: bytes}})
	}
	// Slow path: do a full lookup, which may wait or query the auxiliaries.
	e, ok, err := r.b.Lookup(ctx, r.now, key, result, direct)
	if !ok || err != nil {
		return v, false, err
	}
	return r.value(e)
}

// Touch records an access to a key, and reports whether the key exists. Like Get, it resets the
// key's idle time, which keeps a session alive, and does not count as a write. Peers learn of the
// access within an eighth of the idle time.
func (r *Region[V]) Touch(ctx context.Context, key string) (ok bool, err error) {
	_, ok, err = r.b.Lookup(ctx, r.now, cache.EscapeKey(key), store.UseGet, r.b.LoadedNow())
	return ok, err
}

// Take removes a key on all nodes and returns its value. If several callers take the same key at
// once, on any nodes, at most one of them gets the value. Use it, for example, to take ownership of
// a session.
//
// In an ordered or exact region, Take is an ordinary write. In a replicated region, more than half
// of the nodes that hold the region must agree within AckTimeout. If they cannot be reached or do
// not answer in time, the error is cache.ErrNotReplicated. The value is then not returned, although
// it may have been removed: it is better that no caller gets it than two. The same happens in a
// region that sends removals but no values to its peers, because the nodes cannot agree there.
func (r *Region[V]) Take(ctx context.Context, key string) (v V, ok bool, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.Take, Key: key})
	if !rep.Found || err != nil {
		return v, false, err
	}
	return r.value(rep.Element)
}

// now returns the node's time in milliseconds since 1970. It is derived from the monotonic clock,
// which costs half as much to read as the wall clock, and expiry depends only on elapsed time.
func (r *Region[V]) now() int64 { return r.ms + time.Since(r.base).Milliseconds() }

// value converts an element's value to a V. ok is false only if there is an error.
func (r *Region[V]) value(e cache.Element) (v V, ok bool, err error) {
	if e.Value.Form == cache.FormCollection {
		if collection.IsOversized(&e.Value) {
			return v, false, collection.ErrOversized
		}
		e.Value = collection.Export(e.Value)
	}
	if r.text {
		*any(&v).(*string) = e.Value.Bytes
		if e.Value.Form == cache.FormJava {
			*any(&v).(*string) = javaText(e.Value)
		}
		return v, true, nil
	}
	// A value that was put on this node still has its original Go value, so it needs no decoding.
	if held, ok := e.Value.Held.(V); ok {
		return held, true, nil
	}
	if r.java != nil {
		*any(&v).(*any), err = r.java.read(e.Value)
	} else {
		v, err = r.codec.Decode(e.Value.Bytes)
	}
	if err != nil {
		return v, false, fmt.Errorf("region %s, key %q: the stored bytes cannot be decoded: %w", r.b.Name(), e.Key, err)
	}
	return v, true, nil
}

// Put stores a value, and propagates the change to peers according to the region's settings.
//
// In an ordered region, Put returns when every ready node has the value. In a region with Acks, it
// returns when that many peers have the value. If they do not acknowledge it within AckTimeout, the
// error is cache.ErrNotReplicated; the value is then stored on this node and is still being sent.
func (r *Region[V]) Put(ctx context.Context, key string, v V) error {
	return r.write(ctx, cache.Put, key, v, cache.RegionAcks)
}

// PutAcks stores a value and waits for the given acknowledgements instead of the region's Acks
// setting. acks is a number of peers, cache.AllAcks for all linked peers, or cache.NoAcks. A value
// that K peers have acknowledged survives the loss of any K nodes.
func (r *Region[V]) PutAcks(ctx context.Context, key string, v V, acks cache.Acks) error {
	return r.write(ctx, cache.Put, key, v, acks)
}

// PutTagged stores a value with tags, so that RemoveTag with any of the tags removes it. The tags
// belong to this value: a later write to the key does not inherit them. A value can have at most
// cache.MaxTags tags, of at most cache.MaxTag bytes each. Errors about tags wrap cache.ErrTag.
func (r *Region[V]) PutTagged(ctx context.Context, key string, v V, tags ...string) error {
	joined, err := cache.JoinTags(tags...)
	if err != nil {
		return fmt.Errorf("region %s, key %q: %w", r.b.Name(), key, err)
	}
	val, err := r.encode(key, v)
	if err != nil {
		return err
	}
	a := *r.b.Attributes()
	a.Tags = joined
	return r.apply(ctx, cache.Command{Op: cache.Put, Key: key, Value: val, Attr: &a})
}

// Replace stores a value that the application has changed at its data source. In a region that does
// not replicate values, peers drop their cached value of the key. It runs the command cache.Update.
//
// If two callers change a key at once, the one that changed the source first may call Replace last,
// which leaves the older value cached. [Region.Update] caches neither value, and so avoids this
// race.
func (r *Region[V]) Replace(ctx context.Context, key string, v V) error {
	return r.write(ctx, cache.Update, key, v, cache.RegionAcks)
}

func (r *Region[V]) write(ctx context.Context, op cache.Op, key string, v V, acks cache.Acks) error {
	if r.text && op == cache.Put && acks == cache.RegionAcks && !cache.NeedsEscape(key) && r.b.PutText(key, *any(&v).(*string)) {
		return nil
	}
	val, err := r.encode(key, v)
	if err != nil {
		return err
	}
	return r.apply(ctx, cache.Command{Op: op, Key: key, Value: val, Acks: acks})
}

func (r *Region[V]) encode(key string, v V) (cache.Value, error) {
	if r.text {
		return cache.Value{Bytes: *any(&v).(*string)}, nil
	}
	if r.java != nil {
		val, err := jcs.Make(v)
		if err != nil {
			return val, fmt.Errorf("region %s, key %q: encode: %w", r.b.Name(), key, err)
		}
		return val, nil
	}
	b, err := r.codec.Append(nil, v)
	if err != nil {
		return cache.Value{}, fmt.Errorf("region %s, key %q: encode: %w", r.b.Name(), key, err)
	}
	return cache.Value{Bytes: string(b), Held: v}, nil
}

// do runs a command and, for a write, waits for the required acknowledgements. The reply is valid
// even if that wait fails.
func (r *Region[V]) do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return r.b.Do(ctx, c)
}

// apply runs a command and discards its reply.
func (r *Region[V]) apply(ctx context.Context, c cache.Command) error {
	_, err := r.do(ctx, c)
	return err
}

// Remove deletes one key on this node and its peers. Removing a key that does not exist is not an
// error, and the removal is still sent to peers. In a region with Acks, Remove waits for
// acknowledgements as Put does.
func (r *Region[V]) Remove(ctx context.Context, key string) error {
	return r.apply(ctx, cache.Command{Op: cache.Remove, Key: key})
}

// RemovePrefix deletes every key that begins with prefix, on this node and its peers. The prefix must
// end in ":". It returns the number of keys deleted on this node.
func (r *Region[V]) RemovePrefix(ctx context.Context, prefix string) (n int, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.RemovePrefix, Key: prefix})
	return rep.Count, err
}

// RemoveTag deletes every element with the given tag on this node and its peers. It returns the
// number of elements deleted on this node.
func (r *Region[V]) RemoveTag(ctx context.Context, tag string) (n int, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.RemoveTag, Key: tag})
	return rep.Count, err
}

// Clear deletes every key of the region on this node and its peers.
func (r *Region[V]) Clear(ctx context.Context) error {
	return r.apply(ctx, cache.Command{Op: cache.RemoveAll})
}

// Name returns the region's name.
func (r *Region[V]) Name() string { return r.b.Name() }

// scanStep is the number of keys that Keys fetches at a time. Fetching in batches means that no
// lock is held while the caller's loop body runs.
const scanStep = 256

// Keys returns an iterator over the keys that this node holds in memory or on disk, in no
// particular order. A key that exists throughout the iteration is yielded at least once. A key that
// is added or removed meanwhile may or may not be yielded. Keys that only peers or a remote tier
// hold are not included. Keys first waits for the region to be loaded, but proceeds even if that
// wait times out.
func (r *Region[V]) Keys() iter.Seq[string] {
	return func(yield func(string) bool) {
		r.b.AwaitLoaded(context.Background())
		for at := uint64(0); ; {
			keys, next := r.b.ScanCommitted(context.Background(), at, scanStep)
			for _, k := range keys {
				if !yield(cache.UnescapeKey(k)) {
					return
				}
			}
			if next == 0 {
				return
			}
			at = next
		}
	}
}

// Len returns how many elements this node holds in memory.
func (r *Region[V]) Len() int { return r.b.Len() }

// Stats returns the region's state on this node, and its counters since the node started. It costs
// about a microsecond, which is more than a Get.
func (r *Region[V]) Stats() cache.RegionStatus { return r.b.Status() }

// Barrier waits until every linked peer has applied the writes made on this node before the call,
// in any region, or until ctx is done.
func (r *Region[V]) Barrier(ctx context.Context) error { return r.n.Barrier(ctx) }
