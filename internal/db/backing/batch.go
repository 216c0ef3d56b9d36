// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/format"
)

// A batch is one request of a lane.
type batch struct {
	addr     string
	items    []item
	writes   bool // else it only reads the beacon
	outdated bool // see lane.outdated
	probes   bool // it ends with INFO
	full     bool // see lane.full; the reply updates it

	sent time.Time
	info masters.Reply
}

// An item is one change in a batch.
type item struct {
	change   *change
	element  cache.Element // as it was when the batch was taken
	field    string        // the name of its version in Valkey
	replaces bool          // the master is full, so it is stored by masters.ReplaceField
	uploaded bool          // the uploader has sent it, and the element has no value
	err      error
}

// A request holds a copy of each collection, so these limit its size.
const maxBatchKeys, maxBatchBytes = 1024, 1 << 20

// take returns the next batch of a lane, and how often the lane should send INFO.
func (w *writer) take(l *lane) (_ batch, probeInterval time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := batch{addr: l.addr, outdated: l.outdated, full: l.full}
	probeInterval = w.probeIntervalLocked(l)
	maxBytes := maxBatchBytes
	if errors.Is(l.failure.Err, remote.ErrDown) { // the last batch may have been too much for a slow link
		maxBytes /= 16
	}
	n, most := 0, min(len(l.queue), maxBatchKeys)
	b.items = make([]item, 0, most)
	for bytes := 0; n < most && bytes < maxBytes; n++ {
		switch c := l.queue[n]; {
		case c.dropped:
		case c.uploaded != nil:
			b.items, c.uploaded = append(b.items, *c.uploaded), nil
		case isLarge(&c.element): // it has grown in the queue
			w.routeLocked(c)
		default:
			bytes += c.element.Value.Size()
			b.items = append(b.items, l.itemLocked(c))
		}
	}
	b.writes = l.outdated || len(b.items) > 0 || l.failure.Err != nil
	l.queue, l.outdated = slices.Delete(l.queue, 0, n), false
	if len(l.queue) > 0 {
		sleep.Wake(l.wake)
	}
	return b, probeInterval
}

// itemLocked begins an attempt to store a change.
func (l *lane) itemLocked(c *change) item {
	c.sent = true
	return item{change: c, element: c.element, replaces: (l.full || masters.IsFull(c.err)) && !l.lacksEval.Load()}
}

// commandsPerKey is the number of commands that write one key.
const commandsPerKey = 3

// send writes a batch, and then the beacon on the same connection. It sets the error of each item, and returns one that
// fails them all.
func (w *writer) send(ctx context.Context, l *lane, b *batch) error {
	commands := slices.Grow(l.garbage, commandsPerKey*len(b.items)+4)
	first := len(commands)
	l.garbage = nil
	for i := range b.items {
		it := &b.items[i]
		store, err := w.storeCommand(ctx, it)
		if err != nil {
			return err
		}
		commands = append(commands, w.keepForever(it.change.name), store, masters.Command{"HKEYS", it.change.name})
	}
	if len(b.items) > 0 {
		if err := w.awaitCommit(ctx); err != nil {
			return err
		}
	}
	watermarkFrom := len(commands)
	commands, next := w.appendWatermark(commands, l, b)
	watermarkTo := len(commands)
	if b.probes {
		commands = append(commands, masters.Command{"INFO"})
	}

	b.sent = time.Now()
	replies := w.Send(ctx, b.addr, commands...)

	for i := range b.items {
		it, at := &b.items[i], first+commandsPerKey*i
		w.noteKept(commands[at], replies[at].Err)
		l.noteReplaced(commands[at+1], replies[at+1].Err)
		fields := replies[at+2].Strings()
		it.err = masters.FirstError(replies[at : at+commandsPerKey])
		if it.uploaded && it.err == nil {
			it.err = w.checkUploaded(it, fields)
		}
		l.garbage = appendDeletion(l.garbage, it.change.name, w.replacedBy(it, replies[at+1].Err, fields))
	}
	if b.probes {
		b.info = replies[watermarkTo]
	}
	writeErr := l.watermarkWriteError(b, commands[watermarkFrom:watermarkTo-1], replies[watermarkFrom:watermarkTo-1])
	return w.testWatermark(ctx, l, b.addr, next, writeErr, &replies[watermarkTo-1])
}

// storeCommand returns the command that stores an item, and sets its field. A write is observed before the log has it, so
// this also waits for the lock under which both happen.
func (w *writer) storeCommand(ctx context.Context, it *item) (store masters.Command, err error) {
	c, e := it.change, &it.element
	if it.uploaded { // a cheap placeholder, so that all items have the same number of commands
		return masters.Command{"HSTRLEN", c.name, it.field}, nil
	}
	if e.Key == "" {
		store = masters.Command{"HSET", c.name}
		for _, field := range c.db.floors.fields() {
			store = append(store, field, "")
		}
		if len(store) == 2 { // another tier has taken the place of this one
			return nil, errDeposed
		}
		return store, w.tier.inGroup(w.term, func() error { return nil })
	}
	hash := c.db.table.Hash(e.Key)
	c.db.table.Lock(hash)
	c.db.table.Unlock(hash)
	if e.State == cache.Forgotten {
		*e, err = c.db.resolveOrphans(ctx, *e)
	}
	it.field = w.fieldOf(e)
	if it.replaces {
		return masters.ReplaceField(c.name, it.field, format.Value(e)), err
	}
	return masters.Command{"HSET", c.name, it.field, format.Value(e)}, err
}

// noteReplaced is given the error of a command that stores a field, and stops using scripts if the ACL refuses them.
func (l *lane) noteReplaced(sent masters.Command, err error) {
	if sent[0] == "EVAL" && masters.IsDenied(err) {
		l.lacksEval.Store(true)
	}
}

// replacedBy returns the fields of a hash that a write has made useless. Without scripts a full Valkey refuses a
// tombstone, but deletes what that would replace, and so frees memory.
func (w *writer) replacedBy(it *item, err error, fields []string) (useless []string) {
	e, own := &it.element, it.field
	if len(fields) == 2 && fields[0] == own { // a hash with long values has no order
		slices.Reverse(fields)
	}
	switch {
	case e.Key == "":
		sleep.Wake(w.sweepDue)
		_, useless = format.ParseFloors(fields)
	case e.State == cache.Tombstone && masters.IsFull(err) && !slices.Contains(fields, own):
		_, useless = w.newest(append(fields, own))
	case e.State == cache.Live && len(fields) == 2 && fields[1] == own && format.IsEarlier(fields[0], own): // the usual case needs no decoding
		useless = fields[:1]
	case len(fields) > 1:
		_, useless = w.newest(fields)
	}
	return useless
}

// finish follows send, and is given its error.
func (w *writer) finish(l *lane, b *batch, began time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := receipt{watermark: l.confirmed.Time, stored: time.Now(), writes: make([]storedWrite, 0, len(b.items))}
	for i := range b.items {
		it := &b.items[i]
		switch failure := cmp.Or(err, it.err); {
		case it.change.dropped:
		case failure != nil:
			w.failLocked(it.change, failure)
		default:
			r.writes = append(r.writes, w.succeedLocked(it.change))
		}
	}
	if len(r.writes) > 0 {
		l.receipts = append(l.receipts, r)
	}
	if err != nil && !masters.IsFull(err) {
		w.resendLocked(l)
	}
	l.outdated = l.outdated || err != nil
	if !b.sent.IsZero() {
		l.full = b.full && l.addr == b.addr
		l.noteAttempt(b.sent, b.sent.Sub(began), err, w.Timeout)
	}
	if len(b.items) > 0 {
		sleep.Wake(w.checkpointDue)
	}
}
