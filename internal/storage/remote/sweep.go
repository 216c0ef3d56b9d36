// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"maps"
	"strings"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

// sweepLoop deletes the keys that range tombstones cover, until ctx ends. For Lateral's own
// elements this only frees memory, since readers check their stamps against the tombstones. A plain
// string set by another program has no stamp, so other nodes serve it until it is deleted.
func (t *Tier) sweepLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.sweeps:
		}
		if !t.sweepAll(ctx) {
			sleep.For(ctx, retryMost)
			sleep.Wake(t.sweeps)
		}
	}
}

// awaitsSweep reports whether this node has removed a range of keys that includes the given key,
// and has not yet deleted that range's plain strings from the server.
func (t *Tier) awaitsSweep(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.strings.Matches(key)
}

// sweepAll deletes the removed keys on all masters, and reports whether it has completed.
func (t *Tier) sweepAll(ctx context.Context) bool {
	cl, err := t.s.dataClient()
	if err != nil {
		return false
	}
	t.mu.Lock()
	removed := maps.Clone(t.strings)
	t.mu.Unlock()
	done := true
	for addr, node := range cl.Nodes() {
		t.s.mu.Lock()
		_, master := t.s.trackers[addr]
		single := len(t.s.trackers) < 2
		t.s.mu.Unlock()
		if master || single {
			done = t.sweep(ctx, cl, node, removed) && done
		}
	}
	if done {
		t.mu.Lock()
		maps.DeleteFunc(t.strings, func(k format.Floor, s cache.Stamp) bool { return removed[k] == s })
		t.mu.Unlock()
	}
	return done
}

// sweep deletes the removed keys on one master, and reports whether it has completed.
func (t *Tier) sweep(ctx context.Context, cl, node valkey.Client, removed format.Floors) bool {
	for cursor := uint64(0); ctx.Err() == nil; {
		scan, err := node.Do(ctx, node.B().Scan().Cursor(cursor).Match(format.Glob(t.hash)+":*").Count(chunk).Build()).AsScanEntry()
		if err != nil {
			return false
		}
		if len(scan.Elements) > 0 && !t.sweepKeys(ctx, cl, scan.Elements, removed) {
			return false
		}
		if cursor = scan.Cursor; cursor == 0 {
			return true
		}
	}
	return false
}

func (t *Tier) sweepKeys(ctx context.Context, cl valkey.Client, keys []string, removed format.Floors) bool {
	var ask, clean []valkey.Completed
	for _, k := range keys {
		ask = append(ask, cl.B().Hkeys().Key(k).Build())
	}
	for i, r := range cl.DoMulti(ctx, ask...) {
		names, err := r.AsStrSlice()
		name := strings.TrimPrefix(keys[i], t.hash+":")
		// A plain string has no version, so assume that it predates the removal, although it may
		// have been set a moment later.
		if isKind(err, "WRONGTYPE") {
			if removed.Matches(name) {
				clean = append(clean, cl.B().Del().Key(keys[i]).Build())
			}
			continue
		}
		if err != nil {
			return false
		}
		if void := t.voidFields(name, names); len(void) > 0 {
			clean = append(clean, cl.B().Hdel().Key(keys[i]).Field(void...).Build())
		}
	}
	for _, r := range cl.DoMulti(ctx, clean...) {
		if r.Error() != nil {
			return false
		}
	}
	return true
}

// voidFields returns the fields of the versions that a range tombstone covers.
func (t *Tier) voidFields(key string, names []string) (void []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range names {
		if e, err := format.ParseField(f); err == nil {
			if e.Key = key; t.floors.Covers(&e) || t.writing.floors.Covers(&e) || e.Stamp.Compare(t.stale) <= 0 {
				void = append(void, f)
			}
		}
	}
	return void
}
