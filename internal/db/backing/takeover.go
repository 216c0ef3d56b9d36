// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/shadow"
)

// A follower has the changes that it keeps confirmed, and writes them to the tier if it becomes the primary before that.

// confirmEvery is the pause between two requests for a confirmation, while changes arrive.
const confirmEvery = 20 * time.Millisecond

// noteUnconfirmed is a part of Observe.
func (d *Database) noteUnconfirmed(op cache.Op, e cache.Element) {
	switch {
	case shadow.RemovesMany(op, e.Key), e.State == cache.Forgotten: // memory keeps such a removal by itself
	case d.c.Order.Acts(): // the queue gets a later version
		d.unconfirmed.End(e.Key, func() {})
	default:
		d.unconfirmed.KeepResult(e)
	}
}

// confirm runs until ctx ends.
func (d *Database) confirm(ctx context.Context) {
	for u := d.unconfirmed; ctx.Err() == nil; {
		if !u.Any() {
			select {
			case <-ctx.Done():
			case <-u.Begun():
			}
		}
		sleep.For(ctx, confirmEvery)
		if d.c.Order.Acts() {
			d.takeOver(ctx) // the next round repeats it, and the status shows a tier that fails
			continue
		}
		confirmed := u.Age()
		err := d.ask(ctx, Request{Action: Confirm})
		if err == nil || err == errUnsuited { // an earlier release would never confirm
			confirmed()
		}
	}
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

// takeOver queues what this host has kept as a follower.
func (d *Database) takeOver(ctx context.Context) error {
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
	kept, found := d.unconfirmed.ChangesOf(key)
	if !found {
		return nil
	}
	var stored cache.Element
	if kept.NeedsStored() {
		stored, _, err = d.Tier.Fetch(ctx, "", key)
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
