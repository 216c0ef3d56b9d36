// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"slices"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

// maxChecks limits the keys that wait to be verified.
const maxChecks = 1 << 16

// invalidated is called when a key has changed on the server, by this node or another. It runs
// in the goroutine that reads the connection.
func (t *Tier) invalidated(key string) {
	if !elementKey(key) {
		return
	}
	here, ok := t.c.Hear.Look(key)
	if t.c.ByStamp && !ok {
		return // the next miss will find it
	}
	now := t.s.c.Now().UnixMilli()
	t.mu.Lock()
	t.count.invalidations++
	at, mine := t.own[key]
	mine = mine && t.s.c.Now().Sub(at) < ownFor
	if !mine {
		delete(t.own, key)
		_, mine = t.waitingLocked(key)
		onlyCopy := here.Value.Size() > t.s.c.MaxValue
		mine = mine || ok && (idled(&here, now) || onlyCopy)
	}
	verify := mine && len(t.check) < maxChecks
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

// floorsMoved is called when there may be unknown range tombstones on the server.
func (t *Tier) floorsMoved() {
	t.mu.Lock()
	t.known = false
	t.asked++
	t.mu.Unlock()
	sleep.Wake(t.checks)
}

// gap is called when any invalidation may have been missed.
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

// verifies compares invalidated elements that may still be current with the server, until ctx
// ends.
func (t *Tier) verifies(ctx context.Context) {
	tick := time.NewTicker(t.s.c.Heartbeat) // for what could not be verified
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

// verify compares one batch; it reports whether there is more.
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
		ctx, cancel := t.s.within(ctx, t.s.c.Silent)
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

// verifyAll compares everything in a replicated region after a gap.
func (t *Tier) verifyAll(ctx context.Context) bool {
	keys := slices.Collect(t.c.Hear.Keys)
	for len(keys) > 0 && ctx.Err() == nil {
		n := min(len(keys), chunk)
		if !t.verifyKeys(ctx, keys[:n]) {
			t.mu.Lock()
			t.checkAll = true // again, when the server answers: there will be another gap
			t.mu.Unlock()
			return false
		}
		keys = keys[n:]
	}
	return true
}

// verifyKeys asks which versions the server has, and reports whether it answered. What cannot
// be verified is dropped.
func (t *Tier) verifyKeys(ctx context.Context, keys []string) bool {
	ctx, cancel := t.s.within(ctx, t.s.c.Silent)
	defer cancel()
	cl, err := t.s.data()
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
			t.differs(ctx, key)
		case ierr != nil && t.c.ByStamp:
			t.again(keys[i:])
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

func (t *Tier) again(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range keys {
		t.check[k] = struct{}{}
	}
}

// compare compares memory with the newest version on the server.
func (t *Tier) compare(ctx context.Context, key string, there cache.Element) {
	here, ok := t.c.Hear.Look(key)
	t.mu.Lock()
	waits, queued := t.waitingLocked(key)
	keep := leadsTo(there.Stamp, here.Stamp) || queued && there.Stamp.Before(waits.Stamp) && leadsTo(here.Stamp, waits.Stamp)
	if t.c.ByStamp {
		keep = !here.Stamp.Before(there.Stamp)
	}
	if ok && keep {
		t.count.kept++
	}
	if queued && waits.Stamp.Before(there.Stamp) { // otherwise Fetch would return it from the queue until it is written
		t.goneLocked(key, waits.Stamp)
	}
	now := t.s.c.Now().UnixMilli()
	renew := ok && there.Stamp.IsZero() && !queued && !t.s.c.GetOnly && idled(&here, now)
	if renew {
		t.beginLocked()
		t.noteLocked(here)
		sleep.Wake(t.wake)
		keep = true
	}
	t.mu.Unlock()
	if !ok && !t.c.ByStamp {
		t.c.Hear.Drop(key) // a value that is being loaded must not be kept
	}
	if ok && !keep {
		t.differs(ctx, key)
	}
}

// leadsTo reports whether a version is another one, or an earlier one by the same node. The server,
// memory and the queue are read one after another, while that node goes on writing. Dropping its
// element would lose a value that the server does not take.
func leadsTo(earlier, later cache.Stamp) bool {
	return earlier.Node == later.Node && earlier.Time <= later.Time
}

// differs is called when the server has something else than memory.
func (t *Tier) differs(ctx context.Context, key string) {
	if !t.c.ByStamp {
		t.drop(key)
		return
	}
	here, ok := t.c.Hear.Look(key)
	if !ok {
		return // the next miss will find it
	}
	e, err := t.read(ctx, key)
	t.mu.Lock()
	void := e.State == cache.Live && t.voidLocked(&e)
	t.mu.Unlock()
	switch {
	case err != nil:
		t.again([]string{key})
	case e.Stamp.IsZero() || void:
	case hasMembers(&e):
		t.joinMemory(e)
	case here.Stamp.Before(e.Stamp):
		t.c.Hear.Merge(e)
	}
}

// maxJoins is how often joinMemory tries before it leaves the key to a later comparison.
const maxJoins = 4

// joinMemory makes a replicated region hold the join of its element and the server's. A write of this
// node in between may have a smaller stamp than the join, which must not replace it.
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
	t.again([]string{there.Key})
}

// idled reports whether the server may have let an element expire as idle though it is in use
// here, since reads are not reported to the server. It is then written again.
func idled(e *cache.Element, now int64) bool {
	a := e.Attr
	return e.State == cache.Live && a != nil && !a.Eternal && a.MaxIdle > 0 && !a.Expired(e.Stamp.UnixMilli(), e.Accessed, now) &&
		now >= e.Stamp.UnixMilli()+a.MaxIdle.Milliseconds()
}
