// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/db"
	"lateral/internal/db/order"
	"lateral/internal/db/order/commands"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
	"lateral/internal/transfer/rdb"
)

// An importWriter is the node as an import uses it. All regions that it is given exist.
type importWriter struct {
	n      *process
	order  *order.Order // nil without ordered regions
	holds  *bulk.Holds
	region func(name string) importRegion

	// prepare opens a region for a batch that has reached the primary. ok is false if the region is not replicated
	// there. paces says that writes have to wait for its peers or tiers.
	prepare func(name string) (paces, ok bool)
}

// An importRegion is a region of any mode.
type importRegion interface {
	importTarget
	Mode() coherence.Mode
	Attributes() *cache.Attributes
	Status() cache.RegionStatus
	Database() *db.DB
	Peek(now int64, key string) (cache.Element, bool)
	do(ctx context.Context, c cache.Command, await bool) (cache.Reply, error)
	check(c cache.Command) error
	unwritable() string
	Tell()
}

// An importTarget is the region as an import uses it (package bulk).
type importTarget interface {
	// setHeld makes clients wait, or ends that. whyImporting says why they do, or returns "".
	setHeld(held bool)
	whyImporting() string
	// Marked and Evictable are those of store.Table.
	Marked() bool
	Evictable() int64
	// maxBytes is 0 without a limit. So is ownLimit, which is that of eviction.Rule.
	maxBytes() int64
	ownLimit() int64
	// sizeOf measures a result of store.Stored, and fails if one write cannot carry it. ownLife is that of
	// store.EntryWeight.
	sizeOf(key string, v cache.Value, volatile, ownLife bool) (bulk.Size, error)
	// pace waits until peers and tiers can take more writes.
	pace(ctx context.Context)
	// settleImport is bulk.Node.Settle for this region. It waits for slow peers until ctx ends.
	settleImport(ctx context.Context) (version uint64, err error)
}

func (w *importWriter) Holds() *bulk.Holds { return w.holds }

func (w *importWriter) Marked(name string) bool {
	return w.isOrdered(name) && w.region(name).Marked()
}

func (w *importWriter) CheckWritable(name string) error {
	r := w.region(name)
	if why := r.unwritable(); why != "" {
		return fmt.Errorf("%s takes no writes: %s", textfmt.Region(name), why)
	}
	if w.isOrdered(name) && w.order.LacksReplicas() {
		return fmt.Errorf("%s takes no writes: %w", textfmt.Region(name), order.ErrNoReplicas)
	}
	if settings, _ := w.n.ccf.Region(name); settings.Witness {
		return fmt.Errorf("this host is a witness of %s; import on another", textfmt.Region(name))
	}
	return r.check(cache.Command{Op: cache.RemoveAll})
}

// pace follows the decoding of a put, which leaves garbage beside the old data.
func (w *importWriter) pace(p *bulk.Put) {
	const copies = 4
	size := len(p.Value.Bytes)
	if edit, ok := p.Value.Held.(*collection.Edit); ok {
		size = edit.Weight()
	}
	if p.Part != nil {
		size = max(len(p.Part.Payload), rdb.PartSize) // a short one copies as many leaves
	}
	w.n.limiter.budget.Allocated(copies * size)
	w.n.limiter.budget.Pace()
}

func (w *importWriter) Measure(p *bulk.Put) (size, replaced bulk.Size, err error) {
	w.pace(p)
	r, now := w.region(p.Region), w.n.now()
	if err := r.check(cache.Command{Op: cache.Put, Key: p.Key, Value: p.Value}); err != nil {
		return size, replaced, err
	}
	volatile := p.Expires != 0 || store.IsVolatile(r.Attributes())
	edit, isEdit := p.Value.Held.(*collection.Edit)
	if isEdit && takesParts(r) {
		edit.SetPlain()
	}
	if p.Part != nil {
		size, err = measurePart(r, p, now, volatile)
	} else {
		size, err = r.sizeOf(p.Key, store.Stored(p.Value, now), volatile, volatile)
	}
	if old, found := r.Peek(now, p.Key); found {
		replaced, _ = r.sizeOf(p.Key, old.Value, store.IsVolatile(old.Attr), false) // the least that it may take
	}
	return size, replaced, err
}

func (w *importWriter) isOrdered(name string) bool {
	return w.region(name).Mode() == coherence.Ordered
}

// start writes a batch, of ordered regions alone or of none. The channel receives the outcome when it is committed.
func (w *importWriter) start(ctx context.Context, b commands.Batch) <-chan error {
	outcome := make(chan error, 1)
	if len(b) == 0 || !w.isOrdered(b[0].Region) {
		outcome <- w.writeHere(ctx, b)
		return outcome
	}
	b.Start(w.order, w.writeAsPrimary, func(r commands.Receipt) { outcome <- r.Err })
	return outcome
}

// writeAsPrimary is the commands.BatchWriter.
func (w *importWriter) writeAsPrimary(b commands.Batch) (_ commands.Receipt, pace func()) {
	ctx := w.n.life
	for i := range b {
		if i > 0 && b[i].Region == b[i-1].Region {
			continue
		}
		paces, ok := w.prepare(b[i].Region)
		if !ok {
			return commands.Receipt{Err: fmt.Errorf("%s has another mode on the primary", textfmt.Region(b[i].Region))}, nil
		}
		if paces {
			r := w.region(b[i].Region)
			pace = func() { r.pace(ctx) }
		}
	}
	err := w.writeHere(ctx, b)
	return commands.Receipt{Time: w.n.clock.Next(w.n.now()).Time, Err: err}, pace
}

func (w *importWriter) writeHere(ctx context.Context, b commands.Batch) error {
	ctx = order.WithEntered(ctx)
	for i := range b {
		r := w.region(b[i].Region)
		c := w.commandOf(r, &b[i])
		c.More = i+1 < len(b) && b[i+1].Region == c.Region
		w.n.limiter.budget.Admit() // it evicts; a lack of room shows in the reports
		if err := w.write(ctx, r, &c, b[i].Part); err != nil {
			r.Tell()
			return fmt.Errorf("%s, key %.100q: %w", textfmt.Region(c.Region), c.Key, err)
		}
	}
	return nil
}

func (w *importWriter) commandOf(r importRegion, write *commands.BatchWrite) cache.Command {
	const longest = math.MaxInt64 / int64(time.Millisecond)
	c := write.Command
	c.Acks = cache.NoAcks
	if write.Expires != 0 {
		c.Now = w.n.now()
		c.Attr = new(*r.Attributes())
		c.Attr.Eternal, c.Attr.MaxIdle = false, -1
		c.Attr.MaxLife = time.Duration(min(max(write.Expires-c.Now, 1), longest)) * time.Millisecond
	}
	return c
}

// forEach returns a command for those of some regions that are ordered, or for the others.
func (w *importWriter) forEach(names []string, ordered bool, c cache.Command) (b commands.Batch) {
	for _, c.Region = range names {
		if w.isOrdered(c.Region) == ordered {
			b = append(b, commands.BatchWrite{Command: c})
		}
	}
	return b
}

func (w *importWriter) Begin(ctx context.Context, cleared, marked []string) error {
	removeAll := cache.Command{Op: cache.RemoveAll}
	mark := cache.Command{Op: cache.Put, Key: store.ImportMarker, Attr: &cache.DefaultAttributes}
	err := <-w.start(ctx, append(w.forEach(cleared, true, removeAll), w.forEach(marked, true, mark)...))
	if err != nil {
		return err
	}
	return <-w.start(ctx, w.forEach(cleared, false, removeAll))
}

func (w *importWriter) Unmark(ctx context.Context, names []string) error {
	behind := w.order != nil && w.order.Follows() && !w.order.Reads.Current() // its copy may lack the markers
	marked := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !behind && !w.Marked(name) })
	return <-w.start(ctx, w.forEach(marked, true, cache.Command{Op: cache.Remove, Key: store.ImportMarker}))
}

// How long an import waits for a slow peer or disk: after some writes, and after all.
const importPace, importSettle = time.Second, time.Minute

func (w *importWriter) Write(ctx context.Context, puts []bulk.Put) <-chan error {
	b := make(commands.Batch, len(puts))
	for i, p := range puts {
		w.pace(&p)
		b[i] = commands.BatchWrite{Command: cache.Command{Op: cache.Put, Region: p.Region, Key: p.Key, Value: p.Value}, Expires: p.Expires, Part: p.Part}
	}
	outcome := w.start(ctx, b)
	w.region(puts[0].Region).pace(ctx)
	return outcome
}

func (w *importWriter) Settle(ctx context.Context, names []string) (map[string]uint64, error) {
	versions := map[string]uint64{}
	patient, cancel := context.WithTimeout(ctx, importSettle)
	defer cancel()
	for _, name := range names {
		version, err := w.region(name).settleImport(patient)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", textfmt.Region(name), err)
		}
		versions[name] = version
	}
	return versions, nil
}
