// SPDX-License-Identifier: Apache-2.0

package store

import (
	"unsafe"

	"lateral/internal/base/cache"
)

// WarmAtOnce is the maximum number of keys that one call to Warm prefetches.
const WarmAtOnce = 32

// warmBytes is how many bytes of key and value are prefetched. Their real length is unknown until
// they are loaded.
const warmBytes = 128

// A shardLayout lets Warm read a shard's arrays without a lock. A new one is published whenever the
// index or the chunk list is replaced.
type shardLayout struct {
	index  hashIndex
	chunks []*chunk
}

// Warm prefetches the memory that lookups of keys will need. Most of a lookup's time goes to three
// dependent cache misses: the index cell, the entry, and the entry's bytes. Warm overlaps these
// misses across all the keys.
//
// It takes no locks, which would cost as much as prefetching saves. Its racy reads are single
// words, for which the memory model guarantees some previously written value, and they only
// determine what to prefetch.
//
//go:norace
func (t *Table) Warm(keys []string) {
	var all [WarmAtOnce]struct {
		l    *shardLayout
		e    *Entry
		hash uint32
	}
	// Stage 1: the index cells.
	n := 0
	for _, key := range keys[:min(len(keys), WarmAtOnce)] {
		hash := t.Hash(key)
		if l := t.shard(hash).layout.Load(); l != nil {
			prefetch(uintptr(unsafe.Pointer(&l.index.cells[int(hash)&(len(l.index.cells)-1)])))
			all[n].l, all[n].hash = l, uint32(hash)
			n++
		}
	}
	// Stage 2: the entries.
	for i := range n {
		all[i].e = all[i].l.firstCandidate(all[i].hash)
		if all[i].e != nil {
			prefetch(uintptr(unsafe.Pointer(all[i].e)))
		}
	}

	// Stage 3: the keys and values. For a large collection, also prefetch its entry's traits.
	for i := range n {
		if e := all[i].e; e != nil {
			for at := uintptr(0); at < warmBytes; at += 64 {
				prefetch(uintptr(unsafe.Pointer(e.head)) + at)
			}
			if t := e.traits; t != nil && t.extra != nil && t.form == cache.FormCollection {
				prefetch(uintptr(unsafe.Pointer(t)))

			}
		}
	}

}

// firstCandidate returns the entry that find would compare first, or nil.
//
//go:norace
func (l *shardLayout) firstCandidate(hash uint32) *Entry {
	mask := l.index.mask()
	for i := range uint32(32) {
		c := l.index.cells[(hash+i)&mask]
		slot := l.index.slotIn(c)
		switch {
		case c == 0:
			return nil
		case l.index.mayMatch(c, hash) && int(slot/chunkSize) < len(l.chunks):
			return &l.chunks[slot/chunkSize].entries[slot%chunkSize]
		}
	}
	return nil
}
