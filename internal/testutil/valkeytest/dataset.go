// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"maps"
	"slices"
	"time"
)

// A dataset holds the keys of one master, and an undo log of their changes.
type dataset struct {
	hashes  map[string]map[string]string
	bytes   int // total size of all fields and values
	undos   []undo
	offset  int // counts the changes, like a replication offset
	history int // changes whenever offsets are reused, like a replication ID
}

// An undo holds what is needed to revert one change of a field.
type undo struct {
	at         time.Time
	offset     int // before the change
	key, field string
	value      *string // nil if the field was absent
}

func newDataset() *dataset { return &dataset{hashes: map[string]map[string]string{}, offset: 1} }

func (d *dataset) clone() *dataset {
	next := *d
	next.undos, next.hashes = slices.Clone(d.undos), map[string]map[string]string{}
	for key, hash := range d.hashes {
		next.hashes[key] = maps.Clone(hash)
	}
	return &next
}

// change sets a field, or with nil deletes it.
func (d *dataset) change(key, field string, value *string) {
	u := undo{at: time.Now(), offset: d.offset, key: key, field: field}
	if old, found := d.hashes[key][field]; found {
		u.value = &old
	}
	d.undos, d.offset = append(d.undos, u), d.offset+1
	d.set(key, field, value)
}

func (d *dataset) set(key, field string, value *string) {
	if d.hashes[key] == nil {
		d.hashes[key] = map[string]string{}
	}
	if old, found := d.hashes[key][field]; found {
		d.bytes -= len(field) + len(old)
	}
	if value == nil {
		delete(d.hashes[key], field)
	} else {
		d.hashes[key][field] = *value
		d.bytes += len(field) + len(*value)
	}
	if len(d.hashes[key]) == 0 {
		delete(d.hashes, key)
	}
}

func (d *dataset) remove(key string) {
	for field := range d.hashes[key] {
		d.change(key, field, nil)
	}
}

// offsetBefore returns the offset that the dataset had the given duration ago.
func (d *dataset) offsetBefore(last time.Duration) int {
	offset := d.offset
	for n := len(d.undos); n > 0 && time.Since(d.undos[n-1].at) < last; n-- {
		offset = d.undos[n-1].offset
	}
	return offset
}

// rewind reverts all changes after an offset, and starts a new history.
func (d *dataset) rewind(offset int) {
	for n := len(d.undos); n > 0 && d.undos[n-1].offset >= offset; n-- {
		u := d.undos[n-1]
		d.set(u.key, u.field, u.value)
		d.undos = d.undos[:n-1]
	}
	d.offset = offset
	d.history++
}
