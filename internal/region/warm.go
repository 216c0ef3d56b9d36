// SPDX-License-Identifier: Apache-2.0

package region

import "unsafe"

// WarmAtOnce is how many keys Warm looks at, at most.
const WarmAtOnce = 32

// A layout is the arrays of a shard, published whenever one of them grows.
type layout struct {
	index  []uint32
	chunks []*chunk
}

// Warm prefetches what lookups of some keys need. A key's cell in the index, its entry and its
// bytes are three dependent cache misses, which are most of a lookup; here those of all keys
// overlap.
//
// It takes no locks, which would cost as much as it saves. Its racy reads are of single words,
// for which the memory model promises some written value, and only choose what to prefetch.
//
//go:norace
func (r *Region) Warm(keys []string) {
	var all [WarmAtOnce]struct {
		l    *layout
		e    *entry
		hash uint32
	}
	n := 0
	for _, key := range keys[:min(len(keys), WarmAtOnce)] {
		hash := hashOf(key, r.seed)
		if l := r.mem.shard(hash).layout.Load(); l != nil {
			prefetch(uintptr(unsafe.Pointer(&l.index[int(hash)&(len(l.index)-1)])))
			all[n].l, all[n].hash = l, uint32(hash)
			n++
		}
	}
	for i := range n {
		if all[i].e = all[i].l.likely(all[i].hash); all[i].e != nil {
			prefetch(uintptr(unsafe.Pointer(all[i].e)))
		}
	}
	for i := range n {
		if e := all[i].e; e != nil {
			if prefetch(uintptr(unsafe.Pointer(e.data))); e.dataLen > 64 {
				prefetch(uintptr(unsafe.Pointer(e.data)) + 64)
			}
		}
	}
}

// likely returns the entry that find would compare first, or nil.
//
//go:norace
func (l *layout) likely(hash uint32) *entry {
	mask := uint32(len(l.index) - 1)
	for i := range uint32(32) {
		switch c := l.index[(hash+i)&mask]; {
		case c == 0:
			return nil
		case (c^hash)&^mask == 0 && int((c&mask-1)/chunkSize) < len(l.chunks):
			return &l.chunks[(c&mask-1)/chunkSize].entries[(c&mask-1)%chunkSize]
		}
	}
	return nil
}
