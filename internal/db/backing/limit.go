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

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// The size limit of a database includes its keys in the tier. Keys expire there without the primary
// noticing, so the primary cannot keep a running total. Instead it measures all keys, and measures
// again when the writes since then could have reached the limit. If the limit is exceeded, it
// evicts down to seven eighths of the limit, so that these expensive measurements are rare.

// limitPart sets the headroom around the size limit, which is limit/limitPart. An eviction frees
// that much below the limit, and clients may exceed the limit by that much while it runs.
const limitPart = 8

// A sizeLimit tracks how close a database is to its size limit. The amounts are in bytes.
type sizeLimit struct {
	grown atomic.Int64 // bytes written since the keys were last measured
	// bytes left below the limit when the keys were last measured; math.MaxInt64 without a limit,
	// and on replicas
	freeBytes atomic.Int64
	// slack is how far writers may exceed the limit before they have to wait.
	slack atomic.Int64
	// when the keys were last measured, those that may not be evicted exceeded the limit
	full atomic.Bool

	due        chan struct{}                 // wakes Database.Run; capacity 1
	reconciled atomic.Pointer[chan struct{}] // closed and replaced after each check of the limit
}

func (l *sizeLimit) open() {
	l.freeBytes.Store(math.MaxInt64)
	l.due = make(chan struct{}, 1)
	l.reconciled.Store(new(make(chan struct{})))
}

func counted(key string, size int) int64 { return int64(len(key) + size + store.KeyOverhead) }

func (l *sizeLimit) grow(bytes int64) {
	room := l.freeBytes.Load()
	if room == math.MaxInt64 {
		return
	}
	grown := l.grown.Add(bytes)
	if grown > room {
		sleep.Wake(l.due)
	}
}

func (l *sizeLimit) overrun() bool {
	return l.grown.Load()-l.slack.Load() > l.freeBytes.Load() && !l.full.Load()
}

// awaitRoom waits until evictions have caught up with the writes. It returns no error when ctx
// ends, since the write has already been applied.
func (l *sizeLimit) awaitRoom(ctx context.Context) {
	for reconciled := l.reconciled.Load(); l.overrun() && ctx.Err() == nil; reconciled = l.reconciled.Load() {
		select {
		case <-*reconciled:
		case <-ctx.Done():
		}
	}
}

// Full reports whether the keys that may not be evicted exceed the size limit of the database.
func (d *Database) Full() bool { return d.limit.full.Load() }

// RuleChanged triggers a check of the size limit after the table's eviction rule has changed.
func (d *Database) RuleChanged() { sleep.Wake(d.limit.due) }

// A countBasis is the term and the eviction rule under which the keys were counted. If either
// changes, they are counted again.
type countBasis struct {
	term *replication.Term
	rule eviction.Rule
}

// Run keeps the keys within the limit of the database, until ctx ends.
func (d *Database) Run(ctx context.Context) {
	const leastRest = 100 * time.Millisecond
	tick := time.NewTicker(time.Second) // polls for the start of a new term
	defer tick.Stop()
	var last countBasis
	for ctx.Err() == nil {
		began := time.Now()
		err := d.reconcileLimit(ctx, &last)
		close(*d.limit.reconciled.Swap(new(make(chan struct{}))))
		if err != nil || d.Full() { // Back off and retry. The status already reports both conditions.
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

// reconcileLimit counts the keys of the tier if they may exceed the size limit, and evicts keys if
// they do.
func (d *Database) reconcileLimit(ctx context.Context, last *countBasis) error {
	l, now := &d.limit, countBasis{CurrentTerm(d.replicator), d.table.ChosenRule()}
	most := now.rule.Limit
	switch {
	case now.term == nil || most == 0:
		*last = countBasis{}
		l.freeBytes.Store(math.MaxInt64)
		l.full.Store(false)
		return nil
	case now != *last:
		l.slack.Store(most / limitPart)
		l.freeBytes.Store(min(l.freeBytes.Load(), most))
	case l.grown.Load() <= l.freeBytes.Load():
		return nil
	}
	// Count all keys. Writes during the count remain in l.grown, since the count may miss them.
	grown := l.grown.Load()
	c := keyCensus{policy: now.rule.Policy, table: d.table, seed: maphash.MakeSeed()}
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
	l.freeBytes.Store(most - (c.bytes - freed))
	l.full.Store(c.bytes-c.evictable > most)
	if l.grown.Load() > l.freeBytes.Load() {
		sleep.Wake(l.due)
	}
	return err
}

// A keyCensus sums the sizes of the keys in the tier, and keeps a uniform sample of those that the
// policy may evict.
type keyCensus struct {
	policy eviction.Policy
	table  *store.Table
	seed   maphash.Seed

	bytes, evictable int64
	candidates       int
	sample           []candidate
}

type candidate struct{ order, bytes int64 }

const sampleSize = 4096

func (c *keyCensus) add(h *Head) {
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

func (c *keyCensus) takes(h *Head) bool {
	return c.policy.Takes(store.IsVolatile(h.Attr)) && h.Key != store.ImportMarker
}

// orderOf returns a key's eviction rank; the lowest rank is evicted first. Valkey stores no access
// counts for the tier, so LFU is treated as LRU. The time of last access is up to date only for
// keys in memory.
func (c *keyCensus) orderOf(h *Head) int64 {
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

// threshold estimates from the sample the eviction rank up to which keys must be evicted to free
// the given bytes.
func (c *keyCensus) threshold(bytes int64) int64 {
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

// evict removes keys with a low eviction rank until the given bytes are freed.
func (d *Database) evict(ctx context.Context, term *replication.Term, c *keyCensus, bytes int64) (freed int64, _ error) {
	threshold := c.threshold(bytes)
	err := d.Walk(ctx, func(keys []string) error {
		generations := d.generations(keys)
		heads, err := d.Heads(ctx, keys, true)
		heads = slices.DeleteFunc(heads, func(h Head) bool { return !c.takes(&h) || c.orderOf(&h) > threshold })
		if err != nil || len(heads) == 0 {
			return err
		}
		err = d.write(ctx, term, func(by *db.Writer) error {
			// Spare the keys that have changed since they were read.
			heads = slices.DeleteFunc(heads, func(h Head) bool { return d.db.Generation(h.Key) != generations[h.Key] })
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
