// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"sync"
)

// Tasks are the goroutines of one kind of tier, until the node has left its cluster.
type Tasks struct {
	Life context.Context
	Stop context.CancelFunc

	mu    sync.Mutex // guards what follows
	ended bool
	runs  sync.WaitGroup
}

// Run runs a function; false if the node has ended.
func (ts *Tasks) Run(do func()) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.ended {
		return false
	}
	ts.runs.Go(do)
	return true
}

// End ends all, and returns when they have ended.
func (ts *Tasks) End() {
	ts.mu.Lock()
	ts.ended = true
	ts.mu.Unlock()
	ts.Stop()
	ts.runs.Wait()
}

// Start gives each task a goroutine until stop, unless the node has ended.
func (ts *Tasks) Start(list ...func(context.Context)) (stop context.CancelFunc) {
	life, stop := context.WithCancel(ts.Life)
	for _, task := range list {
		ts.Run(func() { task(life) })
	}
	return stop
}
