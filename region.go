// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"fmt"
	"iter"
	"time"

	"lateral/cache"
	"lateral/internal/app/node"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Region is a named cache of values of one type, on one node. It may be used
// by many goroutines at once.
//
// Keys have 1 to cache.MaxKey bytes (64 KiB), values at most cache.MaxValue
// (64 MiB); a key that ends in ":" stands for all that begin with it, and can
// only be removed. Errors are those of the codec, of the caller's own
// functions, of ctx, or wrap those of package cache. Nothing was done with
//
//   - ErrKey, ErrTooLarge, ErrTag: beyond the limits
//   - ErrClosed: the node was closed; ErrStopping: it hands its sessions over
//   - ErrLoading: the region did not have the cluster's data within four seconds, or
//     within 35 if it is ordered and has lost its primary
//   - ErrObserved: the region belongs to a cluster that is only listened to
//   - ErrNotCurrent: no node that can be asked has what WithToken asks for
//
// and a write is done here and on its way to the others with
//
//   - ErrNotReplicated: fewer peers than wanted have acknowledged it
//   - ErrUnsettled: in a strict region a member may still serve what it replaced
//
// After ErrInDoubt, in an ordered or exact region, it is not known whether a write was done.
type Region[V any] struct {
	n     *node.Node
	b     *node.Region
	codec Codec[V]
	text  bool       // V is string and its bytes are itself
	java  *javaCodec // the codec, if it is Java
	base  time.Time
	ms    int64

	timeless bool // most reads need no clock
}

// In returns a region of a node. One that no ccf file declares is made from
// jcs.default.
func In[V any](n *Node, name string, codec Codec[V]) (*Region[V], error) {
	b, err := n.n.Region(name)
	if err != nil {
		return nil, err
	}
	_, isText := any(codec).(textCodec)
	java, _ := any(codec).(*javaCodec)
	return &Region[V]{n: n.n, b: b, codec: codec, text: isText, java: java, base: time.Now(), ms: n.n.Now(), timeless: b.Timeless()}, nil
}

// SetMerge has concurrent writes to a key of a replicated region merged instead
// of the later one winning: merge is handed what this node wrote, which would
// win, and what it overwrites; the result is written as by Put. It must be fast,
// and set on all nodes alike. Values that the codec cannot read are not merged.
func (r *Region[V]) SetMerge(merge func(key string, ours, theirs V) V) {
	r.b.SetMerger(func(key string, ours, theirs cache.Element) (cache.Value, bool) {
		a, _, errA := r.value(ours)
		b, _, errB := r.value(theirs)
		if errA != nil || errB != nil {
			return cache.Value{}, false
		}
		v, err := r.encode(key, merge(key, a, b))
		return cache.Value{Bytes: v.Bytes, Form: v.Form}, err == nil
	})
}

// Get returns the value of a key. A hit in memory neither allocates nor locks
// out other readers; a miss asks the region's auxiliaries (see the package
// comment), as long as ctx lets it. An error says that they could not be
// asked, or that what is held does not decode.
func (r *Region[V]) Get(ctx context.Context, key string) (v V, ok bool, err error) {
	var now int64
	if !r.timeless {
		now = r.now()
	}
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
	e, ok, err := r.b.Lookup(ctx, r.now, key, result, direct)
	if !ok || err != nil {
		return v, false, err
	}
	return r.value(e)
}

// Touch notes an access to a key and reports whether it is there: what keeps a
// session with a longest idle time alive. A Get does so, too; neither is a
// write. Peers hear of it within an eighth of the idle time.
func (r *Region[V]) Touch(ctx context.Context, key string) (ok bool, err error) {
	_, ok, err = r.b.Lookup(ctx, r.now, key, store.UseGet, r.b.LoadedNow())
	return ok, err
}

// Take removes a key everywhere and returns its value, to one caller at most: of several
// callers that take the same key at once, here or on other nodes, one is returned the value
// and the others nothing. It adopts a session.
//
// In an ordered or exact region it is a write like any other. In a replicated region more
// than half of the nodes that hold the region have to agree within AckTimeout. If they
// cannot be reached, or do not answer in time, the error is cache.ErrNotReplicated and the
// value is not returned, though it may be removed: rather no caller has it than two. So it is,
// too, where values do not travel but removals do, as nodes cannot agree there.
func (r *Region[V]) Take(ctx context.Context, key string) (v V, ok bool, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.Take, Key: key})
	if !rep.Found || err != nil {
		return v, false, err
	}
	return r.value(rep.Element)
}

// now is monotonic time, which is read at half the price of the wall clock:
// expiry is not about the wall.
func (r *Region[V]) now() int64 { return r.ms + time.Since(r.base).Milliseconds() }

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
	if held, ok := e.Value.Held.(V); ok {
		return held, true, nil
	}
	if r.java != nil {
		*any(&v).(*any), err = r.java.read(e.Value)
	} else {
		v, err = r.codec.Decode(e.Value.Bytes)
	}
	if err != nil {
		return v, false, fmt.Errorf("region %s, key %q: the bytes held do not decode: %w", r.b.Name(), e.Key, err)
	}
	return v, true, nil
}

// Put stores a value. Peers hear of it as the region's settings say. In a
// region with Acks it returns when as many peers hold the value; if they do
// not within AckTimeout the error is cache.ErrNotReplicated, and the value is
// stored here and still on its way. In an ordered region it returns when every
// ready node holds the value.
func (r *Region[V]) Put(ctx context.Context, key string, v V) error {
	return r.write(ctx, cache.Put, key, v, cache.RegionAcks)
}

// PutAcks is Put with acknowledgements of its own: by a number of peers, by all
// that are linked (cache.AllAcks) or by none (cache.NoAcks). A value that K
// peers have acknowledged survives the loss of any K nodes.
func (r *Region[V]) PutAcks(ctx context.Context, key string, v V, acks cache.Acks) error {
	return r.write(ctx, cache.Put, key, v, acks)
}

// PutTagged is Put of a value with tags: RemoveTag of any of them removes it.
// The tags are those of this value: what is put later under the key has its
// own, or none. There are at most cache.MaxTags, of cache.MaxTag bytes each;
// errors about them wrap cache.ErrTag.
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

// Replace stores a value that the application has changed at its source: where values do not
// travel, peers drop what they hold of it. (The command is cache.Update.) Of two callers that
// change a key at once, the one that changed it first may be the last to say so, and keep the
// older value: Update, which keeps neither, has no such race.
func (r *Region[V]) Replace(ctx context.Context, key string, v V) error {
	return r.write(ctx, cache.Update, key, v, cache.RegionAcks)
}

func (r *Region[V]) write(ctx context.Context, op cache.Op, key string, v V, acks cache.Acks) error {
	if r.text && op == cache.Put && acks == cache.RegionAcks && r.b.PutText(key, *any(&v).(*string)) {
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

// do carries out a command, and waits for the acknowledgements that a write is to
// have. There is a reply also if it waited in vain.
func (r *Region[V]) do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return r.b.Do(ctx, &c)
}

// apply is do without a reply.
func (r *Region[V]) apply(ctx context.Context, c cache.Command) error {
	_, err := r.do(ctx, c)
	return err
}

// Remove drops a key here and at the peers; one that ends in ":" drops every
// key that starts with it. A key that is not there is no error: peers are told
// of it all the same. In a region with Acks it waits as Put does.
func (r *Region[V]) Remove(ctx context.Context, key string) error {
	return r.apply(ctx, cache.Command{Op: cache.Remove, Key: key})
}

// RemoveTag drops every element that has a tag, here and at the peers, and
// returns how many were held here.
func (r *Region[V]) RemoveTag(ctx context.Context, tag string) (n int, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.RemoveTag, Key: tag})
	return rep.Count, err
}

// Clear drops every key here and at the peers.
func (r *Region[V]) Clear(ctx context.Context) error {
	return r.apply(ctx, cache.Command{Op: cache.RemoveAll})
}

// Name returns the region's name.
func (r *Region[V]) Name() string { return r.b.Name() }

// scanStep is how many keys are gathered at once: no lock is held while a loop
// over Keys does what it does.
const scanStep = 256

// Keys returns an iterator over the keys that this node holds in memory or on disk, in no
// order. A key that is there all the while comes at least once; one that comes
// or goes meanwhile may come or not. What only peers or a remote tier hold is not among them.
// Like Get it waits for the region to be loaded, but then goes on in any case.
func (r *Region[V]) Keys() iter.Seq[string] {
	return func(yield func(string) bool) {
		r.b.AwaitLoaded(context.Background())
		for at := uint64(0); ; {
			keys, next := r.b.ScanCommitted(context.Background(), at, scanStep)
			for _, k := range keys {
				if !yield(k) {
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

// Stats returns what the region is and what has happened in it on this node
// since it started. It costs about a microsecond, more than a Get.
func (r *Region[V]) Stats() cache.RegionStatus { return r.b.Status() }

// Barrier returns when every linked peer has applied what was written on this
// node before the call, to this region or another, or when ctx ends.
func (r *Region[V]) Barrier(ctx context.Context) error { return r.n.Barrier(ctx) }
