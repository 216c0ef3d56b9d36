// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"slices"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

// maxChecks limits how many invalidated keys may wait to be compared with the server, to bound
// their memory.
const maxChecks = 1 << 16

// invalidated handles the server's report that a key has changed, whether by this node or another.
// It runs in the goroutine that reads the connection.
func (t *Tier) invalidated(key string) {
	if !elementKey(key) {
		return
	}
	here, ok := t.c.Hear.Look(key)
	if t.c.ByStamp && !ok {
		return // the key is not cached, and the next miss will fetch it
	}
	now := t.s.c.Now().UnixMilli()
	t.mu.Lock()
	t.count.invalidations++
	// An invalidated key is normally dropped from memory. Compare it with the server instead if
	// this node's own write may have caused the invalidation. Do the same if memory may hold the
	// only copy, because the value is too large for the server or has expired there as idle.
	at, mine := t.own[key]
	mine = mine && t.s.c.Now().Sub(at) < ownFor
	if !mine {
		delete(t.own, key)
		_, mine = t.queuedVersionLocked(key)
		onlyCopy := here.Value.Size() > t.s.c.MaxValue
		mine = mine || ok && (mayHaveIdledOut(&here, now) || onlyCopy)
	}
	verify := mine && len(t.check) < maxChecks
	// A replicated region never drops a key without comparing it. If too many keys wait for that,
	// it compares all of its keys instead of listing them.
	if t.c.ByStamp {
		if verify = len(t.check) < maxChecks; !verify {
			t.checkAll = true
		}
	}
	if verify {
		t.check[key] = struct{}{}
	}
	t.mu.Unlock()
	if verify || t.c.ByStamp {
		sleep.Wake(t.checks)
		return
	}
	t.drop(key)
}

func (t *Tier) drop(key string) {
	t.c.Hear.Drop(key)
	t.mu.Lock()
	t.count.dropped++
	t.mu.Unlock()
}

// floorsMoved schedules a reread of the range tombstones, which have changed on the server.
func (t *Tier) floorsMoved() {
	t.mu.Lock()
	t.known = false
	t.asked++
	t.mu.Unlock()
	sleep.Wake(t.checks)
}

// gap is called after a period in which invalidations may have been missed. A replicated region
// then compares all keys with the server, and any other region is told that its elements may be
// stale.
func (t *Tier) gap() {
	t.mu.Lock()
	t.known = false
	t.asked++
	if t.c.ByStamp {
		t.checkAll = true
	} else {
		clear(t.check)
	}
	t.mu.Unlock()
	if !t.c.ByStamp {
		t.c.Hear.Gap()
	}
	sleep.Wake(t.checks)
}

// verifyLoop compares invalidated elements that may still be current with the server, until ctx
// ends.
func (t *Tier) verifyLoop(ctx context.Context) {
	tick := time.NewTicker(t.s.c.Heartbeat) // retries the keys that could not be verified
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.checks:
		case <-tick.C:
		}
		for ctx.Err() == nil && t.verify(ctx) {
		}
	}
}

// verify compares one batch of invalidated keys with the server. It reports whether the caller
// should continue with another batch.
func (t *Tier) verify(ctx context.Context) bool {
	t.mu.Lock()
	all, known := t.checkAll, t.known
	t.checkAll = false
	keys := make([]string, 0, chunk)
	for k := range t.check {
		if len(keys) == chunk {
			break
		}
		keys = append(keys, k)
		delete(t.check, k)
	}
	t.mu.Unlock()
	if !known && t.s.tracking() {
		ctx, cancel := t.s.requestContext(ctx, t.s.c.Silent)
		err := t.readFloors(ctx)
		cancel()
		if err != nil && !t.c.ByStamp {
			t.c.Hear.Gap()
		}
	}
	if all {
		return t.verifyAll(ctx)
	}
	return len(keys) > 0 && t.verifyKeys(ctx, keys)
}

// verifyAll compares every key of a replicated region with the server, after invalidations may have
// been missed.
func (t *Tier) verifyAll(ctx context.Context) bool {
	keys := slices.Collect(t.c.Hear.Keys)
	for len(keys) > 0 && ctx.Err() == nil {
		n := min(len(keys), chunk)
		if !t.verifyKeys(ctx, keys[:n]) {
			t.mu.Lock()
			t.checkAll = true // retry when the server answers again
			t.mu.Unlock()
			return false
		}
		keys = keys[n:]
	}
	return true
}

// verifyKeys compares keys with their versions on the server. If the server does not answer, a
// replicated region queues the keys for a retry and verifyKeys returns false. Any other region
// drops them.
func (t *Tier) verifyKeys(ctx context.Context, keys []string) bool {
	ctx, cancel := t.s.requestContext(ctx, t.s.c.Silent)
	defer cancel()
	cl, err := t.s.dataClient()
	var res []valkey.ValkeyResult
	if err == nil {
		cmds := make([]valkey.Completed, 0, len(keys))
		for _, k := range keys {
			cmds = append(cmds, cl.B().Hkeys().Key(t.key(k)).Build())
		}
		res = cl.DoMulti(ctx, cmds...)
	}
	for i, key := range keys {
		var names []string
		ierr := err
		if err == nil {
			names, ierr = res[i].AsStrSlice()
		}
		_, there, _ := format.Newest(names)
		switch {
		case isKind(ierr, "WRONGTYPE"):
			t.handleMismatch(ctx, key)
		case ierr != nil && t.c.ByStamp:
			t.retryVerification(keys[i:])
			t.s.failed(ierr)
			return false
		case ierr != nil:
			t.drop(key)
		default:
			t.compare(ctx, key, there)
		}
	}
	return true
}

func (t *Tier) retryVerification(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range keys {
		t.check[k] = struct{}{}
	}
}

// compare checks the cached element of a key against the newest version on the server, and drops or
// updates the element if it is stale.
func (t *Tier) compare(ctx context.Context, key string, there cache.Element) {
	here, ok := t.c.Hear.Look(key)
	t.mu.Lock()
	waits, queued := t.queuedVersionLocked(key)
	keep := leadsTo(there.Stamp, here.Stamp) || queued && there.Stamp.Before(waits.Stamp) && leadsTo(here.Stamp, waits.Stamp)
	if t.c.ByStamp {
		keep = !here.Stamp.Before(there.Stamp)
	}
	if ok && keep {
		t.count.kept++
	}
	// The server's version is newer than the one in the write queue. Mark the queued version as
	// outdated, so that Fetch does not return it.
	if queued && waits.Stamp.Before(there.Stamp) {
		t.goneLocked(key, waits.Stamp)
	}
	now := t.s.c.Now().UnixMilli()
	// Write the element again if the server has expired it as idle while it is still being read on
	// this node.
	renew := ok && there.Stamp.IsZero() && !queued && !t.s.c.GetOnly && mayHaveIdledOut(&here, now)
	if renew {
		t.nextSeqLocked()
		t.noteLocked(here)
		sleep.Wake(t.wake)
		keep = true
	}
	t.mu.Unlock()
	if !ok && !t.c.ByStamp {
		// The key is not cached, but a read in progress may be about to cache a stale value.
		t.c.Hear.Drop(key)
	}
	if ok && !keep {
		t.handleMismatch(ctx, key)
	}
}

// leadsTo reports whether the first stamp equals the second, or is an older stamp of the same node.
//
// compare ignores such a difference. It reads the server, memory and the write queue one after
// another, so it may see successive writes of one node. Dropping the element then could lose a
// value that the server has not accepted.
func leadsTo(earlier, later cache.Stamp) bool {
	return earlier.Node == later.Node && earlier.Time <= later.Time
}

// handleMismatch handles a key whose version on the server differs from memory. A replicated region
// merges the server's version, and any other region drops the key.
func (t *Tier) handleMismatch(ctx context.Context, key string) {
	if !t.c.ByStamp {
		t.drop(key)
		return
	}
	here, ok := t.c.Hear.Look(key)
	if !ok {
		return // the key is not cached, and the next miss will fetch it
	}
	e, err := t.read(ctx, key)
	t.mu.Lock()
	void := e.State == cache.Live && t.voidLocked(&e)
	t.mu.Unlock()
	switch {
	case err != nil:
		t.retryVerification([]string{key})
	case e.Stamp.IsZero() || void:
	case hasMembers(&e):
		t.joinMemory(e)
	case here.Stamp.Before(e.Stamp):
		t.c.Hear.Merge(e)
	}
}

// maxJoins is how many attempts joinMemory makes before it leaves the key to a later comparison.
const maxJoins = 4

// joinMemory merges the members of the server's version into the element of a replicated region. It
// uses compare-and-swap, because a concurrent local write may have a smaller stamp than the merged
// version, and must not be overwritten.
func (t *Tier) joinMemory(there cache.Element) {
	for range maxJoins {
		here, ok := t.c.Hear.Look(there.Key)
		if !ok {
			return
		}
		joined := there
		if hasMembers(&here) {
			joined = t.resolve([]cache.Element{there, here})
		}
		if !here.Stamp.Before(joined.Stamp) {
			return
		}
		replaced := t.c.Hear.Replace(here, joined)
		if replaced {
			return
		}
	}
	t.retryVerification([]string{there.Key})
}

// mayHaveIdledOut reports whether the server may have expired an element as idle although it is in
// use on this node. This can happen because local reads are not reported to the server.
func mayHaveIdledOut(e *cache.Element, now int64) bool {
	a := e.Attr
	return e.State == cache.Live && a != nil && !a.Eternal && a.MaxIdle > 0 && !a.Expired(e.Stamp.UnixMilli(), e.Accessed, now) &&
		now >= e.Stamp.UnixMilli()+a.MaxIdle.Milliseconds()
}
