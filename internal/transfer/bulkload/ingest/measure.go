// SPDX-License-Identifier: Apache-2.0

package ingest

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulkload"
)

// Measure implements bulkload.Node.
func (w *Writer) Measure(p *bulkload.Put, merges bool) (size, replaced bulkload.Size, err error) {
	w.paceAllocations(p)
	r, value := w.Region(p.Region), p.Value
	if value.Form >= changelog.FormOperations { // such a value is limited only by memory
		value = cache.Value{}
	}
	if err := r.Validate(cache.Command{Op: cache.Put, Key: p.Key, Value: value}); err != nil {
		return size, replaced, err
	}

	volatile := p.Expires != 0 || store.IsVolatile(r.Attributes())
	measure := func(stored cache.Value) { size, err = r.SizeOf(p.Key, stored, volatile, volatile) }
	switch operations := p.Value.Bytes; p.Value.Form {
	case changelog.FormOperations:
		replay := func(c *collection.Collection) error { return c.Replay(operations) }
		store.Build(collection.KindOfOperations(operations), replay, func(c *collection.Collection) { measure(c.Value()) })
	case cache.FormCollection:
		measure(store.Stored(p.Value, w.Process.Now()))
	default:
		measure(cache.Value{Bytes: p.Value.Bytes})
	}
	if p.Later {
		size.Keys, size.Bytes = 0, size.Bytes-int64(len(p.Key))
	}
	if !merges {
		return size, replaced, err
	}
	if old, found := r.Peek(w.Process.Now(), p.Key); found {
		replaced, _ = r.SizeOf(p.Key, old.Value, store.IsVolatile(old.Attr), false) // a lower bound for the old element's size
	}
	return size, replaced, err
}

// UsageOf returns the size and limits of a region for a bulkload.Report. memory supplies the memory
// figures.
func UsageOf(r Region, memory bulkload.Size) bulkload.Usage {
	status := r.Status()
	u := bulkload.Usage{Size: memory, MaxKeys: int64(status.MaxObjects), MaxBytes: r.MaxBytes()}
	u.Keys, u.Bytes = int64(status.Elements), status.Bytes
	u.Limit, u.KeyOverhead = r.OwnLimit(), store.KeyOverhead
	if d := r.Database(); d != nil && d.HasAllKeys() {
		u.Stages, u.Stage = true, d.Dataset().Stage()
	}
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
