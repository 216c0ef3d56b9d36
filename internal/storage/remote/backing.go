// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// An Owner is the ordered region of a backing tier.
type Owner interface {
	// Term returns a context for the time in which this node is the primary, or nil.
	Term() context.Context
	// AwaitCommit returns nil when the changes so far can no longer be undone by a failover.
	AwaitCommit(ctx context.Context) error
	// Entries yields what memory holds: elements, tombstones and range tombstones.
	Entries(yield func(cache.Element) bool)
	// Rewrite calls Note with what memory holds under a key, if anything, while no write of it runs.
	Rewrite(key string)
	// Outdate makes all hosts drop a version from memory, of which the server has a successor.
	Outdate(key string, version cache.Stamp)
}

// backing is the state that only a backing tier has. Tier.mu guards it.
type backing struct {
	compared  context.Context // the last term in which all of memory was compared with the server
	dropped   uint64          // up to which change the queue is neither read nor written
	discarded uint64          // up to which change it was given up, which fails the waits for it
	awaiting  bool            // the batch waits for its commit
	released  bool            // see Release
	lastWrite time.Time       // that the server has accepted

	done, total int // keys of the comparison that is under way
}

// Backs reports whether the server has all keys of the region.
func (t *Tier) Backs() bool { return t.c.Owner != nil }

var errQueueFull = errors.New("the queue of the remote tier is full (MaxQueuedBytes, ZombieQueueMaxSize)")

// CheckWrite refuses a write that the queue of a backing tier should not take, since that drops nothing. The write of
// a follower goes into the primary's queue, whatever its own has left from an earlier term.
func (t *Tier) CheckWrite(op cache.Op, key string) error {
	err := t.checkQueue(op, key)
	if err != nil && t.c.Owner.Term() == nil {
		return nil
	}
	return err
}

func (t *Tier) checkQueue(op cache.Op, key string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	k, many := floorOf(&cache.Change{Op: op, Element: cache.Element{Key: key}})
	_, known := t.floors[k]
	if many && !known && op != cache.RemoveAll && t.activeFloorsLocked() >= maxFloors/2 {
		return fmt.Errorf("%w: the remote tier keeps the removals of %d prefixes, groups and tags until the region is cleared", cache.ErrTooLarge, maxFloors/2)
	}
	pending := t.queue.size()+t.writing.size() > 0
	stalled := t.stalledLocked()
	refused := t.s.refused.Load()
	switch {
	case t.bytes >= t.s.c.MaxQueuedBytes, len(t.queue.notes) >= t.s.c.MaxQueued:
		return errQueueFull
	case refused != nil && refused.cause == "oom" && pending:
		if many || op == cache.Remove {
			return nil
		}
		return fmt.Errorf("%w: the remote tier has no memory left", cache.ErrFull)
	case refused != nil && stalled:
		return fmt.Errorf("the remote tier refuses writes: %s", refused.text)
	case stalled:
		return ErrDown
	}
	return nil
}

// stalledLocked reports whether a change has waited for the server for longer than the time limit. The wait for a commit
// does not count, since a silent follower would otherwise fail the writes.
func (t *Tier) stalledLocked() bool {
	pending := t.queue.size()+t.writing.size() > 0
	return pending && !t.backing.awaiting && t.s.c.Now().Sub(t.oldest) >= t.s.c.Timeout
}

// Crowded reports whether a writer has to wait for the server before its next write, so that the queue refuses none.
func (t *Tier) Crowded() bool {
	const part = 8
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bytes >= t.s.c.MaxQueuedBytes/part || len(t.queue.notes) >= t.s.c.MaxQueued/part
}

func (t *Tier) activeFloorsLocked() (n int) {
	cleared := t.floors[floor{op: cache.RemoveAll}]
	for _, stamp := range t.floors {
		if cleared.Before(stamp) {
			n++
		}
	}
	return n + len(t.queue.floors) + len(t.writing.floors)
}

var errDiscarded = errors.New("another host has become the primary")

// Discard drops the unwritten changes, when the history that they belong to is given up.
func (t *Tier) Discard() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backing.discarded = t.seq
	t.dropQueueLocked()
	t.gone, t.peers = [2]map[string]cache.Stamp{}, floors{}
	t.settleLocked(t.seq)
}

// dropQueueLocked empties the queue. The batch under way belongs to the writer, so it is only marked.
func (t *Tier) dropQueueLocked() {
	t.backing.dropped = t.seq
	t.queue, t.bytes, t.values = newBatch(), 0, 0
}

// Release ends the waits for the queue with success, because memory has all keys from now on.
func (t *Tier) Release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backing.released = true
	t.settleLocked(t.seq)
}

// Delegate returns a function for when a later primary has written the changes so far. It ends the waits for them, since
// a deposed primary cannot write without a lease. It also drops them: the server may have later versions by now, which
// they would hide if this host became the primary again. If further changes were queued meanwhile, the function keeps
// the whole queue and returns false.
func (t *Tier) Delegate() (written func() (dropped bool)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	seq := t.seq
	return func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.settleLocked(seq)
		if t.seq != seq {
			return false
		}
		for _, b := range t.pendingLocked() {
			for k, stamp := range b.floors { // this host may not have read them from the server yet
				t.peersLocked(k, stamp)
			}
		}
		t.dropQueueLocked()
		return true
	}
}

// Succeed takes over the unwritten changes of a tier with the same keys, whose connections are given up. No write may
// run meanwhile.
func (t *Tier) Succeed(old *Tier) {
	for _, c := range old.Unwritten() {
		t.Note(c)
	}
}

// Unwritten returns the changes that the server is not known to have, the older first.
func (t *Tier) Unwritten() (changes []cache.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range t.pendingLocked() {
		for k, stamp := range b.floors {
			changes = append(changes, cache.Change{Op: k.op, Element: cache.Element{Key: k.name, Stamp: stamp, State: cache.Tombstone}})
		}
		for _, e := range b.notes {
			c := cache.Change{Op: cache.Put, Element: e}
			if e.State == cache.Tombstone {
				c.Op = cache.Remove
			}
			changes = append(changes, c)
		}
	}
	return changes
}

// pendingLocked returns the batches whose changes still count, the older first.
func (t *Tier) pendingLocked() []*batch {
	if t.writing.seq > t.backing.dropped {
		return []*batch{&t.writing, &t.queue}
	}
	return []*batch{&t.queue}
}

// Compared reports whether the server has been given all that the primary's memory holds, and else how many of its keys.
func (t *Tier) Compared() (whole bool, done, total int) {
	term := t.c.Owner.Term()
	t.mu.Lock()
	defer t.mu.Unlock()
	return term != nil && t.backing.compared == term && t.s.tracking(), t.backing.done, t.backing.total
}

var errNotPrimary = errors.New("this host is not the primary")

// Sync returns on the primary when the server has all changes so far, also those of earlier primaries.
func (t *Tier) Sync(ctx context.Context) error {
	const poll = 5 * time.Millisecond
	for whole, _, _ := t.Compared(); !whole; whole, _, _ = t.Compared() {
		since, down := t.s.Since()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case t.c.Owner.Term() == nil:
			return errNotPrimary
		case down && time.Since(since) > t.s.c.Silent:
			return ErrDown
		}
		if err := t.FlushInTime(ctx); err != nil { // the comparison would wait for the same
			return err
		}
		sleep.Wake(t.checks)
		sleep.For(ctx, poll)
	}
	return t.FlushInTime(ctx)
}

// FlushInTime is Flush until the server has been stalled for the time limit of a read.
func (t *Tier) FlushInTime(ctx context.Context) error {
	t.mu.Lock()
	seq, done := t.seq, t.done
	t.mu.Unlock()
	for limit := t.s.c.Timeout; ; limit = t.s.c.Timeout / 8 {
		attempt, cancel := context.WithTimeoutCause(ctx, limit, ErrDown)
		err := t.flushUpTo(attempt, seq, done)
		cancel()
		if !errors.Is(err, ErrDown) || t.stalled() {
			return err
		}
	}
}

func (t *Tier) stalled() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stalledLocked()
}

// Timeout is that limit.
func (t *Tier) Timeout() time.Duration { return t.s.c.Timeout }

// awaitCommit reports whether the batch may be written: the server must have nothing that the next primary lacks.
func (t *Tier) awaitCommit(ctx context.Context) bool {
	if !t.Backs() {
		return true
	}
	t.mu.Lock()
	t.backing.awaiting = true
	t.mu.Unlock()
	began := t.s.c.Now()
	err := t.c.Owner.AwaitCommit(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backing.awaiting = false
	if err == nil {
		t.oldest = t.oldest.Add(t.s.c.Now().Sub(began))
	}
	return err == nil && t.writing.seq > t.backing.dropped
}

// NeedsEvicted reports whether an element that leaves memory has to be written, and then expects its Note.
func (t *Tier) NeedsEvicted(e *cache.Element) bool {
	term := t.c.Owner.Term()
	t.mu.Lock()
	defer t.mu.Unlock()
	idles := !e.Attr.Eternal && e.Attr.MaxIdle > 0 // the server knows of no read
	needed := term != nil && (idles || t.backing.compared != term)
	if needed {
		t.queue.evicted += weight(e)
	}
	return needed
}

const (
	maxWriteBack = 512 << 10 // bytes
	// writeBackWait is bounded because the writer waits for commits, and the reader may be inside a transaction.
	writeBackWait = 250 * time.Millisecond
)

// awaitWriteBack precedes a read from the server. Each such read evicts, so readers must not outrun the writer.
func (t *Tier) awaitWriteBack(ctx context.Context) error {
	bytes, wait := t.writeBack()
	if wait > 0 {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		err := t.Flush(ctx)
		if err == nil {
			return nil // the server keeps up, whatever other reads have evicted since
		}
		bytes, _ = t.writeBack()
	}
	if bytes >= t.s.c.MaxQueuedBytes {
		return cmp.Or(ctx.Err(), errQueueFull)
	}
	return nil
}

// writeBack returns the evicted bytes that are unwritten, and for how long a read waits for them.
func (t *Tier) writeBack() (bytes int64, wait time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	bytes = t.queuedEvictedLocked() + t.writing.evicted
	hasRoom := bytes <= min(maxWriteBack, t.s.c.MaxQueuedBytes/2) && len(t.queue.notes) < t.s.c.MaxQueued/2
	if bytes == 0 || hasRoom {
		return bytes, 0
	}
	now := t.s.c.Now()
	stalledFor := min(now.Sub(t.oldest), now.Sub(t.backing.lastWrite))
	return bytes, writeBackWait - stalledFor
}

// queuedEvictedLocked allows for keys that were read from the queue, and evicted again.
func (t *Tier) queuedEvictedLocked() int64 { return min(t.queue.evicted, t.bytes) }

// catchUp gives the server what memory has and it lacks: the last writes of a lost primary, those that a failover
// of the server has lost, and the keys from before the region had the tier.
func (t *Tier) catchUp(ctx context.Context) {
	term, losses := t.c.Owner.Term(), t.s.Losses()
	t.mu.Lock()
	due := term != nil && t.backing.compared != term
	t.mu.Unlock()
	if !due || !t.s.tracking() {
		return
	}
	var keys []string
	t.c.Owner.Entries(func(e cache.Element) bool {
		if e.State == cache.Floor {
			t.rewriteFloor(e)
		} else {
			keys = append(keys, e.Key)
		}
		return true
	})
	t.noteProgress(0, len(keys))
	for done := 0; done < len(keys); {
		part := keys[done:min(done+chunk, len(keys))]
		if err := t.rewriteDiffering(ctx, term, part); err != nil {
			return // the next heartbeat begins again
		}
		done += len(part)
		t.noteProgress(done, len(keys))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if losses == t.s.Losses() {
		t.backing.compared = term
	}
}

func (t *Tier) noteProgress(done, total int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backing.done, t.backing.total = done, total
}

func (t *Tier) rewriteFloor(e cache.Element) {
	op, name, _ := cache.SplitFloor(e.Key)
	t.Note(cache.Change{Op: op, Element: cache.Element{Key: name, Stamp: e.Stamp, State: cache.Tombstone}})
}

func (t *Tier) rewriteDiffering(ctx, term context.Context, keys []string) error {
	stored, err := t.fieldsOf(ctx, keys)
	if err != nil {
		return err
	}
	if err := term.Err(); err != nil {
		return err
	}
	differed := false
	for i, key := range keys {
		here, held := t.c.Hear.Look(key)
		_, there, _ := newest(stored[i])
		switch {
		case !held || sameVersion(&here, &there):
			continue
		case here.Stamp.Before(there.Stamp): // the log has lost an answered write, as in a power failure
			t.c.Owner.Outdate(key, here.Stamp)
		default:
			t.c.Owner.Rewrite(key)
		}
		differed = true
		if !t.Crowded() { // clients need the rest of the queue
			continue
		}
		if err := t.flushCommitted(ctx); err != nil {
			return err
		}
	}
	if !differed {
		return nil // a flush would delay the end of catchUp, until which every eviction is written back
	}
	return t.flushCommitted(ctx)
}

func (t *Tier) flushCommitted(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.s.c.Silent)
	defer cancel()
	return errors.Join(t.c.Owner.AwaitCommit(ctx), t.Flush(ctx))
}

func sameVersion(here, there *cache.Element) bool {
	if here.State != cache.Live {
		return there.Attr == nil
	}
	if here.Stamp != there.Stamp || there.Attr == nil {
		return false
	}
	life := here.PlainAttr()
	return life.Eternal == there.Attr.Eternal && life.MaxLife == there.Attr.MaxLife
}

// fieldsOf returns the names of the versions of each key.
func (t *Tier) fieldsOf(ctx context.Context, keys []string) (fields [][]string, err error) {
	ctx, cancel := t.s.within(ctx, t.s.c.Silent)
	defer cancel()
	cl, err := t.s.data()
	if err != nil {
		return nil, err
	}
	var requests []valkey.Completed
	for _, key := range keys {
		requests = append(requests, cl.B().Hkeys().Key(t.key(key)).Build())
	}
	for _, reply := range cl.DoMulti(ctx, requests...) {
		names, err := reply.AsStrSlice()
		if err != nil && !isKind(err, "WRONGTYPE") {
			return nil, t.s.failed(err)
		}
		fields = append(fields, names)
	}
	return fields, nil
}
