// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/order"
	"lateral/internal/regions/region"
	"lateral/internal/storage/store"
)

// A Region is a region of the node, as package lateral and the listeners use it. Most of its
// methods are those of its engine.
type Region struct {
	engine
	n *Node

	// hits is the engine's memory, for the lookups below. They are direct calls, because an
	// interface would cost time on every hit and move the caller's key to the heap. If the engine
	// has no such memory, hits is nil and every lookup is a miss, which Find answers.
	hits *memoryEngine
}

// Read is the fast path of a get: region.Region.Read with all of the engine's checks. If ok is
// false it has done nothing, and the caller continues with Lookup.
func (r *Region) Read(ctx context.Context, now int64, key string) (bytes string, held any, result store.Lookup, ok bool) {
	m := r.hits
	if m == nil || !m.LoadedNow() {
		return "", nil, store.UseGet, false
	}
	if m.digest != nil && hasToken(ctx) { // memory may be older than the token's write
		return "", nil, store.UseGet, false
	}
	if m.strict != nil { // the lease is checked after the read
		return "", nil, store.UseGet, true
	}
	if m.outage != nil && m.bypassAt(now) {
		return "", nil, store.UseGet, true
	}
	if m.order != nil {
		m.order.Executor.AwaitWhole()
	}
	mark := m.tx.Mark()
	bytes, held, result = m.Region.Read(now, key)
	if m.order != nil && (m.order.Reads.Uncommitted(key) != 0 || m.tx.Touched(mark, key)) {
		return "", nil, store.UseGet, false
	}
	return bytes, held, result, true
}

// Lookup is the rest of a get after Read, given its last two results.
func (r *Region) Lookup(ctx context.Context, now func() int64, key string, result store.Lookup,
	checked bool) (e cache.Element, found bool, err error) {
	if !checked && r.ordering() != nil {
		return r.lookupOrdered(ctx, key)
	}
	if !checked {
		if err := r.AwaitLoaded(ctx); err != nil {
			return e, false, err
		}
		if e, asked, found, err := r.Current(ctx, key); asked {
			return e, found, err
		}
	}
	if result == store.UseGet {
		e, found = r.Get(now(), key)
	}
	if !found {
		e, found, err = r.Find(ctx, key)
	}
	if err == nil && !r.Committed(key) {
		return r.lookupOrdered(ctx, key)
	}
	return e, found, err
}

// Get returns a live element from memory, if memory may be read at now. It must not be called within a transaction
// that has written the key in place.
func (r *Region) Get(now int64, key string) (e cache.Element, found bool) {
	if r.hits != nil {
		r.hits.isolate(key, func() { e, found = r.hits.Get(now, key) })
	}
	return e, found
}

// ScanCommitted is ScanAll for a caller outside the gate. It returns when all that it has seen may be shown.
func (r *Region) ScanCommitted(ctx context.Context, from uint64, n int) (keys []string, next uint64) {
	scan := func() { keys, next = r.ScanAll(r.n.now(), from, n) }
	if o := r.ordering(); o != nil {
		r.hits.isolate("", scan)
		o.AwaitRead(ctx, o.Reads.UncommittedAny()) // the caller goes on in any case
	} else {
		scan()
	}
	return keys, next
}

// Committed reports whether what Get has just returned for a key may be shown.
func (r *Region) Committed(key string) bool {
	return r.hits == nil || r.hits.order == nil || r.hits.order.Reads.Uncommitted(key) == 0
}

// Warm prefetches what Get and Do need for some keys.
func (r *Region) Warm(keys []string) {
	if r.hits != nil {
		r.hits.Table().Warm(keys)
	}
}

// Removals returns a number that grows when a result of Get for the key is removed.
func (r *Region) Removals(key string) uint64 {
	if r.hits == nil {
		return 0
	}
	return r.hits.Removals(key)
}

// Generation is that of region.Region.
func (r *Region) Generation(key string) uint64 {
	if r.hits == nil {
		return 0
	}
	return r.hits.Generation(key)
}

// Do carries out a command, once the region is loaded. A Get or a Touch that memory cannot answer
// asks the region's auxiliaries; a write waits for the acknowledgements that it is to have.
func (r *Region) Do(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	return r.do(ctx, *c, c.Origin == cache.Application)
}

// DoLoaded is Do for a caller that has asked Loaded itself, and must not wait in the middle of a
// transaction.
func (r *Region) DoLoaded(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	return r.do(ctx, *c, false)
}

// AwaitLoaded returns nil once the region may answer clients. It fails with cache.ErrLoading
// and the reason after LoadTimeout, or when ctx ends.
func (r *Region) AwaitLoaded(ctx context.Context) error { return r.n.awaitLoaded(ctx, r.engine) }

// Change runs fn, which changes a key at its source and returns the key's version there
// (0: none). Then it invalidates the key here and at the peers, even if ctx has ended. If fn fails,
// nothing has changed, unless uncertain says so of its error or it panics. In a strict region the
// key is in no memory meanwhile.
func (r *Region) Change(ctx context.Context, key string, fn func(context.Context) (uint64, error), uncertain func(error) bool) (err error) {
	removal := cache.Command{Op: cache.Remove, Key: key}
	if err := r.check(removal); err != nil { // after fn it would be too late
		return err
	}
	if err := r.AwaitLoaded(order.WithRelay(ctx)); err != nil {
		return err
	}
	release, err := r.hold(ctx, key)
	if err != nil {
		return fmt.Errorf("%s, key %q: %w", textfmt.Region(r.Name()), key, err)
	}
	defer release()
	changed := true // also if fn panics
	defer func() {
		if !changed {
			return
		}
		if failure := r.invalidate(context.WithoutCancel(ctx), removal); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s, key %q: its source was changed, but %w", textfmt.Region(r.Name()), key, failure))
		}
	}()
	version, err := fn(ctx)
	if err == nil && version != 0 && !cache.IsPrefix(key) {
		removal.Value = region.VersionValue(version)
	}
	changed = err == nil || uncertain(err)
	return err
}

// A Handle, embedded in lateral.Store, gives this module access to the region without adding to
// the public API.
type Handle struct{ r *Region }

func (h Handle) region() *Region { return h.r }

// Handle returns the region's handle.
func (r *Region) Handle() Handle { return Handle{r} }

// OfStore returns the region of a lateral.Store.
func OfStore(s interface{ region() *Region }) *Region { return s.region() }

// An OwnHandle, embedded in lateral.Node, does the same for the node.
type OwnHandle struct{ n *Node }

func (h OwnHandle) node() *Node { return h.n }

// Handle returns the node's handle.
func (n *Node) Handle() OwnHandle { return OwnHandle{n} }

// OfNode returns the node of a lateral.Node.
func OfNode(n interface{ node() *Node }) *Node { return n.node() }

// BackingView returns false unless the region is ordered.
func (r *Region) BackingView() (BackingView, bool) {
	return BackingView{r.hits}, r.ordering() != nil
}
