// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/shadow"
	"lateral/internal/storage/journal"
)

// A follower has the changes that it keeps confirmed, and writes them to the tier if it becomes the primary before that.

// confirmEvery is the pause between two requests for a confirmation, while changes arrive.
const confirmEvery = 20 * time.Millisecond

// noteUnconfirmed is a part of Observe.
func (d *Database) noteUnconfirmed(op cache.Op, e cache.Element) {
	if e.State == cache.Forgotten {
		return
	}
	// The queue gets a change before the log. Without the mark of its group the log would look committed, and the tier
	// could be given the first key of a write that no file has.
	d.c.Order.Changing()
	switch acts, many := d.c.Order.Acts(), shadow.RemovesMany(op, e.Key); {
	case acts && many:
	case acts: // the queue gets a later version
		d.unconfirmed.End(e.Key, func() {})
	case many:
		d.unconfirmed.KeepRange(op, e.Key, e.Stamp)
	default:
		d.unconfirmed.KeepResult(e)
	}
	d.wantConfirmation()
}

// keepLostEffect is given an effect of the log whose key memory lacks. The files would only record that absence.
func (d *Database) keepLostEffect(p *journal.Put) {
	d.unconfirmed.KeepEffect(p)
	if d.c.Files != nil {
		shadow.AppendChange(d.c.Files, p.Change)
	}
	d.wantConfirmation()
}

// wantConfirmation accompanies each record that the files get, and each change that is kept.
func (d *Database) wantConfirmation() { sleep.Wake(d.changed) }

// confirm runs until ctx ends.
func (d *Database) confirm(ctx context.Context) {
	const rounds = 2 // a checkpoint covers only the records before the previous one
	for due := 0; ctx.Err() == nil; {
		if due == 0 || len(d.changed) > 0 {
			select {
			case <-ctx.Done():
				return
			case <-d.changed:
				due = rounds
			}
		}
		sleep.For(ctx, confirmEvery)
		if err := d.confirmOnce(ctx); err != nil {
			continue // the status shows a tier that fails
		}
		due--
		if d.c.Files != nil && ctx.Err() == nil {
			shadow.AppendCheckpoint(d.c.Files)
		}
	}
}

// confirmOnce returns nil when the tier has all changes that this host had before the call.
func (d *Database) confirmOnce(ctx context.Context) error {
	if term := CurrentTerm(d.c.Order); term != nil {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(term.Context(), cancel)()
		return d.Confirm(ctx)
	}
	confirmed, written := d.unconfirmed.Age(), d.Delegate()
	err := d.ask(ctx, Request{Action: Confirm})
	if err != nil {
		return err
	}
	// While the queue has versions from an earlier term, only the kept changes show what has replaced them.
	dropped := written()
	if dropped {
		confirmed()
	}
	return nil
}

// Confirm returns on the primary when the tier has all changes so far, also the last ones of earlier primaries.
func (d *Database) Confirm(ctx context.Context) error {
	if err := d.takeOver(ctx); err != nil {
		return err
	}
	return d.FlushInTime(ctx)
}

// Sync is Confirm, and also waits until the tier has been compared with memory.
func (d *Database) Sync(ctx context.Context) error {
	if err := d.takeOver(ctx); err != nil {
		return err
	}
	return d.Tier.Sync(ctx)
}

// takeOver queues what this host has kept as a follower, or found in its files.
func (d *Database) takeOver(ctx context.Context) error {
	if !d.unconfirmed.Any() {
		return nil
	}
	if !d.c.Order.Acts() {
		return errDeposed
	}
	d.unconfirmed.EndRanges(d.Note)
	for _, key := range d.unconfirmed.Keys() {
		if err := d.takeOverKey(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (d *Database) takeOverKey(ctx context.Context, key string) (err error) {
	if !d.unconfirmed.Any() {
		return nil
	}
	term := CurrentTerm(d.c.Order)
	if term == nil {
		return errDeposed
	}
	d.unconfirmed.EndRanges(d.Note) // one of them may cover the key
	kept, found := d.unconfirmed.ChangesOf(key)
	if !found {
		return nil
	}
	var stored cache.Element
	if kept.NeedsStored() {
		stored, _, _, err = d.Look(ctx, key)
	}
	if err != nil {
		return err
	}
	e, changed := kept.Result(stored)
	if !term.Lasts() { // further effects may have come
		return errDeposed
	}
	d.unconfirmed.End(key, func() {
		if changed {
			d.Note(cache.Change{Op: cache.Put, Element: e})
		}
	})
	return nil
}
