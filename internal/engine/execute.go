// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"context"
	"errors"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulkload"
)

// This file runs a command on this node's data.

// Execute runs a command with a stored key. The command may also be a read. If await is set, Execute
// first waits until the region is loaded.
func (r *Region) Execute(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	switch {
	// If ctx says so, the caller already holds the command lock and commits its writes itself.
	case r.Replicator == nil || replication.Entered(ctx):
		return r.executeHere(ctx, &c, await)
	case store.Writes(c.Op):
		rep, err = r.writeAtPrimary(ctx, c)
	// An import reads this host's replica. The primary would make the read wait for the end of that
	// same import, like the read of any client.
	case c.Origin == cache.Application && r.Confirms() && !bulkload.IsExempt(ctx):
		rep, err = r.readAtPrimary(ctx, c)
	default:
		rep, err = r.readCommitted(ctx, c, await)
	}
	// The command has found no primary, which the callers of an exact region know as a lost majority.
	if r.Exact && errors.Is(err, cache.ErrLoading) && !errors.Is(err, cache.ErrModeChange) {
		err = fmt.Errorf("%w: %w", cache.ErrNoMajority, err)
	}
	return rep, err
}

// executeHere runs a command on this node's data. It may modify the command.
func (r *Region) executeHere(ctx context.Context, c *cache.Command, await bool) (rep cache.Reply, err error) {
	if await && !r.LoadedNow() && !r.Process.Closed.Load() {
		if err := r.AwaitLoaded(ctx); err != nil {
			return rep, err
		}
	}
	if err := r.checkState(c); err != nil {
		return rep, err
	}
	if r.Cache != nil && (c.Stamp.IsZero() || c.Op == cache.Expire) {
		c.Key = r.Cache.Region.StoredKey(c.Key)
	}
	if store.Stores(c.Op) && !c.Checked {
		if err := r.checkCapacity(c, await); err != nil {
			return rep, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(r.Name()), err)
		}
	}
	// Two kinds of command have their own path in a cache region: a Take, which reads and removes a key
	// atomically, and a Get with a read-your-writes token, which must see the write that the token
	// identifies. Every read of a database sees all acknowledged writes.
	if c.Op == cache.Take && r.Cache != nil {
		e, found, err := r.Cache.Take(ctx, c)
		return cache.Reply{Found: found, Element: e, Stamp: e.Stamp}, err
	}
	if c.Op == cache.Get && c.Origin != cache.LocalOnly && r.Cache != nil && r.Cache.Digest != nil {
		token, err := cached.TokenOf(ctx, c.Token)
		if err != nil {
			return rep, err
		}
		if !token.IsZero() {
			e, found, err := r.Cache.CurrentAt(ctx, c.Key, token)
			return cache.Reply{Found: found, Element: e}, err
		}
	}
	now := r.Process.Now()
	// The caller may have fixed an earlier time for the command, in c.Now. The TTL then counts from
	// that time, but the write's stamp still uses the current time.
	if c.Now != 0 && c.Now < now {
		r.Process.Clock.Reached(now)
		if r.Cache != nil { // a database counts the TTL from c.Now itself
			c.Attr = store.Shortened(c.Attr, now-c.Now)
		}
		now = c.Now
	}
	if r.Cache != nil {
		rep, err = r.runInCache(now, c)
	} else {
		rep, err = r.runInDatabase(now, c)
	}
	if err == nil && c.Origin == cache.Application {
		err = r.Await(ctx, c.Op, c.Acks, now)
	}
	// After a miss, look in the tiers and peers, unless the caller asked for local data only.
	missed := (c.Op == cache.Get || c.Op == cache.Touch) && !rep.Found && err == nil
	if !missed || c.Origin == cache.LocalOnly {
		return rep, err
	}
	e, found, err := r.search(ctx, c.Key, c.Origin != cache.FromDisk)
	if c.Op == cache.Touch {
		return cache.Reply{Found: found, Stamp: e.Stamp}, err
	}
	return cache.Reply{Found: found, Element: e}, err
}

// runInDatabase runs a command against the memory of a database.
func (r *Region) runInDatabase(now int64, c *cache.Command) (cache.Reply, error) {
	if c.Op == cache.Take {
		// Check this first, because an error after the removal would lose the element.
		if err := cached.CheckAcks(r.Name(), r.Mode(), c.Acks); err != nil {
			return cache.Reply{}, err
		}
		if held, found := r.Peek(now, c.Key); found && collection.IsOversized(&held.Value) {
			return cache.Reply{}, collection.ErrOversized
		}
	}
	if store.Writes(c.Op) {
		return r.Local.DB.Apply(&db.Writer{Now: now, Began: c.Now, Caller: c.Caller, More: c.More}, c)
	}
	if err := r.Local.DB.Check(c); err != nil {
		return cache.Reply{}, err
	}
	switch c.Op {
	case cache.Get:
		e, found := r.Keys.Table.Get(now, c.Key)
		return cache.Reply{Found: found, Element: e}, nil
	case cache.Touch:
		e, found := r.Keys.Table.Get(now, c.Key)
		return cache.Reply{Found: found, Stamp: e.Stamp}, nil
	case cache.Keys, cache.GetMatching:
		return r.Keys.Table.Matching(now, r.Name(), c)
	}
	return cache.Reply{}, fmt.Errorf("region %s: unknown operation %d", r.Name(), c.Op)
}

// runInCache runs a command against the memory of a cache region. During an outage reads may have to
// bypass memory, and are then treated as misses.
func (r *Region) runInCache(now int64, c *cache.Command) (cache.Reply, error) {
	switch {
	case r.Cache.Strict != nil:
		return r.strictApply(now, *c)
	case (c.Op != cache.Get && c.Op != cache.Touch) || !r.Cache.BypassAt(now):
		return r.applyToCache(now, c)
	case c.Op == cache.Get:
		r.Cache.Outage.Bypassed.Add(1)
	}
	return cache.Reply{}, nil
}

// applyToCache runs a command against memory. Commands that list keys also cover the disk tiers.
func (r *Region) applyToCache(now int64, c *cache.Command) (cache.Reply, error) {
	if c.Op == cache.Keys || c.Op == cache.GetMatching {
		return r.Cache.List(now, c)
	}
	return r.Cache.Region.ApplyOwned(now, c)
}

// strictApply runs a command in a strict region, whose memory is valid only under a lease. If the
// lease was not held throughout a read, the read is reported as a miss.
func (r *Region) strictApply(now int64, c cache.Command) (cache.Reply, error) {
	l := r.Cache.Strict.Take()
	// Without a lease the local element may be stale, so drop it before a conditional write can
	// depend on it.
	if (c.Op == cache.PutIfAbsent || c.Seen != nil) && !r.Cache.Strict.Good(l) {
		if _, err := r.Replica.Apply(now, cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: c.Key}); err != nil {
			return cache.Reply{}, err
		}
	}
	rep, err := r.applyToCache(now, &c)
	if err == nil && (c.Op == cache.Get || c.Op == cache.Touch || c.Op == cache.GetMatching) && !r.Cache.Strict.Good(l) {
		r.Cache.Strict.Unleased.Add(1)
		return cache.Reply{}, nil
	}
	return rep, err
}

// checkState returns an error if the current state of the node or the region does not allow a
// command.
func (r *Region) checkState(c *cache.Command) error {
	if r.Process.Closed.Load() {
		return cache.ErrClosed
	}
	if !store.Writes(c.Op) {
		return nil
	}
	if r.Cache != nil {
		return r.Cache.CheckWritable(c)
	}
	// The hosts of a database never differ, and only its primary assigns stamps.
	if c.Origin == cache.LocalOnly && r.Replicator != nil {
		return r.unsupported("a write to one host only")
	}
	isOwn := c.Origin == cache.Application || c.Origin == cache.LocalOnly
	if !isOwn || c.Op == cache.Merge || (!c.Stamp.IsZero() && c.Op != cache.Expire) {
		return r.unsupported("a write that brings its own stamp")
	}
	if b := r.Local.Backing(); b != nil && !c.Checked {
		return b.CheckWrite(c)
	}
	return nil
}

// Validate returns the error with which Execute would refuse a command before it changes anything.
func (r *Region) Validate(c cache.Command) error {
	if r.Replicator == nil {
		return r.validateHere(c)
	}
	if r.Process.Stopping.Load() && !r.Process.Closed.Load() && store.Writes(c.Op) {
		return fmt.Errorf("%w: %s in %s", cache.ErrStopping, c.Op, textfmt.Region(r.Name()))
	}
	if c.Op == cache.Take {
		// Validate a Take like a put, because it applies to one key and never to a prefix.
		c.Op = cache.Put
	}
	return r.validateHere(c)
}

// validateHere returns an error if a command exceeds a limit, or the region's state does not allow it.
func (r *Region) validateHere(c cache.Command) error {
	if r.Cache == nil {
		if err := r.Local.DB.Check(&c); err != nil {
			return err
		}
	} else if err := r.Cache.Region.Check(c); err != nil {
		return err
	}
	return r.checkState(&c)
}

// maxPutText bounds the combined size of key and value in PutText. For larger values, a wasted copy
// would cost more than the fast path saves.
const maxPutText = 4 << 10

// PutText is the fast path for a put that needs no waiting. If it returns false, the caller must use
// Do. A write to a database always has to wait for other hosts.
func (r *Region) PutText(key, value string) bool {
	if r.Replicator != nil || value == "" || len(key)+len(value) > maxPutText {
		return false
	}
	if !r.LoadedNow() { // the caller would have to wait
		return false
	}
	if !r.Writable() || !r.Process.Limiter.Admits(r.Mode().Replicated()) { // the slow path reports the error
		return false
	}
	if r.Cache != nil {
		direct := r.Cache.Region.InPlace() && r.Cache.AllowsDirectReads() && r.Cache.Acks == cache.NoAcks
		return direct && r.Cache.Region.PutBytes(r.Process.Now(), key, value, nil, false)
	}
	w := r.Local.DB.Begin(&db.Writer{Now: r.Process.Now()}, key)
	defer w.End()
	admitted := w.Admits(len(value), nil)
	if admitted {
		w.SetText(value, "", nil)
	}
	return admitted
}

// unsupported returns the error for an operation that the region's mode does not allow.
func (r *Region) unsupported(what string) error {
	return fmt.Errorf("%w: %s in %s, which has Mode=%s", errors.ErrUnsupported, what, textfmt.Region(r.Name()), r.WrittenMode())
}
