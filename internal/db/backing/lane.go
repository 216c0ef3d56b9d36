// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/format"
)

// A lane writes to the master that has one slot, in which it keeps its beacon. Each lane has a goroutine, so a master
// that is down holds up only its own keys.
type lane struct {
	wake      chan struct{}
	addr      string // "" while the slot has no master
	queue     []*change
	confirmed beacon    // Valkey has had it after the last batch
	logged    uint64    // the time of the beacon in the log; memory still has what was written after that
	outdated  bool      // the beacon is to be written although no key has changed
	checked   time.Time // when the last test of the beacon began
	failure   masters.Failure
	stalled   bool     // its attempts have failed for the time limit
	denied    []string // see masters.Client.Denied
	evicts    error    // see masters.Info.CheckPolicy

	// Only the goroutine uses these.
	garbage    []masters.Command // deletions of replaced fields, for the next request
	hasEvicted bool              // the master has lost keys, and has not been given them again
}

// resumeLanes has the beacons of the log tested, wherever their slots are now.
func (w *writer) resumeLanes(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	logged := w.tier.beacons.Load()
	w.losses = logged.Losses
	for _, b := range logged.All {
		if logged.Owner == w.owner {
			w.startLaneLocked(ctx, b)
		}
	}
}

func (w *writer) startLaneLocked(ctx context.Context, b beacon) {
	l := &lane{wake: make(chan struct{}, 1), confirmed: b, logged: b.Time}
	w.lanes[b.Slot] = l
	w.tasks.Go(func() { w.serve(ctx, l) })
}

func (w *writer) routeLocked(c *change) {
	l := w.byMaster[w.layout.MasterOf(c.name)]
	if l == nil {
		w.parkLocked(c)
		return
	}
	l.queue = append(l.queue, c)
	sleep.Wake(l.wake)
}

func (w *writer) parkLocked(c *change) {
	w.parked = append(w.parked, c)
	if len(w.parked) == 1 {
		sleep.Wake(w.rerouteDue)
	}
}

// reroute follows the layout, and gives the lanes the parked changes that are due. It returns the time until its next call.
func (w *writer) reroute(ctx context.Context) (pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if layout := w.Layout(); layout != w.layout {
		w.assignLocked(ctx, layout)
	}
	now := time.Now()
	w.parked = slices.DeleteFunc(w.parked, func(c *change) bool {
		due := !c.retryAt.After(now) && w.layout.MasterOf(c.name) != ""
		if due {
			w.routeLocked(c)
		}
		return due
	})
	if len(w.parked) > 0 || w.layout.Mode == "" {
		return 5 * poll
	}
	return w.Heartbeat / 4
}

// assignLocked gives each master one lane. Keys may have moved, so all beacons are written again to cover them.
func (w *writer) assignLocked(ctx context.Context, layout *masters.Layout) {
	w.layout, w.byMaster = layout, map[string]*lane{}
	for _, addr := range layout.Masters {
		served := slices.ContainsFunc(slices.Collect(maps.Keys(w.lanes)), func(slot int) bool { return layout.Master(slot) == addr })
		if !served {
			w.startLaneLocked(ctx, w.firstBeaconLocked(addr))
		}
	}
	for _, slot := range slices.Sorted(maps.Keys(w.lanes)) {
		l := w.lanes[slot]
		w.parked = append(w.parked, l.queue...)
		if l.addr != layout.Master(slot) {
			l.failure, l.stalled = masters.Failure{}, false
		}
		l.addr, l.queue, l.outdated = layout.Master(slot), nil, true
		w.byMaster[l.addr] = l
		sleep.Wake(l.wake)
	}
	delete(w.byMaster, "")
}

// firstBeaconLocked returns the beacon of a master that has none. Its last one may have moved away with a slot. What was
// known of its process then goes to the new one, so that a failure in between is reported.
func (w *writer) firstBeaconLocked(addr string) (first beacon) {
	for slot, l := range w.lanes {
		if b := l.confirmed; b.Addr != w.layout.Master(slot) && first.Addr != addr {
			first = b // with another address, it may be from before a failover
		}
	}
	first.Slot, first.Time = w.layout.LastSlot(addr), 0
	return first
}

// A batch is one request of a lane.
type batch struct {
	addr     string
	changes  []*change
	elements []cache.Element // as they were when the batch was taken
	writes   bool            // else it only reads the beacon
	sent     time.Time
}

func (w *writer) take(l *lane) batch {
	const mostKeys, mostBytes = 1024, 1 << 20 // a request holds a copy of each collection
	w.mu.Lock()
	defer w.mu.Unlock()
	b := batch{addr: l.addr, writes: l.outdated || len(l.queue) > 0 || l.failure.Err != nil}
	n := 0
	for bytes := 0; n < min(len(l.queue), mostKeys) && bytes < mostBytes; n++ {
		bytes += l.queue[n].element.Value.Size()
	}
	b.changes, b.elements = slices.Clone(l.queue[:n]), make([]cache.Element, n)
	for i, c := range b.changes {
		c.sent, b.elements[i] = true, c.element
	}
	l.queue, l.outdated = slices.Delete(l.queue, 0, n), false
	return b
}

// serve runs until ctx ends, or until another lane has the same master and the beacon of this one is tested.
func (w *writer) serve(ctx context.Context, l *lane) {
	const trialEvery = 10 // heartbeats
	var examined time.Time
	var addr string
	var failure masters.Failure
	for beats, retired := 0, false; ctx.Err() == nil && !retired; {
		b, due := w.take(l), time.Since(examined) >= w.Heartbeat
		if b.addr != addr { // the new master may lack the fields that replace these
			addr, l.garbage = b.addr, nil
		}
		if b.addr == "" || (!b.writes && !due) {
			w.rest(ctx, l, b.addr)
			continue
		}
		began := time.Now()
		errs, err := w.send(ctx, l, &b)
		w.finish(l, &b, began, errs, err)
		failure = failure.After(began, err)
		if err != nil {
			sleep.For(ctx, masters.Pause(failure.Since))
			continue
		}
		if due || len(b.changes) == 0 {
			retired = w.examine(ctx, l, b.addr, began, beats%trialEvery == 0)
			examined, beats = began, beats+1
		}
	}
}

// rest waits for work. The deletions of the last batch go with the next one, unless none follows soon.
func (w *writer) rest(ctx context.Context, l *lane, addr string) {
	if len(l.garbage) == 0 || addr == "" {
		sleep.Until(ctx, l.wake, w.Heartbeat/4)
		return
	}
	select {
	case <-l.wake:
	case <-time.After(5 * poll):
		w.Send(ctx, addr, l.garbage...) // what this fails to delete, the next write or sweep does
		l.garbage = nil
	}
}

// commandsPerKey is the number of commands that write one key.
const commandsPerKey = 3

// send writes a batch, and then the beacon on the same connection. It returns the error of each key, and one that fails them all.
func (w *writer) send(ctx context.Context, l *lane, b *batch) (errs []error, _ error) {
	commands := slices.Grow(l.garbage, commandsPerKey*len(b.changes)+2)
	first := len(commands)
	l.garbage = nil
	for i, c := range b.changes {
		set, err := w.setOf(ctx, c, &b.elements[i])
		if err != nil {
			return nil, err
		}
		commands = append(commands, w.keepForever(c.name), set, masters.Command{"HKEYS", c.name})
	}
	if len(b.changes) > 0 {
		if err := w.awaitCommit(ctx); err != nil {
			return nil, err
		}
	}
	end := len(commands)
	commands, next := w.appendBeacon(commands, l, b.writes)
	b.sent = time.Now()
	replies := w.Send(ctx, b.addr, commands...)
	for i, c := range b.changes {
		at := first + commandsPerKey*i
		w.noteKept(commands[at], replies[at].Err)
		errs = append(errs, masters.FirstError(replies[at:at+commandsPerKey]))
		l.garbage = appendDeletion(l.garbage, c.name, w.replacedBy(&b.elements[i], commands[at+1], replies[at+1].Err, replies[at+2].Strings()))
	}
	return errs, w.testBeacon(ctx, l, b.addr, next, replies[end:])
}

// setOf returns the command that stores a change. A write is observed before the log has it, so this also waits for the
// lock under which both happen.
func (w *writer) setOf(ctx context.Context, c *change, e *cache.Element) (set masters.Command, err error) {
	if e.Key == "" {
		set = masters.Command{"HSET", c.name}
		for _, field := range c.db.floors.fields() {
			set = append(set, field, "")
		}
		if len(set) == 2 { // another tier has taken the place of this one
			return nil, errDeposed
		}
		return set, w.tier.inGroup(w.term, func() error { return nil })
	}
	hash := c.db.table.Hash(e.Key)
	c.db.table.Lock(hash)
	c.db.table.Unlock(hash)
	if e.State == cache.Forgotten {
		*e, err = c.db.resolveOrphans(ctx, *e)
	}
	return masters.Command{"HSET", c.name, w.fieldOf(e), format.Value(e)}, err
}

// replacedBy returns the fields of a hash that a write has made useless. A full Valkey refuses a tombstone, but
// deletes what that would replace, and so gets room.
func (w *writer) replacedBy(e *cache.Element, set masters.Command, err error, fields []string) (useless []string) {
	own := set[2]
	if len(fields) == 2 && fields[0] == own { // a hash with long values has no order
		slices.Reverse(fields)
	}
	switch {
	case e.Key == "":
		sleep.Wake(w.sweepDue)
		_, useless = format.ParseFloors(fields)
	case e.State == cache.Tombstone && masters.Is(err, "OOM") && !slices.Contains(fields, own):
		_, useless = w.newest(append(fields, own))
	case e.State == cache.Live && len(fields) == 2 && fields[1] == own && format.IsEarlier(fields[0], own): // the usual case needs no decoding
		useless = fields[:1]
	case len(fields) > 1:
		_, useless = w.newest(fields)
	}
	return useless
}

func (w *writer) finish(l *lane, b *batch, began time.Time, errs []error, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, c := range b.changes {
		if err == nil {
			w.finishLocked(c, errs[i])
		} else {
			w.finishLocked(c, err)
		}
	}
	l.outdated = l.outdated || err != nil
	if !b.sent.IsZero() {
		l.noteAttempt(b.sent, b.sent.Sub(began), err, w.Timeout)
	}
	if len(b.changes) > 0 {
		sleep.Wake(w.checkpointDue)
	}
}

// noteAttempt counts only the time in which the master has failed. The wait for the commit is a follower's fault, and a
// master that shows another beacon works.
func (l *lane) noteAttempt(sent time.Time, waited time.Duration, err error, limit time.Duration) {
	if err == errOtherBeacon {
		err = nil
	}
	if l.failure.Err != nil {
		l.failure.Since = l.failure.Since.Add(waited)
	}
	answered := func(err error) bool { return err != nil && !errors.Is(err, remote.ErrDown) }
	if answered(err) && !answered(l.failure.Err) { // a first refusal has not lasted, however late this process reads it
		l.failure, sent = masters.Failure{}, time.Now()
	}
	l.failure = l.failure.After(sent, err)
	l.stalled = l.failure.Exceeds(limit)
}
