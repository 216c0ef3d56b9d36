// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"
	"sync/atomic"
)

// A Notifier wakes the goroutines that wait for acknowledgements. Without subscribers, Wake costs
// only one atomic load.
type Notifier struct {
	waiting atomic.Int64
	mu      sync.Mutex    // guards news
	news    chan struct{} // closed and replaced when a peer has acknowledged more, or a link came or went
}

// Wake wakes the subscribers.
func (a *Notifier) Wake() {
	if a.waiting.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.news != nil {
		close(a.news)
		a.news = nil
	}
}

// Next returns a channel that the next Wake closes.
func (a *Notifier) Next() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.news == nil {
		a.news = make(chan struct{})
	}
	return a.news
}

// Subscribe registers a waiter. It must be called before Next, because Wake does nothing without
// subscribers.
func (a *Notifier) Subscribe() { a.waiting.Add(1) }

// Unsubscribe undoes Subscribe.
func (a *Notifier) Unsubscribe() { a.waiting.Add(-1) }
