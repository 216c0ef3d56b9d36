// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"
)

// Requests tracks the pending requests of a protocol whose replies have type T.
type Requests[T any] struct {
	mu      sync.Mutex // guards what follows
	next    uint64
	waiting map[uint64]chan<- Response[T]
	// asked holds the request numbers awaiting a reply on each link, so that they fail when the
	// link closes.
	asked map[*Link]map[uint64]bool
}

// A Response is one peer's answer.
type Response[T any] struct {
	Value T
	Lost  *Link // set instead of Value if the link closed before the reply arrived
}

// NewRequests returns an empty request table for a mesh. It must be called before Run.
func NewRequests[T any](m *Mesh) *Requests[T] {
	g := &Requests[T]{waiting: map[uint64]chan<- Response[T]{}}
	m.On.LinkDown.Add(g.lost)
	return g
}

// Len returns the number of open requests plus the number of links with pending requests.
func (g *Requests[T]) Len() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.waiting) + len(g.asked)
}

// Open registers a new request and returns its number. answers must have capacity for one reply
// from each peer that will be asked.
func (g *Requests[T]) Open(answers chan<- Response[T]) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.next++
	g.waiting[g.next] = answers
	return g.next
}

// Expect must be called before a request is sent on link l. It returns false if the link has
// already closed.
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

// Close unregisters a request. Later replies to it are ignored.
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

// Deliver passes a peer's reply to the waiting request. It does not block, because the channel has
// capacity for one reply from each peer.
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

// lost fails the pending requests of a link that has closed.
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
