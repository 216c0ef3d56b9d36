// SPDX-License-Identifier: Apache-2.0

package tierimport

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
)

// An Import loads the tiers of one node. It is not safe for concurrent use.
type Import struct {
	process    *nodeenv.Process
	hasFiles   bool // the node keeps data files
	isDatabase func(region string) bool
	tiers      []*tier
	databases  map[string]*database // those with a tier or with records, by region
	targets    map[string]*target   // the results of Target, by region
	snapshot   uint64               // the number of the newest snapshot, or 0
	// crashed is set if the data files end in a crash, and their databases were ordered. Only then does
	// every deletion have a record of its own, so that a key which the tier lacks can be kept.
	crashed bool
}

func (im *Import) database(region string) *database {
	if im.databases[region] == nil {
		im.databases[region] = &database{mentions: map[uint64]mention{}}
	}
	return im.databases[region]
}

// A target is the persist.Target of a database with a tier.
type target struct {
	persist.Target
	replay
}

func (t *target) Restore(kind byte, c *cache.Change) error { return t.apply(t.Target.Restore, kind, c) }
func (t *target) Salvage(kind byte, c *cache.Change) error { return t.apply(t.Target.Salvage, kind, c) }

// Target returns the target that must receive a region's records in place of plain, which stores them
// in table. im may be nil. Call it for each of Regions before Load, even if the region has no records.
func (im *Import) Target(region string, table *store.Table, plain persist.Target) persist.Target {
	if im == nil || !slices.Contains(im.Regions(), region) {
		return plain
	}
	if im.targets[region] == nil {
		d := im.databases[region]
		// The records are read again from the start, so forget what the later ones have said.
		clear(d.mentions)
		hasFile := slices.ContainsFunc(d.tiers, func(t *tier) bool { return t.Exists() })
		im.targets[region] = &target{plain, replay{database: d, table: table, mayLackQueue: im.crashed && hasFile}}
	}
	return im.targets[region]
}

// each calls visit for each key that only a tier has, after the records have been applied.
func (im *Import) each(now int64, region string, visit func(e *cache.Element) error) error {
	t := im.targets[region]
	if t == nil {
		return nil
	}
	if t.failure != nil {
		return t.failure
	}
	return t.eachMissing(now, t.has, visit)
}

// Load adds the keys that only the tiers have to the databases, after the records have been applied. It
// returns a Refusal if the keys exceed the limits, and the node must not start then.
func (im *Import) Load(now int64, limits Limits) error {
	added := 0
	for _, region := range slices.Sorted(maps.Keys(im.targets)) {
		t := im.targets[region]
		err := im.each(now, region, func(e *cache.Element) error {
			if limits.Data > 0 && t.table.Budget().Used() > limits.Data {
				return im.refuseMemory(limits, 0)
			}
			t.added++
			return restoreFunc(t.Target.Restore).store(*e)
		})
		if err != nil {
			return err
		}
		t.added += len(t.unconfirmed)
		added += t.added
	}
	for _, region := range slices.Sorted(maps.Keys(im.targets)) {
		table := im.targets[region].table
		if added > 0 && limits.Data > 0 && table.Budget().Used() > limits.Data {
			return im.refuseMemory(limits, table.Budget().Used())
		}
		keys, _, bytes := table.Counts()
		if err := im.checkDatabase(region, limits, usage{keys: int64(keys), bytes: bytes}); err != nil && im.targets[region].added > 0 {
			return err
		}
	}
	return nil
}

// Begin writes the markers. It must be called before the store of the data files is started.
func (im *Import) Begin() error {
	for _, t := range im.tiers {
		// Keep the marker of a tier that an earlier start has saved, or the tier would be loaded again.
		if !t.Exists() {
			continue
		}
		text, _ := json.Marshal(marker{t.LastUsed.UnixMilli(), im.snapshot, im.crashed})
		if err := vfs.ReplaceFile(vfs.OS{}, t.markerPath(), text); err != nil {
			return fmt.Errorf("the disk tier of %s cannot be imported: %w", textfmt.Region(t.region), err)
		}
	}
	return nil
}

// Commit saves the databases in files, which may be nil, and then retires the tiers. It must be called
// before the databases change.
func (im *Import) Commit(files *persist.Store) error {
	if files != nil {
		if err := files.SaveUnlogged(); err != nil {
			return fmt.Errorf("the keys of the disk tiers cannot be saved in %s: %w", im.process.DataDir(), err)
		}
	}
	for _, t := range im.tiers {
		if err := t.Retire(); err != nil {
			return fmt.Errorf("the disk tier of %s cannot be renamed: %w", textfmt.Region(t.region), err)
		}
		os.Remove(t.markerPath()) // A marker that stays has no effect.
		im.process.Log.Info("the database no longer has a disk tier, whose directory can be removed", "region", t.region,
			"keys_added", im.databases[t.region].added, "dir", filepath.Dir(t.Path))
	}
	return nil
}

// Regions returns the sorted names of the databases that have a tier.
func (im *Import) Regions() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(im.databases)), func(name string) bool { return len(im.databases[name].tiers) == 0 })
}

// Close closes the tiers' files. im may be nil.
func (im *Import) Close() {
	if im == nil {
		return
	}
	for _, t := range im.tiers {
		if t.File != nil {
			t.Close()
		}
	}
}
