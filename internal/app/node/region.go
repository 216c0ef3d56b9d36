// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/exact/groups"
	"lateral/internal/regions/jcs/link"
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
	hits        *memoryEngine
	group       *groups.Region               // nil unless the region is exact
	tempReplica atomic.Pointer[memoryEngine] // the last that was opened for group
}

// Read is the fast path of a get: region.Region.Read with all of the engine's checks. If ok is
// false it has done nothing, and the caller continues with Lookup.
func (r *Region) Read(ctx context.Context, now int64, key string) (bytes string, held any, result store.Lookup, ok bool) {
	m := r.hits
	if m == nil || !m.LoadedNow() {
		return "", nil, store.UseGet, false
	}
	if m.cached.Digest != nil && cached.HasToken(ctx) { // memory may be older than the token's write
		return "", nil, store.UseGet, false
	}
	if m.cached.Strict != nil { // the lease is checked after the read
		return "", nil, store.UseGet, true
	}
	if m.cached.Outage != nil && m.cached.BypassAt(now) {
		return "", nil, store.UseGet, true
	}
	if m.replicator != nil {
		m.replicator.Executor.AwaitWhole()
	}
	mark := m.tx.Mark()
	bytes, held, result = m.Region.Read(now, key)
	if m.replicator != nil && (m.replicator.Reads.Uncommitted(key) != 0 || m.tx.Touched(mark, key)) {
		return "", nil, store.UseGet, false
	}
	return bytes, held, result, true
}

// Lookup is the rest of a get after Read, given its last two results.
func (r *Region) Lookup(ctx context.Context, now func() int64, key string, result store.Lookup,
	checked bool) (e cache.Element, found bool, err error) {
	if !checked && r.replicator() != nil {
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
		r.hits.readIsolated(key, func() { e, found = r.hits.cached.Get(now, key) })
	}
	return e, found
}

// ScanCommitted is ScanAll for a caller outside the gate. It returns when all that it has seen may be shown.
func (r *Region) ScanCommitted(ctx context.Context, from uint64, n int) (keys []string, next uint64) {
	scan := func() { keys, next = r.ScanAll(r.n.local.Now(), from, n) }
	if o := r.replicator(); o != nil {
		r.hits.readIsolated("", scan)
		o.AwaitRead(ctx, o.Reads.UncommittedAny()) // the caller goes on in any case
	} else {
		scan()
	}
	return keys, next
}

// Committed reports whether what Get has just returned for a key may be shown.
func (r *Region) Committed(key string) bool {
	return r.hits == nil || r.hits.replicator == nil || r.hits.replicator.Reads.Uncommitted(key) == 0
}

// Warm prefetches what Get and Do need for some keys.
func (r *Region) Warm(keys []string) {
	if r.hits != nil {
		r.hits.Region.Table().Warm(keys)
	}
}

// Removals returns a number that grows when a result of Get for the key is removed.
func (r *Region) Removals(key string) uint64 {
	if r.hits == nil {
		return 0
	}
	return r.hits.Region.Removals(key)
}

// Generation is that of region.Region.
func (r *Region) Generation(key string) uint64 {
	if r.hits == nil {
		return 0
	}
	return r.hits.Region.Generation(key)
}

// Do carries out a command, once the region is loaded. A Get or a Touch that memory cannot answer
// asks the region's auxiliaries; a write waits for the acknowledgements that it is to have.
func (r *Region) Do(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	return r.Execute(ctx, *c, c.Origin == cache.Application)
}

// DoLoaded is Do for a caller that has asked Loaded itself, and must not wait in the middle of a
// transaction.
func (r *Region) DoLoaded(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	return r.Execute(ctx, *c, false)
}

// AwaitLoaded returns nil once the region may answer clients. It fails with cache.ErrLoading
// and the reason after LoadTimeout, or when ctx ends.
func (r *Region) AwaitLoaded(ctx context.Context) error {
	return r.n.awaitLoaded(ctx, r.engine, r.replicator())
}

// Change runs fn, which changes a key at its source and returns the key's version there
// (0: none). Then it invalidates the key here and at the peers, even if ctx has ended. If fn fails,
// nothing has changed, unless uncertain says so of its error or it panics. In a strict region the
// key is in no memory meanwhile.
func (r *Region) Change(ctx context.Context, key string, fn func(context.Context) (uint64, error), uncertain func(error) bool) (err error) {
	removal := cache.Command{Op: cache.Remove, Key: key}
	if err := r.Validate(removal); err != nil { // after fn it would be too late
		return err
	}
	if err := r.AwaitLoaded(replication.WithRelay(ctx)); err != nil {
		return err
	}
	release, err := r.HoldKey(ctx, key)
	if err != nil {
		return fmt.Errorf("%s, key %q: %w", textfmt.Region(r.Name()), key, err)
	}
	defer release()
	changed := true // also if fn panics
	defer func() {
		if !changed {
			return
		}
		if failure := r.Invalidate(context.WithoutCancel(ctx), removal); failure != nil {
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
func (r *Region) BackingView() (localdb.BackingView, bool) {
	return localdb.BackingView{Of: databaseIn(r.hits)}, r.replicator() != nil
}

// DirectMemory returns memory that the caller may read while the region is loaded, and write while it is also
// Writable. It is nil if every access needs the engine's checks.
func (r *Region) DirectMemory() *region.Region {
	if r.hits == nil || !r.hits.allowsDirectReads() {
		return nil
	}
	return r.hits.Region
}

// Database returns the engine that takes the writes to DirectMemory at present, or nil if the region does.
func (r *Region) Database() *db.DB {
	if r.hits == nil || r.hits.hasMergingPeer() {
		return nil
	}
	return r.hits.db
}

// replicator returns the order of an ordered region, and else nil.
func (r *Region) replicator() *replication.Replicator {
	if r.hits == nil {
		return nil
	}
	return r.hits.replicator
}

// replica returns what an endpoint applies its peers' changes to, or nil if it ignores them. An exact region is
// asked when a peer has it in another mode.
func (r *Region) replica(e *endpoint) *memoryEngine {
	if r.hits != nil && slices.Contains(r.hits.endpoints, e) {
		return r.hits
	}
	if r.group == nil || r.group.Endpoint != &e.Net {
		return nil
	}
	tempReplica := r.group.Carry()
	if tempReplica == nil {
		return nil
	}
	return r.tempReplica.Load()
}

// MeanTTL estimates how long the elements that expire have left. It is 0 if its sample has none.
func (r *Region) MeanTTL() time.Duration {
	const sample = 200
	now := r.n.local.Now()
	keys, _ := r.Scan(now, 0, sample) // they are in the order of their hashes
	var millis, expiring int64
	for _, key := range keys {
		e, found := r.Peek(now, key)
		if at, expires := e.Ends(); found && expires {
			millis += max(at-1-now, 0) // Ends is the first ms after its life
			expiring++
		}
	}
	return time.Duration(millis/max(expiring, 1)) * time.Millisecond
}

// hasKey reports whether a key is in memory or on disk. It notes no access.
func (r *Region) hasKey(key string) bool {
	_, held := r.Peek(r.n.local.Now(), key)
	if !held && r.hits != nil && len(r.hits.cached.Disks) > 0 {
		_, held = r.hits.Region.Stored(key)
	}
	return held
}

func (r *Region) javaLinks() []*link.Links {
	if r.hits == nil {
		return nil
	}
	return r.hits.cached.JavaLinks()
}

func (r *Region) isDatabase() bool { return r.hits != nil && r.hits.db != nil }

func (r *Region) askJava(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error) {
	if r.hits == nil {
		return []cache.JavaHeld{}, nil
	}
	return r.hits.cached.AskJava(ctx, c)
}
