// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"context"
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// This file has the reads of Go programs. Read answers a hit from memory, without building a command.
// Lookup finishes the reads that Read leaves open.

// Read is the fast path of a get. It reads a key from memory, if all of the region's checks allow
// that. If ok is false, it has done nothing. If it did not produce an answer, the caller passes
// result and ok on to Lookup.
func (r *Region) Read(ctx context.Context, now int64, key string) (bytes string, held any, result store.Lookup, ok bool) {
	if r.Confirms() || !r.LoadedNow() {
		return "", nil, store.UseGet, false
	}
	if r.Cache != nil {
		// a read-your-writes token may refer to a write that is not in memory yet
		if r.Cache.Digest != nil && cached.HasToken(ctx) {
			return "", nil, store.UseGet, false
		}
		// A strict region must check its lease after the read, so leave it to Get.
		if r.Cache.Strict != nil || (r.Cache.Outage != nil && r.Cache.BypassAt(now)) {
			return "", nil, store.UseGet, true
		}
		bytes, held, result = r.Cache.Region.Read(now, key)
		return bytes, held, result, true
	}
	if r.Replicator != nil {
		r.Replicator.Executor.AwaitGroupBoundary()
	}
	mark := r.Local.Tx.Mark()
	bytes, held, result = r.Keys.Table.Borrow(now, key, nil)
	// Discard a value that is not committed yet, or that a transaction may be changing.
	if r.Replicator != nil && (r.Replicator.Reads.Uncommitted(key) != 0 || r.Local.Tx.Touched(mark, key)) {
		return "", nil, store.UseGet, false
	}
	return bytes, held, result, true
}

// Lookup finishes a get that Read could not answer. The caller passes on the last two results of
// Read as the parameters result and checked.
func (r *Region) Lookup(ctx context.Context, now func() int64, key string, result store.Lookup,
	checked bool) (e cache.Element, found bool, err error) {
	if r.Replicator != nil && (!checked || r.Confirms()) {
		return r.lookupOrdered(ctx, key)
	}
	// If Read gave up before its checks, do them here: wait for the region to load, and honor a
	// read-your-writes token in ctx.
	if !checked {
		if err := r.AwaitLoaded(ctx); err != nil {
			return e, false, err
		}
	}
	if !checked && r.Cache != nil {
		if e, asked, found, err := r.Cache.Current(ctx, key); asked {
			return e, found, err
		}
	}
	if result == store.UseGet {
		e, found = r.Get(now(), key)
	}
	if !found {
		e, found, err = r.Find(ctx, key)
	}
	// If the key has an uncommitted write, repeat the read on the path that waits for the commit.
	if err == nil && !r.Committed(key) {
		return r.lookupOrdered(ctx, key)
	}
	return e, found, err
}

func (r *Region) lookupOrdered(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := r.Execute(ctx, cache.Command{Op: cache.Get, Key: key}, true)
	return rep.Element, rep.Found, err
}

// Get returns a live element from memory, if memory may be read at now. It must not be called within a transaction
// that has written the key in place.
func (r *Region) Get(now int64, key string) (e cache.Element, found bool) {
	if r.Cache != nil {
		return r.Cache.Get(now, key)
	}
	r.Local.ReadIsolated(key, func() { e, found = r.Keys.Table.Get(now, key) })
	return e, found
}

// Committed reports whether a key has no uncommitted write, so that the value that Get has just
// returned may be shown to a client.
func (r *Region) Committed(key string) bool {
	return r.Replicator == nil || r.Replicator.Reads.Uncommitted(key) == 0
}

// ScanCommitted returns about n keys from memory and the disk tiers, and the next cursor. In a
// database, it waits for the writes that it may have seen to be committed. The caller must not hold
// the command lock.
func (r *Region) ScanCommitted(ctx context.Context, from uint64, n int) (keys []string, next uint64) {
	r.Local.ReadIsolated("", func() { keys, next = r.ScanAll(r.Process.Now(), from, n) })
	if o := r.Replicator; o != nil {
		o.AwaitRead(ctx, o.Reads.UncommittedAny()) // the keys are returned even if the wait fails
	}
	return keys, next
}

// HasKey reports whether a key is in memory or on disk. It does not count as an access.
func (r *Region) HasKey(key string) bool {
	_, held := r.Peek(r.Process.Now(), key)
	if !held && r.Cache != nil && len(r.Cache.Disks) > 0 {
		_, held = r.Cache.Region.Stored(key)
	}
	return held
}

// Find looks for a key in the region's tiers and peers, after a miss in memory.
func (r *Region) Find(ctx context.Context, key string) (cache.Element, bool, error) {
	return r.search(ctx, key, true)
}

// search looks for a key in the region's tiers and, if peers is set, on other nodes.
func (r *Region) search(ctx context.Context, key string, peers bool) (cache.Element, bool, error) {
	if r.Cache == nil {
		return r.Local.Search(ctx, key, peers)
	}
	if key = r.Cache.Region.StoredKey(key); r.Cache.MayFind(key) {
		return r.Cache.Search(ctx, key, peers)
	}
	return cache.Element{}, false, nil
}

// Load returns a key's value from memory, the tiers or the peers, and otherwise loads the value from its
// source.
func (r *Region) Load(ctx context.Context, key string, from loads.Source) (cache.Element, error) {
	if r.Exact {
		return cache.Element{}, r.unsupported("GetOrLoad")
	}
	if r.Replicator != nil {
		return r.loadCommitted(ctx, key, from)
	}
	return r.loadHere(ctx, key, from)
}

func (r *Region) loadHere(ctx context.Context, key string, from loads.Source) (cache.Element, error) {
	if r.Process.Closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	if err := r.AwaitLoaded(ctx); err != nil {
		return loadUncached(ctx, key, from, err)
	}
	if r.Cache == nil {
		return r.Local.Load(ctx, key, from)
	}
	return r.Cache.LoadShared(ctx, key, from)
}

// loadUncached handles an error from waiting for the region. If the error says that the region is
// still loading, it reads the value directly from its source, without caching it. For any other
// error, or if ctx is done, it returns the error.
func loadUncached(ctx context.Context, key string, from loads.Source, why error) (cache.Element, error) {
	if ctx.Err() != nil || !errors.Is(why, cache.ErrLoading) {
		return cache.Element{}, why
	}
	val, _, err := from(ctx)
	return cache.Element{Key: key, Value: val}, err
}
