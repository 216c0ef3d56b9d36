// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/commands"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/journal"
)

// In an ordered region with a tier each host evicts for itself. A follower's disk has what its memory has evicted,
// unless it has lost some. A remote tier is written by the primary, in the background, and so may be behind.

// exportDisks follows Dataset.Export. What is written later is in the log, whole or as a change of what was sent.
func (m *memoryEngine) exportDisks(to journal.Output) (err error) {
	const piece = 1024
	end := m.n.clock.Next(m.n.now()).UnixMilli()
	for _, d := range m.disks {
		for at := int64(0); at <= end && err == nil; {
			var listed []disk.Dated
			listed, at = d.Since(at, piece)
			keys := make([]string, len(listed))
			for i, k := range listed {
				keys[i] = k.Key
			}
			for len(keys) > 0 && err == nil {
				keys, err = m.exportSpooled(to, keys)
			}
		}
	}
	return err
}

// exportSpooled passes on the first of some keys that a disk has listed, and returns the rest. A key that has left the
// disk meanwhile was written, and the log has all of it.
func (m *memoryEngine) exportSpooled(to journal.Output, keys []string) (rest []string, err error) {
	const stepKeys, stepBytes = 32, 256 << 10 // writers wait meanwhile
	var elements []cache.Element
	to.Begin(m.Name())
	for size := 0; len(keys) > 0 && len(elements) < stepKeys && size < stepBytes; keys = keys[1:] {
		rec, found := m.Table().Lookup(keys[0])
		e := rec.SharedElement()
		if !found {
			e, found = m.Dataset().History.OnDisk(keys[0])
		}
		if found && !e.Stamp.IsZero() {
			elements, size = append(elements, e), size+e.Value.Size()
		}
	}
	to.End()
	return keys, m.Dataset().ExportElements(to, elements...)
}

// awaitDisks paces a writer, since the queue of a disk is bounded.
func (m *memoryEngine) awaitDisks(patience time.Duration) {
	for _, d := range m.disks {
		if d.Crowded() {
			ctx, cancel := context.WithTimeout(m.n.life, patience)
			d.Flush(ctx) // a disk that fails counts its losses
			cancel()
		}
	}
}

// needsPrimary reports whether only the primary can answer for a key that memory lacks.
func (m *memoryEngine) needsPrimary() bool {
	if m.order == nil || !m.hasTiers() || !m.order.Follows() {
		return false
	}
	return len(m.tiers) > 0 || m.Backing() != nil || m.db.DroppedPartial() || slices.ContainsFunc(m.disks, func(d *regionDisk) bool {
		st := d.Status()
		return !st.Works || st.Lost+st.Evicted+st.Harmed+st.Failures > 0
	})
}

func (m *memoryEngine) findAtPrimary(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := commands.Forward(ctx, m.order, m.Name(), &cache.Command{Op: cache.Get, Key: key})
	return rep.Element, rep.Found, err
}
