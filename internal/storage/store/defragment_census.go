// SPDX-License-Identifier: Apache-2.0

package store

import "unsafe"

// A heapSpan identifies a span of the Go heap, that is, a run of pages holding objects of one size
// class. The upper bits are the number of the first page, and the lower 16 bits are the size class
// in bytes.
type heapSpan uint64

func (s heapSpan) class() uint16    { return uint16(s) }
func (s heapSpan) address() uintptr { return uintptr(s>>16) * pageSize }

// spanOf returns the span that contains object, whose size class is given in bytes, or 0 if it
// finds none. It searches backwards for a page boundary that is a whole number of objects away,
// because only the first object of a span starts at a page boundary.
func spanOf(object unsafe.Pointer, class int64) heapSpan {
	const longest = 10 * pageSize
	address, size := uintptr(object), uintptr(class)
	for offset := address % pageSize; offset < longest; offset += pageSize {
		if offset%size == 0 {
			return heapSpan((address-offset)/pageSize)<<16 | heapSpan(class)
		}
	}
	return 0
}

func spanOfBytes(memory []byte) heapSpan {
	return spanOf(unsafe.Pointer(&memory[0]), allocated(len(memory)))
}

// A heapCensus records what a defragmentation has learned about the heap's pages. The census is
// consulted for every value, so it is kept small enough to stay in the CPU cache. Once a page is
// recorded, the other values in that page can be counted from their addresses, without being loaded.
type heapCensus struct {
	// arenas is a hash table with chaining, indexed by the low bits of address / arenaSize. A heap is
	// usually contiguous, so its arenas rarely collide. A Go map would double the time of a pass.
	arenas [256]*heapArena
}

const arenaSize = 64 << 20

// A heapArena holds the records for arenaSize bytes of the heap.
type heapArena struct {
	number uintptr // address / arenaSize
	pages  *[arenaSize / pageSize]heapPage
	next   *heapArena
}

func (c *heapCensus) chainOf(address uintptr) **heapArena {
	return &c.arenas[address/arenaSize%uintptr(len(c.arenas))]
}

// A heapPage describes one page of the heap. Its class is 0 until a value has been found in the
// page.
type heapPage struct {
	class          uint16
	pagesFromStart uint8 // distance to the first page of the span

	// The following fields describe the whole span, and are valid only in its first page.
	sparse bool // the span was chosen to be emptied
	values int32
}

// at returns the page that contains address, or nil if no page of the same arena has been recorded.
func (c *heapCensus) at(address uintptr) *heapPage {
	for arena := *c.chainOf(address); arena != nil; arena = arena.next {
		if arena.number == address/arenaSize {
			return &arena.pages[address%arenaSize/pageSize]
		}
	}
	return nil
}

// addArena allocates the records for the pages of the arena that contains address, if necessary.
func (c *heapCensus) addArena(address uintptr) {
	if c.at(address) == nil {
		chain := c.chainOf(address)
		*chain = &heapArena{address / arenaSize, new([arenaSize / pageSize]heapPage), *chain}
	}
}

func (c *heapCensus) set(address uintptr, p heapPage) {
	c.addArena(address)
	*c.at(address) = p
}

// addSpan records the span s, and that the page containing address belongs to s. It overwrites
// earlier records, because the runtime may have reassigned the pages to another size class in the
// meantime.
func (c *heapCensus) addSpan(s heapSpan, address uintptr) {
	if c.find(s) == nil {
		c.set(s.address(), heapPage{class: s.class()})
	}
	if behind := (address - s.address()) / pageSize; behind > 0 {
		c.set(address, heapPage{class: s.class(), pagesFromStart: uint8(behind)})
	}
}

// find returns the first page of s, or nil if s has not been recorded.
func (c *heapCensus) find(s heapSpan) *heapPage {
	first := c.at(s.address())
	if first == nil || first.class != s.class() || first.pagesFromStart > 0 {
		return nil
	}
	return first
}

// locate returns the first page of the span that contains address, and the offset of address within
// the span. The page is nil if the span is unknown.
func (c *heapCensus) locate(address uintptr) (first *heapPage, offset uintptr) {
	p := c.at(address)
	if p == nil || p.class == 0 {
		return nil, 0
	}
	offset = address%pageSize + uintptr(p.pagesFromStart)*pageSize
	if p.pagesFromStart == 0 {
		return p, offset
	}
	return c.find(heapSpan((address-offset)/pageSize)<<16 | heapSpan(p.class)), offset
}

// spans yields the first page of each span.
func (c *heapCensus) spans(yield func(*heapPage) bool) {
	for _, arena := range &c.arenas {
		for ; arena != nil; arena = arena.next {
			for i := range arena.pages {
				if p := &arena.pages[i]; p.class != 0 && p.pagesFromStart == 0 && !yield(p) {
					return
				}
			}
		}
	}
}
