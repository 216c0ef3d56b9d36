// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
	"lateral/internal/storage/loads"
)

// Within a node, between peers and in files, the removal of a key that ends in ":" removes a prefix, as
// on JCS's wire. An application's removal names one key instead, so that a logout with an empty ID cannot
// remove every "session:". This file translates between the two.

// Do waits until the region is loaded, and runs an application's command. A Get or a Touch that misses in
// memory queries the region's auxiliaries. A write waits for its required acknowledgements.
func (r *Region) Do(ctx context.Context, c cache.Command) (rep cache.Reply, err error) {
	if r.IsPassedThrough != nil && r.IsPassedThrough() {
		return rep, cache.ErrPassedThrough
	}
	if err := r.translate(&c); err != nil {
		return rep, err
	}
	rep, err = r.Execute(ctx, c, c.Origin == cache.Application)
	if err == nil && c.Op == cache.Remove && cache.IsPrefix(c.Key) {
		err = r.removeEscaped(ctx, c, &rep)
	}
	return rep, err
}

// translate gives an application's command the form in which keys are stored.
func (r *Region) translate(c *cache.Command) (err error) {
	switch c.Op {
	case cache.RemovePrefix:
		if !cache.IsPrefix(c.Key) {
			return fmt.Errorf("%s: %w %.100q: a prefix is text that ends in %q", textfmt.Region(r.Name()), cache.ErrKey, c.Key, cache.Separator)
		}
		c.Op = cache.Remove
	case cache.Get, cache.Touch:
		c.Key = cache.EscapeKey(c.Key)
	case cache.Put, cache.PutIfAbsent, cache.Update, cache.Expire, cache.Remove, cache.Take:
		c.Key, err = r.KeyToWrite(c.Key)
	}
	return err
}

// KeyToWrite returns the stored key that an application's write of key changes. Only a Redis database
// takes keys that are empty or end in ":". Any other region refuses them, because a program that was
// written for JCS expects such a removal to invalidate a prefix, and must not fail to do so silently.
func (r *Region) KeyToWrite(key string) (string, error) {
	switch {
	case !cache.NeedsEscape(key):
		return key, nil
	case r.Process.IsRedisDatabase(r.Name(), r.Replicator != nil):
		return cache.EscapeKey(key), nil
	case key == "":
		return "", fmt.Errorf("%s: %w: it is empty", textfmt.Region(r.Name()), cache.ErrKey)
	}
	return "", fmt.Errorf("%s: %w %.100q: it ends in %q; to remove every key with this prefix, use RemovePrefix or UpdatePrefix in Go, ?prefix in HTTP, or lateral rm --prefix",
		textfmt.Region(r.Name()), cache.ErrKey, key, cache.Separator)
}

// removeEscaped completes the removal of a prefix, and adds to its reply. A Redis key that ends in ":" is
// stored escaped, so the removal has not matched it.
func (r *Region) removeEscaped(ctx context.Context, removal cache.Command, rep *cache.Reply) error {
	if _, used := r.Process.DatabasesOf(r.Name()); !used {
		return nil
	}
	prefix, await := removal.Key, removal.Origin == cache.Application
	// A pattern reads each byte of invalid UTF-8 as U+FFFD, as the conversion to runes does.
	pattern := regexp.QuoteMeta(string([]rune(prefix))) + "(.*:)?"
	listed, err := r.Execute(ctx, cache.Command{Op: cache.Keys, Origin: removal.Origin, Region: removal.Region, Pattern: pattern}, await)
	for _, key := range listed.Keys {
		if err != nil || cache.UnescapeKey(key) == key || !cache.HasPrefix(key, prefix) {
			continue
		}
		var one cache.Reply
		removal.Key = key
		if one, err = r.Execute(ctx, removal, await); one.Found {
			rep.Found, rep.Count = true, rep.Count+1
		}
	}
	return err
}

// Change calls fn, which changes a key at its source and returns the key's new version there, or 0
// if there is none. Change then invalidates the key on this node and its peers, even if ctx is
// done. op is cache.Remove, or cache.RemovePrefix if key is a prefix.
//
// If fn returns an error, the source is assumed to be unchanged, unless uncertain returns true for
// that error. A panic in fn counts as a change. In a strict region, no node holds the key in memory
// while fn runs.
func (r *Region) Change(ctx context.Context, op cache.Op, key string, fn func(context.Context) (uint64, error), uncertain func(error) bool) (err error) {
	removal := cache.Command{Op: op, Key: key}
	// Validate the removal first. After fn has changed the source, it would be too late to refuse.
	if err := r.translate(&removal); err != nil {
		return err
	}
	if err := r.Validate(removal); err != nil {
		return err
	}
	if err := r.AwaitLoaded(replication.WithRelay(ctx)); err != nil {
		return err
	}
	if r.isStrict() {
		release, err := r.Cache.HoldKey(ctx, removal.Key)
		if err != nil {
			return fmt.Errorf("%s, key %q: %w", textfmt.Region(r.Name()), key, err)
		}
		defer release()
	}
	changed := true // stays true if fn panics
	// Invalidate in a deferred call, so that it also happens after a panic.
	defer func() {
		if !changed {
			return
		}
		ctx := context.WithoutCancel(ctx)
		failure := r.invalidate(ctx, removal)
		if failure == nil && op == cache.RemovePrefix {
			failure = r.removeEscaped(ctx, removal, new(cache.Reply))
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s, key %q: its source was changed, but %w", textfmt.Region(r.Name()), key, failure))
		}
	}()
	version, err := fn(ctx)
	if err == nil && version != 0 {
		removal.Value = loads.VersionValue(version)
	}
	changed = err == nil || uncertain(err)
	return err
}

// invalidate removes a key after it was changed at its source. In a strict region it does not wait
// for peers, because HoldKey has already removed the key from their memory.
func (r *Region) invalidate(ctx context.Context, removal cache.Command) (err error) {
	if !r.isStrict() || r.Process.Closed.Load() {
		_, err = r.Execute(ctx, removal, r.Replicator != nil)
	} else {
		_, err = r.Cache.Region.ApplyOwned(r.Process.Now(), &removal)
	}
	return err
}
