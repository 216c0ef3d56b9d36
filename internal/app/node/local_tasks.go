// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"sync"
)

// tasks are the goroutines of one kind of tier, until the node has left its cluster.
type tasks struct {
	life context.Context
	stop context.CancelFunc

	mu    sync.Mutex // guards what follows
	ended bool
	runs  sync.WaitGroup
}

// run runs a function; false if the node has ended.
func (ts *tasks) run(do func()) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.ended {
		return false
	}
	ts.runs.Go(do)
	return true
}

// end ends all, and returns when they have ended.
func (ts *tasks) end() {
	ts.mu.Lock()
	ts.ended = true
	ts.mu.Unlock()
	ts.stop()
	ts.runs.Wait()
}

// start gives each task a goroutine until stop, unless the node has ended.
func (ts *tasks) start(list ...func(context.Context)) (stop context.CancelFunc) {
	life, stop := context.WithCancel(ts.life)
	for _, task := range list {
		ts.run(func() { task(life) })
	}
	return stop
}
