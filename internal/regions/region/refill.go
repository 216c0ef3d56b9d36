// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// A Refill takes the records of a region in steps. No write runs between Begin and End.
type Refill interface {
	Journal
	Begin(region string)
	End()
	Flush() error
}

// Export passes all that the region holds to a refill.
func (r *Region) Export(to Refill) error {
	var others []cache.Element
	to.Begin(r.settings.Name)
	defer to.End()
	for _, e := range r.merge.Ranges() {
		op, name, _ := cache.SplitFloor(e.Key)
		to.Append(recordRange, r.aux.removal(op, name, e.Stamp))
	}
	visit := func(e *store.Entry) { others = r.snapshotEntry(e, to, others) }
	return r.mem.Walk(visit, func() error {
		to.End()
		defer to.Begin(r.settings.Name)
		err := r.exportElements(to, others)
		others = others[:0]
		return err
	})
}

// ExportSpooled passes on the first of some keys that a disk has listed after Export, and returns the rest. A key
// that has left the disk meanwhile was written, and the log has all of it.
func (r *Region) ExportSpooled(to Refill, keys []string) (rest []string, err error) {
	const stepKeys, stepBytes = 32, 256 << 10 // writers wait meanwhile
	var elements []cache.Element
	to.Begin(r.settings.Name)
	for size := 0; len(keys) > 0 && len(elements) < stepKeys && size < stepBytes; keys = keys[1:] {
		rec, found := r.mem.Lookup(keys[0])
		e := rec.SharedElement()
		if !found {
			e, found = r.diskCopy(keys[0])
		}
		if found && !e.Stamp.IsZero() {
			elements, size = append(elements, e), size+e.Value.Size()
		}
	}
	to.End()
	return keys, r.exportElements(to, elements)
}

func (r *Region) exportElements(to Refill, elements []cache.Element) error {
	for _, e := range elements {
		if e.State == cache.Forgotten {
			continue
		}
		if err := r.appendPaced(to, e, to.Flush); err != nil {
			return err
		}
	}
	return to.Flush()
}

// Import stores a record of Export in a region that is in use. The journal gets nothing.
func (r *Region) Import(now int64, kind byte, c *cache.Change) error {
	if r.tiered && (kind == recordStored || (kind == recordEffect && c.Replaced.IsZero())) { // not between the parts of a collection
		r.mem.Evict()
	}
	r.pace(c)
	if r.mem.Budget().OverCeiling(false) {
		return fmt.Errorf("%w; raise the maxmemory of this host", cache.ErrMemory)
	}
	return r.restore(now, kind, c, ofRefill)
}

// EndImport follows the last record.
func (r *Region) EndImport() {
	r.partials.refilling.Store(false)
	if r.tiered {
		r.mem.Evict()
	}
}

// Reset leaves no trace of any key or removal in memory. Peers and the journal get nothing.
func (r *Region) Reset() {
	r.dropRange(cache.RemoveAll, "")
	r.merge.Rewind(0)
	r.parts.drop()
	r.partials.dropped.Store(false)
	r.partials.refilling.Store(true)
	r.watchers.Doubt()
}
