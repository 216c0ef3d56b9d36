// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/journal"
)

// A write is committed, and can be read, before the tier has it. If the primary is lost in between, the next one has to
// write it, although its memory may have evicted the key or never had it. So a follower keeps the changes of the log until
// the primary has confirmed that the tier has them.

type unconfirmed struct {
	any  atomic.Bool   // a generation is not empty
	wake chan struct{} // has room for one

	mu           sync.Mutex // guards the generations; it is taken under the lock of a shard
	newer, older generation // the next confirmation covers the older one
	lastKeys     int        // of the last generation that was confirmed, as a guess for the next
	turns        int        // counts how else that has been replaced
}

type generation struct {
	keys  map[string]keptChanges
	bytes int
}

// keptChanges is what has become of one key.
type keptChanges struct {
	result  *cache.Element // the last that this copy has known; nil if only the tier has it
	effects []journal.Put  // those that have followed, for which memory has lacked the key
}

const (
	// confirmEvery is the pause between two requests for a confirmation, while changes arrive.
	confirmEvery = 20 * time.Millisecond
	// maxUnconfirmed bounds the bytes of a generation. It is that of the primary's queue, which refuses writes beyond it.
	maxUnconfirmed = 64 << 20
	// maxGuess bounds the keys for which a new generation has room.
	maxGuess = 4096
)

// keep changes the entry of a key in the newer generation.
func (u *unconfirmed) keep(key string, size int, change func(*keptChanges)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.newer.bytes > maxUnconfirmed {
		u.newer, u.older = generation{}, u.newer
		u.turns++
	}
	if u.newer.keys == nil {
		u.newer.keys = make(map[string]keptChanges, u.lastKeys)
		u.any.Store(true)
		sleep.Wake(u.wake)
	}
	kept := u.newer.keys[key]
	if kept.result != nil {
		u.newer.bytes -= kept.result.Value.Size()
	}
	change(&kept)
	if kept.result != nil {
		u.newer.bytes += kept.result.Value.Size()
	}
	u.newer.keys[key] = kept
	u.newer.bytes += size
}

func (u *unconfirmed) keepResult(e cache.Element) {
	u.keep(e.Key, len(e.Key)+keyWeight, func(kept *keptChanges) { *kept = keptChanges{result: &e} })
}

func (u *unconfirmed) keepEffect(p *journal.Put) {
	effect := journal.Put{Change: p.Change}
	e := &effect.Element
	e.Key, e.Value.Bytes = strings.Clone(e.Key), strings.Clone(e.Value.Bytes)
	u.keep(e.Key, len(e.Key)+len(e.Value.Bytes)+keyWeight, func(kept *keptChanges) { kept.effects = append(kept.effects, effect) })
}

// changesOf joins both generations.
func (u *unconfirmed) changesOf(key string) (kept keptChanges, found bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	older, inOlder := u.older.keys[key]
	newer, inNewer := u.newer.keys[key]
	if newer.result != nil {
		return newer, true
	}
	return keptChanges{older.result, slices.Concat(older.effects, newer.effects)}, inOlder || inNewer
}

// end forgets a key, and calls last unless that has been done before.
func (u *unconfirmed) end(key string, last func()) {
	if !u.any.Load() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	_, inOlder := u.older.keys[key]
	_, inNewer := u.newer.keys[key]
	if !inOlder && !inNewer {
		return
	}
	last()
	delete(u.older.keys, key)
	delete(u.newer.keys, key)
	if len(u.older.keys)+len(u.newer.keys) == 0 {
		u.dropLocked()
	}
}

func (u *unconfirmed) drop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropLocked()
}

func (u *unconfirmed) dropLocked() {
	u.newer, u.older = generation{}, generation{}
	u.any.Store(false)
}

func (u *unconfirmed) keys() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(u.older.keys)), maps.Keys(u.newer.keys))
}

// age precedes a request for a confirmation, and returns what follows its answer.
func (u *unconfirmed) age() (confirmed func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.older.keys == nil {
		u.newer, u.older = generation{}, u.newer
	}
	asked := u.turns
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.turns == asked {
			u.older, u.lastKeys = generation{}, min(len(u.older.keys), maxGuess)
			u.any.Store(u.newer.keys != nil)
		}
	}
}

// noteUnconfirmed is a part of Observe.
func (d *Database) noteUnconfirmed(op cache.Op, e cache.Element) {
	switch {
	case removesMany(op, e.Key), e.State == cache.Forgotten: // memory keeps such a removal by itself
	case d.c.Order.Acts(): // the queue gets a later version
		d.unconfirmed.end(e.Key, func() {})
	default:
		d.unconfirmed.keepResult(e)
	}
}

// confirm runs until ctx ends.
func (d *Database) confirm(ctx context.Context) {
	u := &d.unconfirmed
	for ctx.Err() == nil {
		if !u.any.Load() {
			select {
			case <-ctx.Done():
			case <-u.wake:
			}
		}
		sleep.For(ctx, confirmEvery)
		if d.c.Order.Acts() {
			d.takeOver(ctx) // the next round repeats it, and the status shows a tier that fails
			continue
		}
		confirmed := u.age()
		if err := d.ask(ctx, Request{Action: Confirm}); err == nil {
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
	for _, key := range d.unconfirmed.keys() {
		if err := d.takeOverKey(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (d *Database) takeOverKey(ctx context.Context, key string) error {
	term := CurrentTerm(d.c.Order)
	if term == nil {
		return errDeposed
	}
	kept, found := d.unconfirmed.changesOf(key)
	if !found {
		return nil
	}
	changed := kept.result != nil
	if !changed {
		stored, _, err := d.Tier.Fetch(ctx, "", key)
		if err != nil {
			return err
		}
		kept.result = &stored
	}
	e := *kept.result
	for i := range kept.effects {
		if next, err := kept.effects[i].Onto(&e); err == nil { // else the tier has had that one, or the key has ended
			e, changed = next, true
		}
	}
	if !term.Lasts() { // further effects may have come
		return errDeposed
	}
	d.unconfirmed.end(key, func() {
		if changed {
			d.Note(cache.Change{Op: cache.Put, Element: asStored(e)})
		}
	})
	return nil
}
