// SPDX-License-Identifier: Apache-2.0

package store

import (
	"unsafe"

	"lateral/cache"
)

// WarmAtOnce is how many keys Warm prefetches, at most.
const WarmAtOnce = 32

// warmBytes is how much of key and value is prefetched. Their length is not known before they are loaded.
const warmBytes = 128

// A shardLayout is the arrays of a shard, published whenever one of them is replaced.
type shardLayout struct {
	index    []uint32
	chunks   []*chunk
	slotMask uint32
}

// Warm prefetches what lookups of some keys need. A key's cell in the index, its entry and its
// bytes are three dependent cache misses, which are most of a lookup; here those of all keys
// overlap.
//
// It takes no locks, which would cost as much as it saves. Its racy reads are of single words,
// for which the memory model promises some written value, and only choose what to prefetch.
//
//go:norace
func (t *Table) Warm(keys []string) {
	var all [WarmAtOnce]struct {
		l    *shardLayout
		e    *Entry
		hash uint32
	}
	n := 0
	for _, key := range keys[:min(len(keys), WarmAtOnce)] {
		hash := t.Hash(key)
		if l := t.shard(hash).layout.Load(); l != nil {
			prefetch(uintptr(unsafe.Pointer(&l.index[int(hash)&(len(l.index)-1)])))
			all[n].l, all[n].hash = l, uint32(hash)
			n++
		}
	}
	for i := range n {
		all[i].e = all[i].l.firstCandidate(all[i].hash)
		if all[i].e != nil {
			prefetch(uintptr(unsafe.Pointer(all[i].e)))
		}
	}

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
	mask := uint32(len(l.index) - 1)
	for i := range uint32(32) {
		c := l.index[(hash+i)&mask]
		slot := c&l.slotMask - 1
		switch {
		case c == 0:
			return nil
		case (c^tagOf(hash))&^l.slotMask == 0 && int(slot/chunkSize) < len(l.chunks):
			return &l.chunks[slot/chunkSize].entries[slot%chunkSize]
		}
	}
	return nil
}
