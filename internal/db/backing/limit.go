// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/replication"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
)

// The limit of a database covers the keys of its tier. Those expire there unseen, so the primary cannot keep a sum. It
// counts them, and counts again when the writes since then could have reached the limit. Then it evicts an eighth of the
// limit, which pays for the passes.

// limitPart is the part of the limit that is evicted at once, and by which writers may exceed it meanwhile.
const limitPart = 8

// A limit is what writers need to know of that.
type limit struct {
	grown atomic.Int64 // by the puts since the last count
	room  atomic.Int64 // that the last count has left; math.MaxInt64 without a limit, and on other hosts than the primary
	slack atomic.Int64
	full  atomic.Bool // the last count was above the limit, and the policy allows no eviction

	due        chan struct{}                 // has room for one
	reconciled atomic.Pointer[chan struct{}] // is closed after each review
}

func (l *limit) open() {
	l.room.Store(math.MaxInt64)
	l.due = make(chan struct{}, 1)
	l.reconciled.Store(new(make(chan struct{})))
}

func counted(key string, size int) int64 { return int64(len(key) + size + store.KeyOverhead) }

func (l *limit) grow(bytes int64) {
	room := l.room.Load()
	if room == math.MaxInt64 {
		return
	}
	grown := l.grown.Add(bytes)
	if grown > room {
		sleep.Wake(l.due)
	}
}

func (l *limit) overrun() bool {
	return l.grown.Load()-l.slack.Load() > l.room.Load() && !l.full.Load()
}

// awaitRoom gives up silently when ctx ends, since the write has been made.
func (l *limit) awaitRoom(ctx context.Context) {
	for reconciled := l.reconciled.Load(); l.overrun() && ctx.Err() == nil; reconciled = l.reconciled.Load() {
		select {
		case <-*reconciled:
		case <-ctx.Done():
		}
	}
}

// Full reports whether the keys exceed the limit of the database, and none may be evicted.
func (d *Database) Full() bool { return d.limit.full.Load() }

// RuleChanged follows a change of the table's rule.
func (d *Database) RuleChanged() { sleep.Wake(d.limit.due) }

// A basis is what a count holds for.
type basis struct {
	term *replication.Term
	rule eviction.Rule
}

// Run keeps the keys within the limit of the database, until ctx ends.
func (d *Database) Run(ctx context.Context) {
	const leastRest = 100 * time.Millisecond
	tick := time.NewTicker(time.Second) // for a new term
	defer tick.Stop()
	var last basis
	for ctx.Err() == nil {
		began := time.Now()
		err := d.reconcileLimit(ctx, &last)
		close(*d.limit.reconciled.Swap(new(make(chan struct{}))))
		if err != nil || d.Full() { // the status shows both
			sleep.For(ctx, max(2*time.Since(began), leastRest))
			continue
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-d.limit.due:
		}
	}
}

func (d *Database) reconcileLimit(ctx context.Context, last *basis) error {
	l, now := &d.limit, basis{CurrentTerm(d.replicator), d.table.ChosenRule()}
	most := now.rule.Limit
	switch {
	case now.term == nil || most == 0:
		*last = basis{}
		l.room.Store(math.MaxInt64)
		l.full.Store(false)
		return nil
	case now != *last:
		l.slack.Store(most / limitPart)
		l.room.Store(min(l.room.Load(), most))
	case l.grown.Load() <= l.room.Load():
		return nil
	}
	grown := l.grown.Load()
	c := census{policy: now.rule.Policy, table: d.table, seed: maphash.MakeSeed()}
	if err := d.eachHead(ctx, true, c.add); err != nil {
		return err
	}
	var freed int64
	var err error
	if c.bytes > most && c.evictable > 0 {
		freed, err = d.evict(ctx, now.term, &c, c.bytes-(most-most/limitPart))
	}
	*last = now
	l.grown.Add(-grown)
	l.room.Store(most - (c.bytes - freed))
	l.full.Store(c.bytes-c.evictable > most)
	if l.grown.Load() > l.room.Load() {
		sleep.Wake(l.due)
	}
	return err
}

// A census sums the keys of a tier, and keeps a uniform sample of those that the policy may take.
type census struct {
	policy eviction.Policy
	table  *store.Table
	seed   maphash.Seed

	bytes, evictable int64
	candidates       int
	sample           []candidate
}

type candidate struct{ order, bytes int64 }

const sampleSize = 4096

func (c *census) add(h *Head) {
	bytes := counted(h.Key, h.Size)
	c.bytes += bytes
	if !c.takes(h) {
		return
	}
	c.evictable += bytes
	c.candidates++
	if len(c.sample) < sampleSize {
		c.sample = append(c.sample, candidate{c.orderOf(h), bytes})
	} else if i := rand.IntN(c.candidates); i < sampleSize {
		c.sample[i] = candidate{c.orderOf(h), bytes}
	}
}

func (c *census) takes(h *Head) bool {
	return c.policy.Takes(store.IsVolatile(h.Attr)) && h.Key != store.ImportMarker
}

// orderOf is smallest for the first victim. The tier knows of no read, so recency stands in for frequency, and only keys in
// memory have it from reads.
func (c *census) orderOf(h *Head) int64 {
	switch c.policy.Order {
	case eviction.Random:
		return int64(maphash.String(c.seed, h.Key) >> 1)
	case eviction.TTL:
		end, _ := h.Ends()
		return end
	case eviction.LRM:
		return h.Stamp.UnixMilli()
	}
	rec, _ := c.table.Lookup(h.Key)
	return max(h.Accessed, rec.Accessed)
}

// threshold returns the order up to which the keys have about so many bytes.
func (c *census) threshold(bytes int64) int64 {
	slices.SortFunc(c.sample, func(a, b candidate) int { return cmp.Compare(a.order, b.order) })
	var sampled int64
	for _, x := range c.sample {
		sampled += x.bytes
	}
	rest := float64(bytes) / float64(c.evictable) * float64(sampled)
	for _, x := range c.sample {
		rest -= float64(x.bytes)
		if rest <= 0 {
			return x.order
		}
	}
	return math.MaxInt64
}

var errEnough = errors.New("enough keys have been evicted")

// evict removes the first victims, until they have had so many bytes.
func (d *Database) evict(ctx context.Context, term *replication.Term, c *census, bytes int64) (freed int64, _ error) {
	threshold := c.threshold(bytes)
	err := d.Walk(ctx, func(keys []string) error {
		generations := d.generations(keys)
		heads, err := d.Heads(ctx, keys, true)
		heads = slices.DeleteFunc(heads, func(h Head) bool { return !c.takes(&h) || c.orderOf(&h) > threshold })
		if err != nil || len(heads) == 0 {
			return err
		}
		err = d.write(ctx, term, func(by *db.Writer) error {
			heads = slices.DeleteFunc(heads, func(h Head) bool { return d.generation(h.Key) != generations[h.Key] })
			for i := 0; i < len(heads) && freed < bytes; i++ {
				_, err := d.db.Apply(by, &cache.Command{Op: cache.Remove, Key: heads[i].Key})
				if err != nil {
					return err
				}
				freed += counted(heads[i].Key, heads[i].Size)
			}
			return nil
		})
		if err == nil && freed >= bytes {
			return errEnough
		}
		return err
	})
	if err == errEnough || errors.Is(err, masters.ErrMoved) {
		return freed, nil
	}
	return freed, err
}
