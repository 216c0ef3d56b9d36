// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"
)

// Requests are the pending requests of a protocol whose answers have type T.
type Requests[T any] struct {
	mu      sync.Mutex // guards what follows
	next    uint64
	waiting map[uint64]chan<- Response[T]
	asked   map[*Link]map[uint64]bool // so that the end of a link ends its pending requests
}

// A Response is one peer's answer.
type Response[T any] struct {
	Value T
	Lost  *Link // set instead of Value: the link of the request has ended
}

// NewRequests is called before Run.
func NewRequests[T any](m *Mesh) *Requests[T] {
	g := &Requests[T]{waiting: map[uint64]chan<- Response[T]{}}
	m.On.LinkDown.Add(g.lost)
	return g
}

// Len counts the requests that are open, and the links on which they were sent.
func (g *Requests[T]) Len() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.waiting) + len(g.asked)
}

// Open returns the number of a new request. answers has room for one of each peer.
func (g *Requests[T]) Open(answers chan<- Response[T]) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.next++
	g.waiting[g.next] = answers
	return g.next
}

// Expect is called before a request is sent on a link. It returns false if that has ended.
func (g *Requests[T]) Expect(l *Link, number uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-l.done:
		return false
	default:
	}
	if g.asked == nil {
		g.asked = map[*Link]map[uint64]bool{}
	}
	if g.asked[l] == nil {
		g.asked[l] = map[uint64]bool{}
	}
	g.asked[l][number] = true
	return true
}

// Close ends a request.
func (g *Requests[T]) Close(number uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.waiting, number)
	for l, numbers := range g.asked {
		delete(numbers, number)
		if len(numbers) == 0 {
			delete(g.asked, l)
		}
	}
}

// Deliver passes an answer on; the channel has capacity for one answer of each peer.
func (g *Requests[T]) Deliver(l *Link, number uint64, a T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.asked[l][number] {
		return // too late, or never asked
	}
	delete(g.asked[l], number)
	if c := g.waiting[number]; c != nil {
		c <- Response[T]{Value: a}
	}
}

// Unanswered returns the links on which an answer is still expected.
func (g *Requests[T]) Unanswered(number uint64) (links []*Link) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for l, numbers := range g.asked {
		if numbers[number] {
			links = append(links, l)
		}
	}
	return links
}

// lost answers the pending requests of a link that has ended.
func (g *Requests[T]) lost(l *Link) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for number := range g.asked[l] {
		if c := g.waiting[number]; c != nil {
			c <- Response[T]{Lost: l}
		}
	}
	delete(g.asked, l)
}
