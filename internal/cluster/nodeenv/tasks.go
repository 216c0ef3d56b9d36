// SPDX-License-Identifier: Apache-2.0

package nodeenv

import (
	"context"
	"sync"
)

// Tasks is a group of goroutines that serve one kind of tier, such as disks. They keep running
// until the node has left its cluster.
type Tasks struct {
	Life context.Context
	Stop context.CancelFunc

	mu    sync.Mutex // guards what follows
	ended bool
	runs  sync.WaitGroup
}

// Run starts do on a new goroutine. It returns false without doing so if End has been called.
func (ts *Tasks) Run(do func()) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.ended {
		return false
	}
	ts.runs.Go(do)
	return true
}

// End cancels all tasks, and waits for them to return.
func (ts *Tasks) End() {
	ts.mu.Lock()
	ts.ended = true
	ts.mu.Unlock()
	ts.Stop()
	ts.runs.Wait()
}

// Start runs each function in list on its own goroutine, unless End has been called. Calling stop
// cancels their context.
func (ts *Tasks) Start(list ...func(context.Context)) (stop context.CancelFunc) {
	life, stop := context.WithCancel(ts.Life)
	for _, task := range list {
		ts.Run(func() { task(life) })
	}
	return stop
}
