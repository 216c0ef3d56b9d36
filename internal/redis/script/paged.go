// SPDX-License-Identifier: Apache-2.0

package script

import "slices"

// A paged is a list that grows by fixed-size pages once it is long. A plain slice would need more
// than twice its size while it is being copied, in a single allocation that the meter would notice
// only afterwards.
type paged[T any] struct {
	head []T
	tail *pages[T] // the items after head; nil if there are none
}

type pages[T any] struct {
	all  []*[pageSize]T
	used int
}

const (
	pageSize = 1024
	longHead = 4 * pageSize // the length at which head stops growing, and new items go to pages
)

func (p *paged[T]) len() int {
	if p.tail == nil {
		return len(p.head)
	}
	return len(p.head) + p.tail.used
}

func (p *paged[T]) at(i int) *T {
	if i < len(p.head) {
		return &p.head[i]
	}
	after := uint(i - len(p.head))
	return &p.tail.all[after/pageSize][after%pageSize]
}

// reserve preallocates capacity for n items, up to longHead.
func (p *paged[T]) reserve(n int) {
	n = min(n, longHead)
	if n > cap(p.head) {
		p.head = slices.Grow(p.head, n-len(p.head))
	}
}

func (p *paged[T]) add(v T) {
	if len(p.head) < longHead {
		p.head = append(p.head, v)
		return
	}
	if p.tail == nil {
		p.tail = new(pages[T])
	}
	if p.tail.used%pageSize == 0 {
		p.tail.all = append(p.tail.all, new([pageSize]T))
	}
	p.tail.used++
	*p.at(p.len() - 1) = v
}

func (p *paged[T]) truncate(n int) {
	if n <= len(p.head) {
		clear(p.head[n:])
		p.head, p.tail = p.head[:n], nil
		return
	}
	t := p.tail
	t.used = n - len(p.head)
	last := (t.used - 1) / pageSize
	clear(t.all[last][t.used-last*pageSize:])
	t.all = slices.Delete(t.all, last+1, len(t.all))
}

// adjacent returns the longest prefix of the items in [from, to) that is contiguous in memory.
func (p *paged[T]) adjacent(from, to int) []T {
	if from < len(p.head) {
		return p.head[from:min(to, len(p.head))]
	}
	after := from - len(p.head)
	rest := p.tail.all[after/pageSize][after%pageSize:]
	return rest[:min(to-from, len(rest))]
}

// shiftUp moves each item in [from, to) up by one position.
func (p *paged[T]) shiftUp(from, to int) {
	carried := *p.at(from)
	for from < to {
		part := p.adjacent(from+1, to+1)
		last := part[len(part)-1]
		copy(part[1:], part)
		part[0], carried = carried, last
		from += len(part)
	}
}

// shiftDown moves each item in [from, to) down by one position.
func (p *paged[T]) shiftDown(from, to int) {
	for from < to {
		part := p.adjacent(from, to)
		*p.at(from - 1) = part[0]
		copy(part, part[1:])
		from += len(part)
	}
}
