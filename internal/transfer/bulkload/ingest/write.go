// SPDX-License-Identifier: Apache-2.0

// Package ingest measures and writes the keys of an import, in regions of any mode.
package ingest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulkload"
)

// A Writer implements bulkload.Node. Every region name passed to its methods must exist.
type Writer struct {
	Process    *nodeenv.Process
	Replicator *replication.Replicator // nil if the node has no databases
	Held       *bulkload.Holds
	Damaged    bulkload.Damage
	Removals   *journal.RemovalWatches
	Region     func(name string) Region

	// Prepare opens a region for a batch that has reached the primary. ok is false if the region is
	// not a database there. paces is true if writes must be throttled for the region's peers or
	// tiers.
	Prepare func(name string) (paces, ok bool)

	isPassedThrough atomic.Pointer[func(region string) bool]
}

// RefuseWrites implements bulkload.Node.
func (w *Writer) RefuseWrites(isPassedThrough func(region string) bool) {
	w.isPassedThrough.Store(&isPassedThrough)
}

// Refuses reports whether the source of a live import is in charge of a region's keys.
func (w *Writer) Refuses(region string) bool {
	isPassedThrough := w.isPassedThrough.Load()
	return isPassedThrough != nil && (*isPassedThrough)(region)
}

// A Region is a region of any mode.
type Region interface {
	Target
	Mode() coherence.Mode
	Attributes() *cache.Attributes
	Status() cache.RegionStatus
	Database() *db.DB
	Peek(now int64, key string) (cache.Element, bool)
	Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error)
	Validate(c cache.Command) error
	Unwritable() string
	Tell()
}

// A Target has the methods that a region provides specifically for imports. See package bulkload.
type Target interface {
	// SetHeld blocks or unblocks the region's clients. WhyImporting returns the reason why they are
	// blocked, or "".
	SetHeld(held bool)
	WhyImporting() string
	// Marked reports whether the region contains the marker key of an unfinished import. Evictable
	// returns how many bytes of its memory may be evicted.
	Marked() bool
	Evictable() int64
	// MaxBytes returns the region's size limit, and OwnLimit the memory limit in its eviction.Rule.
	// Both return 0 for no limit.
	MaxBytes() int64
	OwnLimit() int64
	// SizeOf measures a value in the form that store.Stored returns, and fails if it is too large
	// for one write. ownLife is true if the element has its own TTL rather than the region's.
	SizeOf(key string, v cache.Value, volatile, ownLife bool) (bulkload.Size, error)
	// Pace waits until peers and tiers can take more writes.
	Pace(ctx context.Context)
	// SettleImport implements bulkload.Node.Settle for this region. It waits for slow peers until ctx
	// is done.
	SettleImport(ctx context.Context) (version uint64, err error)
}

func (w *Writer) Holds() *bulkload.Holds { return w.Held }

func (w *Writer) WatchRemovals() *journal.RemovalWatch { return w.Removals.Start() }

func (w *Writer) Marked(name string) bool {
	return w.isOrdered(name) && w.Region(name).Marked()
}

func (w *Writer) CheckWritable(name string) error {
	r := w.Region(name)
	if why := r.Unwritable(); why != "" {
		return fmt.Errorf("%s refuses writes: %s", textfmt.Region(name), why)
	}
	if w.isOrdered(name) && w.Replicator.LacksReplicas() {
		return fmt.Errorf("%s refuses writes: %w", textfmt.Region(name), replication.ErrNoReplicas)
	}
	if w.isOrdered(name) && w.Replicator.CheckDisks() != nil {
		return fmt.Errorf("%s refuses writes: %w", textfmt.Region(name), replication.ErrUnstorable)
	}
	if settings, _ := w.Process.CCF.Region(name); settings.Witness {
		return fmt.Errorf("this host is a witness of %s; import on another host", textfmt.Region(name))
	}
	return r.Validate(cache.Command{Op: cache.RemoveAll})
}

// Damage implements bulkload.Node.
func (w *Writer) Damage() bulkload.Damage { return w.Damaged }

// paceAllocations reports the garbage from decoding p to the memory budget, and waits if the
// garbage collector needs to catch up.
func (w *Writer) paceAllocations(p *bulkload.Put) {
	const copies = 4
	size := len(p.Value.Bytes)
	if edit, ok := p.Value.Held.(*collection.Edit); ok {
		size = edit.Weight()
	}
	w.Process.Limiter.Budget.Allocated(copies * size)
	w.Process.Limiter.Budget.Pace()
}

func (w *Writer) Has(ctx context.Context, name, key string) (bool, error) {
	r := w.Region(name)
	if _, found := r.Peek(w.Process.Now(), key); found {
		return true, nil
	}
	// A tier or a peer may have the key. Do not wait for the region, which the import itself holds.
	reply, err := r.Execute(ctx, cache.Command{Op: cache.Get, Region: name, Key: key}, false)
	return reply.Found, err
}

func (w *Writer) Version(name, key string) uint64 {
	e, found := w.Region(name).Peek(w.Process.Now(), key)
	if !found {
		return 0
	}
	return max(e.Stamp.Time, e.Attr.LifeFrom)
}

func (w *Writer) isOrdered(name string) bool {
	return w.Region(name).Mode() == coherence.Ordered
}

// start begins writing a batch, whose regions must be either all databases or all cache regions.
// The channel receives the result once the batch is committed.
func (w *Writer) start(ctx context.Context, b commands.Batch) <-chan bulkload.Receipt {
	outcome := make(chan bulkload.Receipt, 1)
	if len(b) == 0 || !w.isOrdered(b[0].Region) {
		outcome <- w.writeLocally(ctx, b)
		return outcome
	}
	b.Start(w.Replicator, w.WriteAsPrimary, func(r bulkload.Receipt) { outcome <- r })
	return outcome
}

// WriteAsPrimary applies a batch on the primary. It is a commands.BatchWriter.
func (w *Writer) WriteAsPrimary(b commands.Batch) (_ bulkload.Receipt, pace func()) {
	ctx := w.Process.Life
	for i := range b {
		if i > 0 && b[i].Region == b[i-1].Region {
			continue
		}
		paces, ok := w.Prepare(b[i].Region)
		if !ok {
			return bulkload.Receipt{Err: fmt.Errorf("%s has another mode on the primary", textfmt.Region(b[i].Region))}, nil
		}
		if paces {
			r := w.Region(b[i].Region)
			pace = func() { r.Pace(ctx) }
		}
	}
	before := w.Process.Clock.Next(w.Process.Now())
	receipt := w.writeLocally(ctx, b)
	receipt.Before, receipt.Time = before.Time, w.Process.Clock.Next(w.Process.Now()).Time
	return receipt, pace
}

func (w *Writer) writeLocally(ctx context.Context, b commands.Batch) (receipt bulkload.Receipt) {
	if len(b) > 0 && b[0].Op == cache.Put && b[0].Key == "" {
		receipt.Kept, receipt.Err = w.applySteps(b)
		return receipt
	}
	ctx = replication.WithEntered(ctx)
	for i, write := range b {
		r, c := w.Region(write.Region), write.Command
		c.Acks, c.More = cache.NoAcks, i+1 < len(b) && b[i+1].Region == c.Region
		if write.Expires != 0 {
			c.Now = w.Process.Now()
			c.Attr = new(journal.ExpiringAt(r.Attributes(), c.Now, write.Expires))
		}
		// The exact region of an earlier release passes on its last stamp, so that fencing tokens keep growing.
		if !c.Stamp.IsZero() {
			r.Database().ObserveStamp(c.Stamp)
			c.Stamp = cache.Stamp{}
		}
		// evict if necessary, but write anyway; the import checks the nodes' memory reports
		// separately
		w.Process.Limiter.Budget.Admit()
		if _, err := r.Execute(ctx, c, false); err != nil {
			r.Tell()
			return bulkload.Receipt{Err: fmt.Errorf("%s, key %.100q: %w", textfmt.Region(c.Region), c.Key, err)}
		}
	}
	return receipt
}

// applySteps applies a batch of steps. It checks them all first, so that all databases switch or none.
func (w *Writer) applySteps(b commands.Batch) (kept int, err error) {
	steps, databases := make([]journal.Step, len(b)), make([]*db.DB, len(b))
	for i, write := range b {
		r := w.Region(write.Region)
		databases[i] = r.Database()
		if steps[i], err = journal.DecodeStep(write.Value.Bytes); err != nil {
			return 0, err
		}
		// A switch must not overwrite writes that clients have made since the import saved the keys.
		unblocked := steps[i].Kind == journal.SwitchToStage && r.WhyImporting() == ""
		if unblocked || databases[i] == nil || databases[i].CheckStep(&steps[i]) != nil {
			return 0, journal.ErrNoStage
		}
	}
	if steps[0].Kind == journal.SwitchToStage {
		w.Process.Limiter.Budget.Freeze()
		defer w.Process.Limiter.Budget.Thaw()
	}
	for i, d := range databases {
		n, err := d.ApplyStep(w.Process.Now(), &steps[i])
		if err != nil {
			return 0, err
		}
		kept += n
	}
	return kept, nil
}

// batchFor returns a batch that runs c in some of the named regions: in the databases if ordered is
// true, and otherwise in the cache regions.
func (w *Writer) batchFor(names []string, ordered bool, c cache.Command) (b commands.Batch) {
	for _, c.Region = range names {
		if w.isOrdered(c.Region) == ordered {
			b = append(b, commands.BatchWrite{Command: c})
		}
	}
	return b
}

func (w *Writer) Begin(ctx context.Context, cleared, marked []string) error {
	removeAll := cache.Command{Op: cache.RemoveAll}
	mark := cache.Command{Op: cache.Put, Key: store.ImportMarker, Attr: &cache.DefaultAttributes}
	err := (<-w.start(ctx, append(w.batchFor(cleared, true, removeAll), w.batchFor(marked, true, mark)...))).Err
	if err != nil {
		return err
	}
	return (<-w.start(ctx, w.batchFor(cleared, false, removeAll))).Err
}

func (w *Writer) Unmark(ctx context.Context, names []string) error {
	// A replica without a lease may not have received the import's marker keys yet. It therefore
	// removes them from all databases, not only from those in which it sees one.
	behind := w.Replicator != nil && w.Replicator.Follows() && !w.Replicator.Reads.HasLease()
	marked := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !behind && !w.Marked(name) })
	return (<-w.start(ctx, w.batchFor(marked, true, cache.Command{Op: cache.Remove, Key: store.ImportMarker}))).Err
}

// Pace and Settle are how long an import waits for a slow peer or disk. Pace applies after each
// batch of writes, and Settle at the end.
const Pace, Settle = time.Second, time.Minute

func (w *Writer) Write(ctx context.Context, puts []bulkload.Put) <-chan bulkload.Receipt {
	b := make(commands.Batch, len(puts))
	for i, p := range puts {
		w.paceAllocations(&p)
		b[i] = commands.BatchWrite{Command: cache.Command{Op: cache.Put, Region: p.Region, Key: p.Key, Value: p.Value}, Expires: p.Expires}
	}
	outcome := w.start(ctx, b)
	w.Region(puts[0].Region).Pace(ctx)
	return outcome
}

func (w *Writer) Settle(ctx context.Context, names []string) (map[string]uint64, error) {
	versions := map[string]uint64{}
	patient, cancel := context.WithTimeout(ctx, Settle)
	defer cancel()
	for _, name := range names {
		version, err := w.Region(name).SettleImport(patient)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", textfmt.Region(name), err)
		}
		versions[name] = version
	}
	return versions, nil
}
