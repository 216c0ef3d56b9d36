// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/order"
	"lateral/internal/storage/remote"
)

// A writer gives Valkey the keys that have changed after the position. It ends with its term, and passes nothing on:
// its changes only index what every copy holds, and the next writer finds the same keys in its own memory.
type writer struct {
	*link
	tier  *Tier
	term  *order.Term
	began time.Time
	tasks sync.WaitGroup
	ended <-chan struct{}
	// pass is replaced when Valkey may have lost writes. Each database is then scanned and compared again.
	pass         atomic.Pointer[pass]
	lacksPersist atomic.Bool // see keepForever

	// Each of these has room for one.
	rerouteDue, scanDue, compareDue, sweepDue, checkpointDue, checkpointUrgent chan struct{}

	mu       sync.Mutex         // guards what follows, and all changes, rounds and lanes; it is taken under the lock of a shard
	changes  map[string]*change // by the name of the key in Valkey
	parked   []*change          // those that wait for a lane, or for their next attempt
	bytes    int                // of all changes
	flowing  int                // of the changes that have not failed
	backlog  int                // counts the changes of a scan or comparison that have not been tried
	found    int                // the same, with those that have failed
	unlogged int                // bytes that have changed since the last checkpoint
	rounds   []*round           // those that a reply may wait for
	open     *round             // takes the next changes; may be nil
	layout   *masters.Layout
	lanes    map[int]*lane // by the slot of their beacon
	byMaster map[string]*lane
	losses   uint64      // see beacons
	prepared *checkpoint // the next one for the log, or nil
}

// A pass is one round of scans and comparisons.
type pass struct {
	repairs bool // Valkey is new, or has lost keys
}

// A change is a key that Valkey may lack. An element without a key stands for the floors of its database.
type change struct {
	db      *Database
	name    string
	element cache.Element // the latest, which shares its value with memory
	bytes   int
	// first is the oldest write that Valkey lacks. later is the oldest one since the change was sent, if its round is not nil.
	first, later     unwritten
	sent, background bool
	err              error // of the last attempt
	outdated         bool  // Valkey has a later version than the element
	retryAt          time.Time
}

type unwritten struct {
	time  uint64 // of its version
	round *round
}

// A round is the changes of about one millisecond. A reply waits only for the rounds since its request began, so
// the keys of a master that is down do not hold up later requests.
type round struct {
	began time.Time
	last  int64 // Config.Now at its last change
	left  int
	done  chan struct{}
}

// write runs a writer until its term, its setting or ctx ends.
func (t *Tier) write(ctx context.Context, term *order.Term) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &writer{link: t.link.Load(), tier: t, term: term, began: time.Now(), ended: ctx.Done(), changes: map[string]*change{},
		layout: new(masters.Layout), lanes: map[int]*lane{}}
	for _, due := range []*chan struct{}{&w.rerouteDue, &w.scanDue, &w.compareDue, &w.sweepDue, &w.checkpointDue, &w.checkpointUrgent} {
		*due = make(chan struct{}, 1)
	}
	defer context.AfterFunc(term.Context(), cancel)()
	defer context.AfterFunc(w.replaced, cancel)()
	w.pass.Store(&pass{repairs: t.beacons.Load().Owner != w.owner})
	t.writer.Store(w)
	defer t.writer.Store(nil)
	defer w.tasks.Wait()

	w.tasks.Go(func() { w.scan(ctx) })
	for !t.c.MayWrite() && ctx.Err() == nil {
		sleep.For(ctx, poll)
	}
	w.resumeLanes(ctx)
	w.tasks.Go(func() { w.compare(ctx) })
	w.tasks.Go(func() { w.sweep(ctx) })
	w.tasks.Go(func() { w.logCheckpoints(ctx) })
	for ctx.Err() == nil {
		sleep.Until(ctx, w.rerouteDue, w.reroute(ctx))
	}
}

// add is called under the lock of the key. The position does not pass the time before Valkey has the element.
// With background it is no write of a client.
func (w *writer) add(d *Database, e cache.Element, time uint64, background bool) {
	name, bytes := d.nameOf(e.Key), 0
	if !background {
		bytes = len(e.Key) + e.Value.Size() + changeWeight
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.changes[name]
	if c == nil {
		c = &change{db: d, name: name, background: background}
		w.changes[name] = c
		w.routeLocked(c)
	} else {
		w.countLocked(c, -1)
	}
	c.element, c.bytes, c.outdated = e, bytes, false
	w.countLocked(c, 1)
	if c.sent {
		w.joinLocked(&c.later, time)
	} else {
		w.joinLocked(&c.first, time)
	}
	w.unlogged += bytes
	if w.unlogged > checkpointBytes {
		w.hurry()
	}
}

// changeWeight is about what a change takes beside its key and value.
const changeWeight = 256

func (w *writer) countLocked(c *change, sign int) {
	w.bytes += sign * c.bytes
	if c.err == nil {
		w.flowing += sign * c.bytes
	}
	if c.background {
		w.found += sign
	}
	if c.err == nil && c.background {
		w.backlog += sign
	}
}

func (w *writer) joinLocked(u *unwritten, version uint64) {
	now := w.tier.c.Now()
	if u.round != nil {
		u.time, u.round.last = min(u.time, version), now
		return
	}
	if w.open == nil || w.open.last != now {
		w.open = &round{began: time.Now(), last: now, done: make(chan struct{})}
		w.rounds = append(w.rounds, w.open)
	}
	for w.open.began.Sub(w.rounds[0].began) > w.Timeout && len(w.rounds) > 1 {
		w.releaseLocked(w.rounds[0])
	}
	w.open.left++
	*u = unwritten{version, w.open}
}

// releaseLocked ends the waits for a round.
func (w *writer) releaseLocked(r *round) {
	if i := slices.Index(w.rounds, r); i >= 0 {
		w.rounds = slices.Delete(w.rounds, i, i+1)
		close(r.done)
	}
	if w.open == r {
		w.open = nil
	}
}

// finishLocked follows an attempt to write a change.
func (w *writer) finishLocked(c *change, err error) {
	w.countLocked(c, -1)
	c.err, c.sent = err, err != nil && c.later.round != nil
	r := c.first.round
	if err != nil {
		w.countLocked(c, 1)
		c.db.counts.failures.Add(1)
		c.retryAt = time.Now().Add(masters.Pause(r.began))
		w.parkLocked(c)
		if masters.Is(err, "OOM") { // that lasts, and a client that removes keys must not wait for each
			w.releaseLocked(r)
		}
		return
	}
	c.db.counts.noteWritten(&c.element)
	c.db.moved.Store(true)
	r.left--
	if r.left == 0 {
		w.releaseLocked(r)
	}
	if c.later.round == nil {
		delete(w.changes, c.name)
		return
	}
	c.first, c.later, c.background = c.later, unwritten{}, false
	w.countLocked(c, 1)
	w.routeLocked(c)
}

// await returns when Valkey has the changes since a time of Config.Now, or after its time limit.
func (w *writer) await(ctx context.Context, since int64) {
	w.mu.Lock()
	var rounds []*round
	for _, r := range w.rounds {
		if r.last >= since {
			rounds = append(rounds, r)
		}
	}
	w.open = nil // later changes would prolong the wait
	w.mu.Unlock()
	if len(rounds) == 0 {
		return
	}
	limit := time.NewTimer(w.Timeout)
	defer limit.Stop()
	for _, r := range rounds {
		select {
		case <-r.done:
			continue
		case <-limit.C:
		case <-w.ended:
		case <-ctx.Done():
		}
		return
	}
}

// crowded reports whether clients have to wait for each write, so that checkWrite refuses none.
func (w *writer) crowded() bool {
	const part = 16
	w.mu.Lock()
	defer w.mu.Unlock()
	return int64(w.flowing) >= min(w.MaxQueuedBytes, int64(4*changeWeight*w.MaxQueued))/part
}

var errBehind = errors.New("the remote tier lacks too many writes (MaxQueuedBytes, ZombieQueueMaxSize)")

// checkWrite bounds what memory has to hold while Valkey fails. A full Valkey still takes removals. Writes under way
// count by half, so that the largest key refuses no other.
func (w *writer) checkWrite(name string, removes bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	failure, stalled := remote.ErrDown, false
	if l := w.byMaster[w.layout.MasterOf(name)]; l != nil {
		failure, stalled = l.failure.Err, l.stalled
	} else {
		stalled = time.Since(w.began) >= w.Timeout
	}
	switch full := masters.Is(failure, "OOM"); {
	case int64(w.bytes-w.flowing/2) >= w.MaxQueuedBytes, len(w.changes)-w.found >= w.MaxQueued:
		return errBehind
	case full && !removes:
		return fmt.Errorf("%w: the remote tier has no memory left", cache.ErrFull)
	case full, !stalled:
		return nil
	case errors.Is(failure, remote.ErrDown):
		return failure
	}
	return fmt.Errorf("the remote tier refuses writes: %w", failure)
}

// lookUp returns the latest element of a key that Valkey may lack. The writer may be nil.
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

// outdate keeps lookUp from returning a version of which Valkey has a successor.
func (w *writer) outdate(name string, version cache.Stamp) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.changes[name]; c != nil && c.element.Stamp == version {
		c.outdated = true
	}
}

// each visits the changes of a database under the lock. The writer may be nil.
func (w *writer) each(d *Database, visit func(*change)) {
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

// awaitCommit returns nil when no failover can undo what the log has now. Valkey gets nothing before that.
func (w *writer) awaitCommit(ctx context.Context) error {
	o := w.tier.c.Order
	err := o.AwaitRead(ctx, o.Reads.UncommittedAny())
	if err != nil || !o.Reads.Current() || !w.term.Lasts() {
		return errDeposed
	}
	return nil
}
