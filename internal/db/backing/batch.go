// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
)

// A writeBatch is one pipeline of commands for one Valkey master. It ends with a watermark, a
// timestamp that later shows whether the master still has the batch.
type writeBatch struct {
	addr     string
	items    []batchItem
	writes   bool // whether the batch advances the master's watermark, or only reads it
	outdated bool // the value of lane.outdated when the batch was taken
	probes   bool // the pipeline ends with INFO
	// the master is out of memory; copied from the lane, and updated from the reply
	full bool

	sent time.Time
	info masters.Reply
}

// A batchItem is the change of one key in a batch.
type batchItem struct {
	change   *keyChange
	element  cache.Element // the key's element when the batch was built
	field    string        // the hash field that stores this version in Valkey
	replaces bool          // the master is full, so use masters.ReplaceField instead of HSET
	uploaded bool          // the uploader has already sent the value, which is omitted from element
	err      error
}

// maxBatchKeys and maxBatchBytes bound the memory of a batch, whose commands hold an encoded copy
// of each collection.
const maxBatchKeys, maxBatchBytes = 1024, 1 << 20

// takeBatch removes the next batch from a lane's queue. It also returns how often the lane should
// send INFO.
func (w *writer) takeBatch(l *lane) (_ writeBatch, probeInterval time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := writeBatch{addr: l.addr, outdated: l.outdated, full: l.full}
	probeInterval = w.probeIntervalLocked(l)
	maxBytes := maxBatchBytes
	// Send less after a network error, which may mean that the last batch was too large for a slow
	// link.
	if errors.Is(l.failure.Err, masters.ErrDown) {
		maxBytes /= 16
	}
	n, most := 0, min(len(l.queue), maxBatchKeys)
	b.items = make([]batchItem, 0, most)
	for bytes := 0; n < most && bytes < maxBytes; n++ {
		switch c := l.queue[n]; {
		case c.dropped:
		case c.uploaded != nil:
			b.items, c.uploaded = append(b.items, *c.uploaded), nil
		case isLarge(&c.element): // The value has grown while it was queued, so move it to the uploader.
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

// itemLocked marks a change as sent, and returns the batch item for this attempt to store it.
func (l *lane) itemLocked(c *keyChange) batchItem {
	c.sent = true
	return batchItem{change: c, element: c.element, replaces: (l.full || masters.IsFull(c.err)) && !l.lacksEval.Load()}
}

// commandsPerKey is the number of commands that write one key.
const commandsPerKey = 3

// sendBatch writes a batch of keys to a Valkey master. The same pipeline then advances the master's
// watermark (a timestamp that marks the batch as received), and reads it back. sendBatch sets the
// error of each item. A returned error fails all items.
func (w *writer) sendBatch(ctx context.Context, l *lane, b *writeBatch) error {
	// Send the deletions left from the previous batch first. For each key, clear its TTL, store the
	// new version, and list its versions to find the superseded ones.
	commands := slices.Grow(l.garbage, commandsPerKey*len(b.items)+4)
	first := len(commands)
	l.garbage = nil
	for i := range b.items {
		it := &b.items[i]
		store, err := w.storeCommand(ctx, it)
		if err != nil {
			return err
		}
		commands = append(commands, persistCommand(it.change.name), store, masters.Command{"HKEYS", it.change.name})
	}
	// Valkey must not receive a write that a failover of the primary could still undo.
	if len(b.items) > 0 {
		if err := w.awaitCommit(ctx); err != nil {
			return err
		}
	}
	if err := w.checkMaster(b.addr); err != nil {
		return err
	}
	watermarkFrom := len(commands)
	commands, next := w.appendWatermark(commands, l, b)
	watermarkTo := len(commands)
	if b.probes {
		commands = append(commands, masters.Command{"INFO"})
	}

	b.sent = time.Now()
	replies := w.Send(ctx, b.addr, commands...)

	// Record each key's result, and queue the deletion of its superseded versions for the next
	// batch.
	for i := range b.items {
		it, at := &b.items[i], first+commandsPerKey*i
		l.noteScriptResult(commands[at+1], replies[at+1].Err)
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
	return w.checkWatermark(ctx, l, b.addr, next, writeErr, &replies[watermarkTo-1])
}

// storeCommand returns the command that stores an item in Valkey, and sets it.field.
//
// A write is queued for Valkey just before it is appended to the log, and both steps happen under
// one lock. storeCommand briefly takes that lock to wait for the append, so that the caller's
// awaitCommit covers the write.
func (w *writer) storeCommand(ctx context.Context, it *batchItem) (store masters.Command, err error) {
	c, e := it.change, &it.element
	if it.uploaded { // a cheap placeholder, so that all items have the same number of commands
		return masters.Command{"HSTRLEN", c.name, it.field}, nil
	}
	// An element without a key represents the database's range tombstones.
	if e.Key == "" {
		store = masters.Command{"HSET", c.name}
		for _, field := range c.db.floors.fields() {
			store = append(store, field, "")
		}
		if len(store) == 2 { // No range tombstones are left, because the tier has been replaced.
			return nil, errDeposed
		}
		return store, w.tier.runExclusive(w.term, func() error { return nil })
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

// noteScriptResult stops the lane from using EVAL if the server has refused that command. It takes
// a command that was sent, and the error of its reply.
func (l *lane) noteScriptResult(sent masters.Command, err error) {
	if sent[0] == "EVAL" && masters.IsDenied(err) {
		l.lacksEval.Store(true)
	}
}

// replacedBy returns the fields of a key's hash that hold outdated versions after a write, and can
// be deleted. err is the result of the write.
//
// A full Valkey refuses to store a tombstone unless Lua scripts are allowed. The versions older
// than the refused tombstone are still returned, because deleting them frees memory.
func (w *writer) replacedBy(it *batchItem, err error, fields []string) (useless []string) {
	e, own := &it.element, it.field
	// Put the field just written last, as the fast path below expects. Valkey does not keep the
	// insertion order of a hash with long values.
	if len(fields) == 2 && fields[0] == own {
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

// finishBatch records the outcome of a batch; err is the result of sendBatch. Failed writes are
// scheduled for a retry. Successful writes are listed in a receipt, which keeps them until Valkey's
// replicas have them too.
func (w *writer) finishBatch(l *lane, b *writeBatch, began time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := receipt{watermark: l.confirmed.Time, stored: time.Now(), writes: make([]storedWrite, 0, len(b.items))}
	for i := range b.items {
		it := &b.items[i]
		switch failure := cmp.Or(err, it.err); {
		case it.change.dropped:
		case failure != nil:
			w.failLocked(it.change, b.sent, failure)
		default:
			r.writes = append(r.writes, w.succeedLocked(it.change))
		}
	}
	if len(r.writes) > 0 {
		l.receipts = append(l.receipts, r)
	}
	// After an error the master may have been replaced, so resend the writes that its replicas have
	// not acknowledged.
	if err != nil && !masters.IsFull(err) {
		w.resendLocked(l)
	}
	l.outdated = l.outdated || err != nil
	// The outcome says nothing about a master that has taken over meanwhile.
	if !b.sent.IsZero() && l.addr == b.addr {
		l.full = b.full
		if l.full && (err == nil || masters.IsFull(err)) {
			l.fullAt = b.sent
		}
		l.noteAttempt(b.sent, b.sent.Sub(began), err, w.Timeout)
	}
	if len(b.items) > 0 {
		sleep.Wake(w.checkpointDue)
	}
}

// persistCommand returns a command that removes the TTL of a hash in Valkey. The hashes that releases
// up to 173fc03f have stored have a TTL, and would take the new version with them when they expire.
func persistCommand(name string) masters.Command { return masters.Command{"PERSIST", name} }
