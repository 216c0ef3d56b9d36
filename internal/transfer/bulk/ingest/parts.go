// SPDX-License-Identifier: Apache-2.0

package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// An import writes a large key in parts. Each part is an ordinary change for the replication log
// and the files on disk.

func decodePart(p *bulk.Part) (rdb.Value, error) {
	if p.Length > changelog.MaxString {
		return rdb.Value{}, fmt.Errorf("%w: a string of more than %d MiB", cache.ErrTooLarge, changelog.MaxString>>20)
	}
	return rdb.DecodePayload(borrow.Bytes(p.Payload), rdb.MaxPiece)
}

// editFor returns an edit that adds part to the collection in onto. If onto is not a collection of
// the same kind, the edit replaces it.
func editFor(part *rdb.Value, onto cache.Value, at export.Clock) *collection.Edit {
	edit := collection.Replace(export.KindOf(part))
	if members, ok := onto.Held.(*collection.Collection); ok && members.Kind() == edit.Kind() {
		edit = members.Edit()
	}
	edit.SetPlain()
	export.Add(edit, part, at)
	return edit
}

// write executes one command of an import. If p is not nil, the command's value is taken from that
// part.
func (w *Writer) write(ctx context.Context, r Region, c *cache.Command, p *bulk.Part) error {
	if p != nil {
		due, err := w.preparePart(r, c, p)
		if !due {
			return err
		}
	}
	_, err := r.Execute(ctx, *c, false)
	return err
}

// preparePart sets c's value from one part of a large value, and reports whether the caller must
// execute c. It returns false for the later parts of a string, which it appends itself. It also
// returns false if the key has disappeared since the previous part, unless p.Creates is set.
func (w *Writer) preparePart(r Region, c *cache.Command, p *bulk.Part) (due bool, err error) {
	part, err := decodePart(p)
	if err != nil {
		return false, err
	}
	d, now := r.Database(), w.Process.Now()
	if d == nil || !d.HasAllKeys() {
		return false, errors.New("the primary has a tier or a peer that merges; run the import on the primary")
	}
	if part.Kind == rdb.String && p.Later {
		return false, d.Extend(now, c.Key, p.Length, p.Offset, part.Text)
	}
	if part.Kind == rdb.String {
		c.Value.Bytes = part.Text
		if c.Attr != nil { // pin the start of the TTL, or writing each later part would restart it
			c.Attr.LifeFrom = cache.StampAt(c.Now, 0).Time
		}
		return true, nil
	}
	var old cache.Element
	var found bool
	if p.Later {
		old, found = r.Peek(now, c.Key)
	}
	if !found {
		old = cache.Element{}
	}
	c.Value = editFor(&part, old.Value, export.Clock{Now: now, Ahead: p.Ahead}).Value()
	return found || p.Creates, nil
}

// measuredRun is the size in bytes at which measurePart discards its scratch collection and starts
// a new one. Each new collection starts with partly filled leaves, which adds a little to the
// estimate.
const measuredRun = 2 << 20

// measurePart returns the size that one part adds to its key.
func measurePart(r Region, p *bulk.Put, now int64, volatile bool) (size bulk.Size, err error) {
	part, err := decodePart(p.Part)
	if err != nil {
		return size, err
	}
	// Add the part to the scratch collection, and measure how much that grows.
	before, after := *p.Part.Measured, cache.Value{Bytes: part.Text}
	if part.Kind != rdb.String {
		after = store.Stored(editFor(&part, before, export.Clock{Now: now, Ahead: p.Part.Ahead}).Value(), now)
		*p.Part.Measured = after
	}
	if after.Size() > measuredRun {
		*p.Part.Measured = cache.Value{}
	}
	size, err = r.SizeOf(p.Key, after, volatile, volatile)
	if !p.Part.Later {
		return size, err
	}
	added := bulk.Size{Bytes: int64(after.Size() - before.Size()), Memory: int64(len(part.Text))}
	if part.Kind != rdb.String {
		added.Memory = store.Weight("", &after) - store.Weight("", &before)
	}
	if size.Evictable > 0 {
		added.Evictable = added.Memory
	}
	return added, err
}

// takesParts reports whether a region is a database without a tier, which can hold collections of
// any size.
func takesParts(r Region) bool {
	d := r.Database()
	return d != nil && d.HasAllKeys()
}

// UsageOf returns the size and limits of a region for a bulk.Report. memory supplies the memory
// figures.
func UsageOf(r Region, memory bulk.Size) bulk.Usage {
	status := r.Status()
	u := bulk.Usage{Size: memory, MaxKeys: int64(status.MaxObjects), MaxBytes: r.MaxBytes()}
	u.Keys, u.Bytes = int64(status.Elements), status.Bytes
	u.Limit, u.KeyOverhead = r.OwnLimit(), store.KeyOverhead
	u.Marked = r.Marked()
	if u.Marked {
		u.Keys--
		u.Bytes -= int64(len(store.ImportMarker))
	}
	u.Remote = slices.ContainsFunc(status.Remotes, func(t cache.RemoteStatus) bool { return t.Stage == "" })
	takesKeys := slices.ContainsFunc(status.Remotes, func(t cache.RemoteStatus) bool { return t.Stage == string(backing.On) })
	u.Tiered = u.Remote || takesKeys || len(status.Disks) > 0
	if !u.Tiered {
		u.Lost = status.Stats.Evictions
	}
	for _, d := range status.Disks {
		u.Keys += int64(d.Elements + d.Queued)
		u.Lost += d.Lost + d.Evicted
	}
	return u
}
