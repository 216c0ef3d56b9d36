// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db"
	"lateral/internal/db/backing/shadow"
	"lateral/internal/db/order"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/store"
)

// Config is what a Database is made from. All fields but Files are required.
type Config struct {
	Tier       *remote.Tier
	DB         *db.DB
	Files      journal.Sink
	Order      *order.Order
	Generation func(key string) uint64 // that of cache.Command.SeenGeneration
	Now        func() int64
}

// A Database is one database together with its tier. Its methods may be called concurrently.
type Database struct {
	*remote.Tier
	c     Config
	table *store.Table
	limit limit

	pins        shadow.Pins
	unconfirmed *shadow.Unconfirmed
	refill      *shadow.Replay // belongs to the goroutine that follows the log
	changed     chan struct{}  // has room for one; see wantConfirmation
	stopEffects func()

	recording sync.Mutex                  // held to replace recorders
	recorders atomic.Pointer[[]*recorder] // of the images that are being made; a list never changes
}

// New returns a Database. Run must follow.
func New(c Config) *Database {
	d := &Database{Tier: c.Tier, c: c, table: c.DB.Dataset().Table}
	d.recorders.Store(new([]*recorder))
	d.limit.open()
	d.unconfirmed = shadow.NewUnconfirmed()
	d.refill, d.changed = shadow.NewReplay(d.unconfirmed), make(chan struct{}, 1)
	d.stopEffects = c.DB.PassLostEffects(d.keepLostEffect)
	return d
}

// Run writes the tier and keeps it within the limit, until ctx ends.
func (d *Database) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { d.Tier.Run(ctx) })
	loops.Go(func() { d.confirm(ctx) })
	d.keepLimit(ctx)
	d.stopEffects()
	loops.Wait()
}

// Observe is that of region.Backing.
func (d *Database) Observe(op cache.Op, e cache.Element) {
	if e.State == cache.Live {
		d.limit.grow(counted(e.Key, e.Value.Size()))
	}
	d.pins.Note(op, &e)
	d.noteUnconfirmed(op, e)
	for _, r := range *d.recorders.Load() {
		r.note(op, e)
	}
}

// Discard gives up the unwritten changes, the pins and the images under way, when this host no longer sees the changes of the keys.
func (d *Database) Discard() {
	d.Tier.Discard()
	d.pins.Drop()
	d.unconfirmed.Drop()
	for _, r := range *d.recorders.Load() {
		r.fail()
	}
}

// Crowded reports whether a writer has to call Written before its next write.
func (d *Database) Crowded() bool { return d.Tier.Crowded() || d.limit.overrun() }

// Written returns when the tier has the changes so far. It also holds up a writer that outruns the evictions.
func (d *Database) Written(ctx context.Context) error {
	if err := d.FlushInTime(ctx); err != nil {
		return err
	}
	if d.limit.overrun() {
		ctx, cancel := context.WithTimeout(ctx, d.Timeout())
		defer cancel()
		d.limit.awaitRoom(ctx)
	}
	return nil
}

// Count returns how many live keys match. It reads the names of all keys of the tier.
func (d *Database) Count(ctx context.Context, match func(key string) bool) (n int, err error) {
	err = d.eachHead(ctx, false, func(h *remote.Head) {
		if match(h.Key) {
			n++
		}
	})
	return n, err
}

// Size returns about how many keys the tier has, and how much memory they would take.
func (d *Database) Size(ctx context.Context) (keys int, memory int64, err error) {
	err = d.eachHead(ctx, true, func(h *remote.Head) {
		keys++
		memory += store.EntryWeight(h.Key, &cache.Value{}, store.IsVolatile(h.Attr)) + int64(h.Size)
	})
	return keys, memory, err
}

// eachHead may miss keys while the tier moves them.
func (d *Database) eachHead(ctx context.Context, sized bool, visit func(*remote.Head)) error {
	err := d.Walk(ctx, func(keys []string) error {
		heads, err := d.Heads(ctx, keys, sized)
		for i := range heads {
			visit(&heads[i])
		}
		return err
	})
	if errors.Is(err, remote.ErrMoved) {
		return nil
	}
	return err
}

// WholeFor is how long Request.Whole lasts.
const WholeFor = 2 * time.Second

// AskSync returns when the tier has all changes that were answered before the call. It may be called on any host.
func (d *Database) AskSync(ctx context.Context) error { return d.ask(ctx, Request{Action: Sync}) }

// ask sends the primary a request about this database.
func (d *Database) ask(ctx context.Context, r Request) error {
	r.Region = d.c.DB.Dataset().Name
	report, err := Ask(ctx, d.c.Order, r)
	if err == nil && report.Refusal != "" {
		return errors.New(report.Refusal)
	}
	return err
}

// generations precedes a read of the tier. What that finds is current while the generation of its key is the same.
func (d *Database) generations(keys []string) map[string]uint64 {
	all := make(map[string]uint64, len(keys))
	for _, key := range keys {
		all[key] = d.c.Generation(key)
	}
	return all
}

// CurrentTerm returns the one in which this host is the primary, or nil.
func CurrentTerm(o *order.Order) *order.Term {
	term := o.Enter()
	if term != nil {
		o.Leave()
	}
	return term
}

var errDeposed = errors.New("this host is no longer the primary")

// write calls f while no client runs, and returns when its changes are committed.
func (d *Database) write(ctx context.Context, term *order.Term, f func(by *db.Writer) error) error {
	if err := d.inGroup(term, f); err != nil {
		return err
	}
	d.wantConfirmation()
	return term.Await(ctx)
}

func (d *Database) inGroup(term *order.Term, f func(by *db.Writer) error) error {
	o := d.c.Order
	o.Gate().Lock()
	defer o.Gate().Unlock()
	o.Begin()
	defer o.End()
	if o.Term() != term {
		return errDeposed
	}
	return f(&db.Writer{Now: d.c.Now(), More: true})
}
