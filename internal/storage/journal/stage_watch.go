// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
)

// A merge must not undo any removal since its command connected, but a stage exists only from the
// beginning of the build, and a load in place blocks clients before it has one. So the importing host
// watches the removals itself, and skips the affected keys while it reads the file. That host has all
// keys, so it has applied every removal that precedes the stage by the time that the stage begins.

// maxWatchedRemovals bounds the memory of a watch, which lasts for as long as a prompt stays unanswered.
const maxWatchedRemovals = 1 << 20

// RemovalWatches passes the removals in all databases of a host to the running watches. The zero value
// is ready for use, and all methods are safe for concurrent use.
type RemovalWatches struct {
	mu      sync.Mutex // guards running, and the fields of all watches
	running []*RemovalWatch
	any     atomic.Bool // running is not empty; keeps ordinary removals from taking mu
}

// A RemovalWatch records the keys that clients remove. A nil RemovalWatch has recorded nothing.
type RemovalWatch struct {
	all        *RemovalWatches
	byDatabase map[string]*stageRemovals
	size       int
	hasGap     bool
}

// Start begins a watch. The caller must call its Stop method.
func (all *RemovalWatches) Start() *RemovalWatch {
	all.mu.Lock()
	defer all.mu.Unlock()
	w := &RemovalWatch{all: all, byDatabase: map[string]*stageRemovals{}}
	all.running = append(all.running, w)
	all.any.Store(true)
	return w
}

// NoteRemoval must be called for each removal or write by a client, but not for evictions and expiries. found is
// true if the removal has found a key.
func (all *RemovalWatches) NoteRemoval(database string, op cache.Op, name string, found bool) {
	if !all.any.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, w := range all.running {
		// Writes must leave room for the removals. Most written keys still exist when the merge reaches them.
		if op == cache.Put && w.size >= maxWatchedRemovals/2 {
			continue
		}
		if w.size >= maxWatchedRemovals && op != cache.RemoveAll {
			w.hasGap = true
			continue
		}
		r := w.byDatabase[database]
		if r == nil {
			r = newStageRemovals()
			w.byDatabase[database] = r
		}
		before := len(r.keys) + len(r.ranges)
		r.add(op, name, found)
		w.size += len(r.keys) + len(r.ranges) - before
	}
}

// NoteGap must be called if this host skips a part of the log, as in a full sync.
func (all *RemovalWatches) NoteGap() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, w := range all.running {
		w.hasGap = true
	}
}

// Removed reports whether a client has removed a key since the watch began.
func (w *RemovalWatch) Removed(database, key string) bool {
	if w == nil {
		return false
	}
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	r := w.byDatabase[database]
	return r != nil && r.covers(key, nil)
}

// HasGap reports whether the watch may have missed removals, because of a full sync or their number.
func (w *RemovalWatch) HasGap() bool {
	if w == nil {
		return false
	}
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	return w.hasGap
}

// Stop ends the watch, and forgets its removals. It may be called several times.
func (w *RemovalWatch) Stop() {
	if w == nil {
		return
	}
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	w.byDatabase, w.hasGap = nil, false
	w.all.running = slices.DeleteFunc(w.all.running, func(other *RemovalWatch) bool { return other == w })
	w.all.any.Store(len(w.all.running) > 0)
}
