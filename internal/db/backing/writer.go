// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/replication"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
)

// A writer runs on the primary for one term, and sends Valkey the changes that it does not have
// yet. A failover needs no handover of the writer's queues. Every replica keeps the changed keys in
// memory until Valkey has them, so the next primary finds them by scanning its own memory.
type writer struct {
	*link
	tier  *Tier
	term  *replication.Term
	began time.Time
	tasks sync.WaitGroup
	ended <-chan struct{}
	// pass identifies the current scan of memory and comparison with Valkey. It is replaced when
	// Valkey may have lost writes, which makes both run again for each database.
	pass atomic.Pointer[scanPass]

	// These channels wake the writer's goroutines. Each has capacity 1.
	rerouteDue, scanDue, compareDue, sweepDue, checkpointDue, checkpointUrgent chan struct{}

	// mu guards the fields below, and every keyChange, changeRound and lane. It is acquired while a
	// shard of the table is locked.
	mu            sync.Mutex
	changes       map[string]*keyChange // by the name of the key in Valkey
	parked        []*keyChange          // changes that wait for their slot to have a master, or for a retry
	large         map[*keyChange]bool   // the pending changes of more than masters.LargeBytes
	bytes         int                   // size of all pending changes
	unfailedBytes int                   // size of the pending changes that have not failed
	// backlog counts the pending changes that were queued by a scan or comparison of memory, and
	// that have not failed.
	backlog int
	// number of pending changes queued by a scan or comparison of memory, failed or not
	backgroundChanges int
	unlogged          int            // bytes that have changed since the last checkpoint
	rounds            []*changeRound // changes grouped by millisecond, for replies to wait on; oldest first
	open              *changeRound   // the group in rounds that new changes join; may be nil
	layout            *masters.Layout
	lanes             map[int]*lane // the send queue of each master, by the hash slot of its watermark key
	byMaster          map[string]*lane
	losses            uint64      // how often Valkey has lost keys; see watermarks.Losses
	prepared          *checkpoint // the next checkpoint to log, or nil

	stored       int // number of changes that wait only for Valkey's replicas
	unreplicated int // size of the changes that wait only for Valkey's replicas
	// the limit on w.unreplicated, above which clients wait for Valkey's replicas
	maxUnreplicated  int64
	replicasCaughtUp chan struct{} // closed when clients may continue; nil unless a client waits
}

// A scanPass identifies one run over the memory of all databases, which finds the keys that must be
// sent to Valkey.
type scanPass struct {
	// Valkey is new or has lost keys, so any key in memory may be missing there
	repairs bool
}

// A keyChange tracks a key whose latest version Valkey may not have. It is "pending" until the
// master has the latest element, and then "stored" until the master's replicas have it too. An
// element without a key represents the range tombstones of its database.
type keyChange struct {
	db      *Database
	name    string
	element cache.Element // the latest version, which shares its value with the table
	bytes   int
	// The field "first" is the key's oldest write that the master does not have. The field "later"
	// is the oldest write made since the change was sent. Each has a nil round if there is no such
	// write.
	first, later     unwritten
	sent, background bool
	err              error // the error of the last attempt, or nil
	outdated         bool  // Valkey has a later version than the element
	retryAt          time.Time
	refusedBy        string    // the address of the key's master when err was set
	failingSince     time.Time // when the first of the failed attempts was sent; valid if err is not nil
	// number of batches with this change that Valkey's replicas have not acknowledged
	receipts int
	// a later write has made the change obsolete, so queues and batches skip it
	dropped bool

	abortUpload func() // cancels the upload of a large value; nil unless one is running
	// a finished upload of a large value, until a batch takes it to verify it
	uploaded *batchItem
}

func (c *keyChange) isStored() bool { return c.first.round == nil }

// oldest returns the version time of the oldest write of a pending change.
func (c *keyChange) oldest() uint64 {
	if c.later.round == nil {
		return c.first.time
	}
	return min(c.first.time, c.later.time)
}

type unwritten struct {
	time  uint64 // the version time of the write
	round *changeRound
}

// A changeRound groups the changes of about one millisecond, so that replies can wait for them
// together. A reply waits only for the rounds since its request began. Older changes that are stuck
// on a failed master therefore do not delay it.
type changeRound struct {
	began time.Time
	last  int64 // Config.Now at its last change
	// left counts the writes of the round that no master has stored yet.
	left int
	done chan struct{}
}

// runWriter runs a writer until the term ends, the setting is replaced, or ctx ends.
func (t *Tier) runWriter(ctx context.Context, term *replication.Term) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &writer{link: t.link.Load(), tier: t, term: term, began: time.Now(), ended: ctx.Done(), changes: map[string]*keyChange{},
		large: map[*keyChange]bool{}, layout: new(masters.Layout), lanes: map[int]*lane{}}
	for _, due := range []*chan struct{}{&w.rerouteDue, &w.scanDue, &w.compareDue, &w.sweepDue, &w.checkpointDue, &w.checkpointUrgent} {
		*due = make(chan struct{}, 1)
	}
	defer context.AfterFunc(term.Context(), cancel)()
	defer context.AfterFunc(w.replaced, cancel)()
	w.pass.Store(&scanPass{repairs: t.watermarks.Load().Owner != w.owner})
	t.writer.Store(w)
	defer t.writer.Store(nil)
	defer w.tasks.Wait()

	// The scan only reads memory, so it can start at once. Writing to Valkey must wait until all
	// hosts have applied the setting.
	w.tasks.Go(func() { w.scan(ctx) })
	for !t.c.MayWrite() && ctx.Err() == nil {
		sleep.For(ctx, poll)
	}
	w.AwaitLayout(ctx)
	w.resumeLanes(ctx)
	w.tasks.Go(func() { w.compare(ctx) })
	w.tasks.Go(func() { w.sweep(ctx) })
	w.tasks.Go(func() { w.logCheckpoints(ctx) })
	for ctx.Err() == nil {
		sleep.Until(ctx, w.rerouteDue, w.reroute(ctx))
	}
}

// add queues an element for Valkey. The argument "time" is the version time of the change, which no
// checkpoint covers until Valkey has the element. background is true for a key found by a scan or
// comparison of memory. The caller holds the lock of the key.
func (w *writer) add(d *Database, e cache.Element, time uint64, background bool) {
	name, bytes := d.nameOf(e.Key), 0
	if !background {
		bytes = weightOf(&e)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.changes[name]

	// A small value or a removal must not wait for the large value that it replaces, which Valkey may never accept.
	if c != nil && !c.isStored() && isLarge(&c.element) && !isLarge(&e) {
		time = min(time, c.oldest())
		w.dropLocked(c)
		c = nil
	}

	if c == nil {
		c = &keyChange{db: d, name: name}
		w.changes[name] = c
	} else {
		w.countLocked(c, -1)
	}
	// A change that is already queued or in flight only gets the new element. If it is in flight,
	// succeedLocked queues it again.
	queued := !c.isStored()
	c.element, c.bytes, c.outdated = e, bytes, false
	if c.sent {
		w.joinRoundLocked(&c.later, time)
	} else {
		w.joinRoundLocked(&c.first, time)
	}
	if !queued {
		c.background = background
		w.routeLocked(c)
	}
	w.countLocked(c, 1)
	w.unlogged += bytes
	if w.unlogged > checkpointBytes {
		w.hurryCheckpoint()
	}
}

// changeWeight is the approximate memory overhead of a change in bytes, excluding its key and
// value.
const changeWeight = 256

func weightOf(e *cache.Element) int { return len(e.Key) + e.Value.Size() + changeWeight }

// countLocked adds a change to the writer's totals (sign 1) or subtracts it (sign -1). Callers
// subtract a change before modifying it, and add it again afterwards.
func (w *writer) countLocked(c *keyChange, sign int) {
	if c.isStored() {
		w.stored += sign
		w.unreplicated += sign * c.bytes
		return
	}
	w.bytes += sign * c.bytes
	if c.err == nil {
		w.unfailedBytes += sign * c.bytes
	}
	if c.background {
		w.backgroundChanges += sign
	}
	if c.err == nil && c.background {
		w.backlog += sign
	}
	if c.bytes > masters.LargeBytes && sign > 0 {
		w.large[c] = true
	} else if c.bytes > masters.LargeBytes {
		delete(w.large, c)
	}
}

// dropLocked discards a change that a later write has made pointless. Queues and batches skip it from now on.
func (w *writer) dropLocked(c *keyChange) {
	w.countLocked(c, -1)
	delete(w.changes, c.name)
	for _, r := range []*changeRound{c.first.round, c.later.round} {
		if r != nil {
			w.leaveRoundLocked(r)
		}
	}
	// Delay the abort, since finishing a nearly complete upload costs less than a new connection.
	if c.abortUpload != nil {
		time.AfterFunc(checkpointEvery, c.abortUpload)
	}
	c.dropped, c.element.Value = true, cache.Value{}
	c.db.moved.Store(true)
}

// dropFlushed discards the queued changes of keys that a flush of their database has removed. They
// need not be sent, because the flush's range tombstone hides whatever Valkey has of those keys.
// Every host has that tombstone, since the flush is logged before any later checkpoint.
func (w *writer) dropFlushed(d *Database) {
	flushed := d.floors.get()[format.Floor{Op: cache.RemoveAll}]
	w.each(d, func(c *keyChange) {
		if e := &c.element; e.Key != "" && e.State != cache.Forgotten && e.Stamp.Before(flushed) {
			w.dropLocked(c)
		}
	})
}

// joinRoundLocked records a write with the given version time in u. If u is still empty, it joins
// the current round (the group of changes of this millisecond), which replies can wait for.
func (w *writer) joinRoundLocked(u *unwritten, version uint64) {
	now := w.tier.c.Now()
	if u.round != nil {
		u.time, u.round.last = min(u.time, version), now
		return
	}
	if w.open == nil || w.open.last != now {
		w.open = &changeRound{began: time.Now(), last: now, done: make(chan struct{})}
		w.rounds = append(w.rounds, w.open)
	}
	for w.open.began.Sub(w.rounds[0].began) > w.Timeout && len(w.rounds) > 1 {
		w.releaseRoundLocked(w.rounds[0])
	}
	w.open.left++
	*u = unwritten{version, w.open}
}

// releaseRoundLocked wakes the replies that wait for a group of changes to reach Valkey.
func (w *writer) releaseRoundLocked(r *changeRound) {
	if i := slices.Index(w.rounds, r); i >= 0 {
		w.rounds = slices.Delete(w.rounds, i, i+1)
		close(r.done)
	}
	if w.open == r {
		w.open = nil
	}
}

// leaveRoundLocked records that one write of a group no longer waits for Valkey. After the group's
// last write, it wakes the replies that wait for the group.
func (w *writer) leaveRoundLocked(r *changeRound) {
	r.left--
	if r.left == 0 {
		w.releaseRoundLocked(r)
	}
}

// failLocked records a failed attempt to write a change, and schedules a retry. The argument "sent"
// is when the attempt was sent to Valkey, or zero if it failed before that.
func (w *writer) failLocked(c *keyChange, sent time.Time, err error) {
	// The pause grows with the duration of the failure. That excludes an earlier wait for the log to
	// commit, which says nothing about the master.
	r := c.first.round
	if c.err == nil {
		c.failingSince = cmp.Or(sent, r.began)
	}
	w.countLocked(c, -1)
	c.err, c.sent = err, c.later.round != nil
	w.countLocked(c, 1)
	c.db.counts.failures.Add(1)
	// Retry large values less often, since each attempt sends the whole value.
	pause := masters.RetryDelay(c.failingSince) * time.Duration(1+c.element.Value.Size()/maxBatchBytes)
	c.retryAt, c.refusedBy = time.Now().Add(pause), w.layout.MasterOf(c.name)
	w.parkLocked(c)
	// A full master tends to stay full, so stop delaying the replies to these writes. Otherwise a
	// client that deletes keys to free memory would wait for a timeout on each key.
	if masters.IsFull(err) {
		w.releaseRoundLocked(r)
		if c.later.round != nil {
			w.releaseRoundLocked(c.later.round)
		}
	}
}

// succeedLocked records that the master has stored a change, and queues the change again if its key
// was written meanwhile. It returns the stored write, which the caller tracks until Valkey's
// replicas have it too.
func (w *writer) succeedLocked(c *keyChange) storedWrite {
	write := storedWrite{c, c.first}
	c.db.counts.noteWritten(&c.element)
	w.leaveRoundLocked(c.first.round)
	w.countLocked(c, -1)
	c.first, c.later = c.later, unwritten{}
	c.err, c.sent, c.background, c.bytes = nil, false, false, weightOf(&c.element)
	c.receipts++
	w.countLocked(c, 1)
	if !c.isStored() {
		w.routeLocked(c)
	}
	return write
}

// await waits until the masters have the changes made since the given Config.Now time, or until the
// timeout. If Valkey's replicas are far behind, it also waits for them.
func (w *writer) await(ctx context.Context, since int64) {
	w.mu.Lock()
	var waits []<-chan struct{}
	for _, r := range w.rounds {
		if r.last >= since {
			waits = append(waits, r.done)
		}
	}
	// Put later changes into a new group, so that they do not prolong this wait.
	w.open = nil
	if w.awaitsReplicasLocked() {
		if w.replicasCaughtUp == nil {
			w.replicasCaughtUp = make(chan struct{})
		}
		waits = append(waits, w.replicasCaughtUp)
	}
	w.mu.Unlock()
	if len(waits) == 0 {
		return
	}
	// The changes are sent only after their commit. If a sync began between two of the caller's writes,
	// the disk waits for the log position that the next flush records.
	w.tier.c.Replicator.Calls.Flush()
	limit := time.NewTimer(w.Timeout)
	defer limit.Stop()
	for _, done := range waits {
		select {
		case <-done:
			continue
		case <-limit.C:
		case <-w.ended:
		case <-ctx.Done():
		}
		return
	}
}

// lookUp returns a key's latest element if the writer still tracks it, in which case Valkey may not
// have it yet. The writer may be nil.
func (w *writer) lookUp(name string) (e cache.Element, found bool) {
	if w == nil {
		return e, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.changes[name]; c != nil && c.element.State != cache.Forgotten && !c.outdated {
		return asStored(c.element), true
	}
	return e, false
}

// outdate keeps lookUp from returning the given version, because Valkey has a newer one.
func (w *writer) outdate(name string, version cache.Stamp) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.changes[name]; c != nil && c.element.Stamp == version {
		c.outdated = true
	}
}

// each visits the changes of a database under the lock. The writer may be nil.
func (w *writer) each(d *Database, visit func(*keyChange)) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.changes {
		if c.db == d {
			visit(c)
		}
	}
}

// awaitCommit waits until no failover can undo what the log currently holds. The writer calls it
// before sending changes to Valkey.
func (w *writer) awaitCommit(ctx context.Context) error {
	o := w.tier.c.Replicator
	err := o.AwaitRead(ctx, o.Reads.UncommittedAny())
	if err != nil || !o.Reads.HasLease() || !w.term.IsActive() {
		return errDeposed
	}
	return nil
}
