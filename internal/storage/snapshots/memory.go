// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"errors"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A Memory is a point-in-time snapshot of a region's memory and disks.
type Memory struct {
	memory *store.Snapshot
	spool  *Spool
	disks  []Disk

	// Disks, if set, is called by Take, and returns snapshots of the region's disk tiers.
	Disks   func() []Disk
	Check   func() error // if set, is called by Take; an error fails the snapshot
	failure error
}

// A prefixSink spools only the keys that start with prefix.
type prefixSink struct {
	*Spool
	prefix string
}

func (s prefixSink) Add(e *cache.Element) {
	if cache.HasPrefix(e.Key, s.prefix) {
		s.Spool.Add(e)
	}
}

// A Disk is a snapshot of a disk tier.
type Disk interface {
	Detach() error
	Each(now int64, yield func(*cache.Element) bool) error
	Close()
}

// OfTable prepares a snapshot of a table. Of the keys in memory, it copies only those that start with
// prefix. The caller must ignore all other keys, which may come from a disk. If tiered is set, the
// snapshot also records the keys that hide a tier's copy.
func OfTable(table *store.Table, to *Spool, prefix string, tiered bool) *Memory {
	return &Memory{memory: table.NewSnapshot(prefixSink{to, prefix}, tiered), spool: to}
}

// Take captures memory and the disks at the same instant. Otherwise an element that moved between
// them could be missing from both.
func (i *Memory) Take() {
	if i.Check != nil {
		i.failure = i.Check()
	}
	i.memory.Take(func() {
		if i.Disks != nil {
			i.disks = i.Disks()
		}
	})
}

func (i *Memory) Detach() (err error) {
	if i.failure != nil {
		return i.failure
	}
	for _, d := range i.disks {
		err = errors.Join(err, d.Detach())
	}
	return errors.Join(err, i.memory.Copy())
}

func (i *Memory) Each(now int64, yield func(*cache.Element) bool) error {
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
			more = !LivesAt(e, now) || yield(e)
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

func (i *Memory) Close() {
	i.memory.Close()
	i.spool.Close()
	for _, d := range i.disks {
		d.Close()
	}
}
