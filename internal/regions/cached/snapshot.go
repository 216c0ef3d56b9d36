// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"errors"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/snapshots"
	"lateral/internal/storage/store"
)

// ExportDisks exports the keys that are on the region's disks, and is called after Dataset.Export.
// It skips keys written after the call began. Those writes are in the journal, either whole or as
// changes to exported values.
func (m *Region) ExportDisks(to journal.Output) (err error) {
	const piece = 1024
	end := m.Process.Clock.Next(m.Process.Now()).UnixMilli()
	for _, d := range m.Disks {
		for at := int64(0); at <= end && err == nil; {
			var listed []disk.KeyTime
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

// exportSpooled exports one batch from the start of keys, which a disk has listed, and returns the
// remaining keys. It prefers the version in memory. A key that is found in neither place is
// skipped, because it has been changed since the listing and the log holds that change.
func (m *Region) exportSpooled(to journal.Output, keys []string) (rest []string, err error) {
	const stepKeys, stepBytes = 32, 256 << 10 // small, because writers wait during each batch
	var elements []cache.Element
	to.Begin(m.Region.Name())
	for size := 0; len(keys) > 0 && len(elements) < stepKeys && size < stepBytes; keys = keys[1:] {
		rec, found := m.Region.Table().Lookup(keys[0])
		e := rec.SharedElement()
		if !found {
			e, found = m.Region.Dataset().History.OnDisk(keys[0])
		}
		if found && !e.Stamp.IsZero() {
			elements, size = append(elements, e), size+e.Value.Size()
		}
	}
	to.End()
	return keys, m.Region.Dataset().ExportElements(to, elements...)
}

// A memorySnapshot is a point-in-time snapshot of a region's memory and disks.
type memorySnapshot struct {
	region *Region
	memory *store.Snapshot
	spool  *snapshots.Spool
	disks  []*disk.Snapshot

	Check   func() error // if set, is called by Take; an error fails the snapshot
	failure error
}

// A prefixSink spools only the keys that start with prefix.
type prefixSink struct {
	*snapshots.Spool
	prefix string
}

func (s prefixSink) Add(e *cache.Element) {
	if cache.HasPrefix(e.Key, s.prefix) {
		s.Spool.Add(e)
	}
}

// NewSnapshot prepares a snapshot of the region. Of the keys in memory, it copies only those that
// start with prefix. The caller must ignore all other keys, which may come from a disk.
func (m *Region) NewSnapshot(prefix string) *memorySnapshot {
	to := snapshots.NewSpool(m.Process.StateDir, m.Process.Limiter.Limit.Load(), m.Process.Limiter.Budget)
	return &memorySnapshot{region: m, memory: m.Region.NewSnapshot(prefixSink{to, prefix}), spool: to}
}

// Take captures memory and the disks at the same instant. Otherwise an element that moved between
// them could be missing from both.
func (i *memorySnapshot) Take() {
	if i.Check != nil {
		i.failure = i.Check()
	}
	i.memory.Take(func() {
		for _, d := range i.region.Disks {
			i.disks = append(i.disks, d.Snapshot())
		}
	})
}

func (i *memorySnapshot) Detach() (err error) {
	if i.failure != nil {
		return i.failure
	}
	for _, d := range i.disks {
		err = errors.Join(err, d.Detach())
	}
	return errors.Join(err, i.memory.Copy())
}

func (i *memorySnapshot) Each(now int64, yield func(*cache.Element) bool) error {
	earlier := map[string]bool{} // keys already seen in memory or on an earlier disk
	more := true
	visit := func(hides bool) func(*cache.Element) bool {
		return func(e *cache.Element) bool {
			if earlier[e.Key] {
				return true
			}
			if hides {
				earlier[strings.Clone(e.Key)] = true
			}
			more = !snapshots.LivesAt(e, now) || yield(e)
			return more
		}
	}
	if err := i.spool.Each(visit(len(i.disks) > 0)); err != nil {
		return err
	}
	for n := 0; n < len(i.disks) && more; n++ {
		if err := i.disks[n].Each(now, visit(n+1 < len(i.disks))); err != nil {
			return err
		}
	}
	return nil
}

func (i *memorySnapshot) Close() {
	i.memory.Close()
	i.spool.Close()
	for _, d := range i.disks {
		d.Close()
	}
}
