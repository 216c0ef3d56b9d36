// SPDX-License-Identifier: Apache-2.0

package store

import (
	"unsafe"

	"lateral/cache"
	"lateral/internal/store/collection"
)

// An Image is the memory of a table at one moment. It shares the keys and values with the table, which
// copies one when it is next written, so it takes 48 bytes for each key.
type Image struct {
	table      *Table
	tombstones bool
	entries    []imageEntry
}

type imageEntry struct {
	data     *byte // see Entry.data
	attr     *cache.Attributes
	members  *collection.Collection
	time     uint64
	accessed int64
	length   uint32
	keyLen   uint32 // with the form in its highest byte
}

const imageFormShift = 24 // cache.MaxKey is far below that

// NewImage returns an empty image with room for the table, so that Take need not allocate.
func (t *Table) NewImage(tombstones bool) *Image {
	n := t.elements.Load()
	if tombstones {
		n += t.dead.Load()
	}
	entries := make([]imageEntry, n+n/32+64)
	const perPage = 4096 / int(unsafe.Sizeof(imageEntry{}))
	for i := 0; i < len(entries); i += perPage { // page faults would take longer than the copying
		entries[i].time = 1
	}
	return &Image{table: t, tombstones: tombstones, entries: entries[:0]}
}

// Take fills the image, and calls also, while no writer changes the table.
func (m *Image) Take(also func()) {
	t := m.table
	t.evicting.Lock()
	defer t.evicting.Unlock()
	for i := range t.shards {
		t.shards[i].rlock()
	}
	defer func() {
		for i := range t.shards {
			t.shards[i].mu.RUnlock()
		}
	}()
	for i := range t.shards {
		s := &t.shards[i]
		for slot := range s.used {
			m.add(s.at(slot))
		}
	}
	also()
}

func (m *Image) add(e *Entry) {
	if !e.hasVersion() {
		return
	}
	data, keyLen := e.data()
	if e.state != cache.Live {
		if m.tombstones {
			m.entries = append(m.entries, imageEntry{data: unsafe.StringData(data), length: keyLen, keyLen: keyLen})
		}
		return
	}
	members, _ := e.share().(*collection.Collection)
	m.entries = append(m.entries, imageEntry{data: unsafe.StringData(data), attr: e.Attr(), members: members, time: e.time, accessed: e.LastAccess(),
		length: uint32(e.dataLen()), keyLen: keyLen | uint32(e.form)<<imageFormShift})
}

// Each yields the elements, also those that have expired, until yield returns false. Their stamps have no
// writer. It also yields the keys of tombstones, if NewImage was asked for them.
func (m *Image) Each(yield func(*cache.Element) bool) {
	var e cache.Element
	for i := range m.entries {
		from := &m.entries[i]
		whole, keyLen := unsafe.String(from.data, from.length), from.keyLen&(1<<imageFormShift-1)
		e = cache.Element{Key: whole[:keyLen], Attr: from.attr, Stamp: cache.Stamp{Time: from.time}, Accessed: from.accessed}
		e.Value = cache.Value{Bytes: whole[keyLen:], Form: cache.Form(from.keyLen >> imageFormShift)}
		if from.members != nil {
			e.Value.Held = from.members
		} else if e.Value.Form == cache.FormCollection {
			e.Value = unpacked(e.Value.Bytes, e.Stamp)
		}
		e.State = cache.Live
		if from.attr == nil {
			e.State = cache.Tombstone
		}
		if !yield(&e) {
			return
		}
	}
}
