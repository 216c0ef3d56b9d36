// SPDX-License-Identifier: Apache-2.0

package store

import "unsafe"

// A heapSpan is identified by its first page and its size class.
type heapSpan uint64

func (s heapSpan) class() uint16    { return uint16(s) }
func (s heapSpan) address() uintptr { return uintptr(s>>16) * pageSize }

// spanOf returns the span of an object. Only the first object begins at a page.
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

// A heapCensus is what a defragmentation knows of the heap's pages, by address / arenaSize. It is consulted for every
// value, so it is dense enough to stay in the processor's cache. And only the first value of a page has to be loaded.
type heapCensus map[uintptr]*[arenaSize / pageSize]heapPage

const arenaSize = 64 << 20

// A heapPage is the first of a span, or refers to that. Its class is 0 while none of its values is known.
type heapPage struct {
	class          uint16
	pagesFromStart uint8 // pages since the first

	// Of the span, in its first page.
	sparse bool // it is to be emptied
	values int32
}

// at returns nil for an address far from any that was entered.
func (c heapCensus) at(address uintptr) *heapPage {
	arena := c[address/arenaSize]
	if arena == nil {
		return nil
	}
	return &arena[address%arenaSize/pageSize]
}

func (c heapCensus) set(address uintptr, p heapPage) {
	if c.at(address) == nil {
		c[address/arenaSize] = new([arenaSize / pageSize]heapPage)
	}
	*c.at(address) = p
}

// addSpan notes a span, and that an address belongs to it. The runtime may have given these pages to another class since they were entered.
func (c heapCensus) addSpan(s heapSpan, address uintptr) {
	if c.find(s) == nil {
		c.set(s.address(), heapPage{class: s.class()})
	}
	if behind := (address - s.address()) / pageSize; behind > 0 {
		c.set(address, heapPage{class: s.class(), pagesFromStart: uint8(behind)})
	}
}

// find returns the first page of a span, or nil if that has not been entered.
func (c heapCensus) find(s heapSpan) *heapPage {
	first := c.at(s.address())
	if first == nil || first.class != s.class() || first.pagesFromStart > 0 {
		return nil
	}
	return first
}

// locate returns the first page of the span that has an address, or nil, and the offset of the address in it.
func (c heapCensus) locate(address uintptr) (first *heapPage, offset uintptr) {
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
func (c heapCensus) spans(yield func(*heapPage) bool) {
	for _, arena := range c {
		for i := range arena {
			if p := &arena[i]; p.class != 0 && p.pagesFromStart == 0 && !yield(p) {
				return
			}
		}
	}
}
