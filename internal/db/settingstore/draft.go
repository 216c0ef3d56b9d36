// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"maps"
	"slices"
)

// A Draft is a private copy of the settings, with changes that are not in force yet. A transaction cannot wait
// for the disks while it runs, so it changes a Draft, and stores the changes afterwards with Lock.Put.
type Draft struct {
	*Store  // the settings with the changes applied; it has no file and no peers
	changes map[string]Entry
}

// Draft returns a copy of the current settings.
func (s *Store) Draft() *Draft {
	d := &Draft{Store: New(Config{}), changes: map[string]Entry{}}
	d.entries.Store(s.entries.Load())
	return d
}

// Put applies the entries to the draft. It fails with ErrFull if the settings would become too large.
func (d *Draft) Put(entries ...Entry) error {
	if _, err := d.put(&Lock{branch: d.branch()}, entries, false); err != nil {
		return err
	}
	for _, e := range entries {
		d.changes[e.Name] = e
	}
	return nil
}

// Written returns the last entry that was put for each name, sorted by name.
func (d *Draft) Written() (entries []Entry) {
	for _, name := range slices.Sorted(maps.Keys(d.changes)) {
		entries = append(entries, d.changes[name])
	}
	return entries
}
