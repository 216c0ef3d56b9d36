// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/storage/store"
)

// orderedCoverage says which writes the ordered regions have had through their own log. They keep no tombstones,
// so this is how they deny the removed keys of a host that returns with its files and Mode=replicate.
type orderedCoverage struct {
	last atomic.Pointer[writerMark] // spares most writes the lock

	mu      sync.Mutex
	writers map[cache.NodeID]*writerMark
	partial bool // until a refill is in the files
}

type writerMark struct {
	writer cache.NodeID
	newest store.HighWater
}

func (c *orderedCoverage) Raise(s cache.Stamp) {
	mark := c.last.Load()
	if mark == nil || mark.writer != s.Node {
		mark = c.markOf(s.Node)
	}
	mark.newest.Raise(s.Time)
}

func (c *orderedCoverage) markOf(writer cache.NodeID) *writerMark {
	const maxWriters = 1024 // the stamps that a merge derives have writers of their own
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writers == nil {
		c.writers = map[cache.NodeID]*writerMark{}
	}
	mark := c.writers[writer]
	if mark == nil {
		mark = &writerMark{writer: writer}
	}
	if len(c.writers) < maxWriters || !c.partial {
		c.writers[writer] = mark
	}
	c.last.Store(mark)
	return mark
}

// setPartial begins or ends a refill.
func (c *orderedCoverage) setPartial(partial bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partial = partial
	c.last.Store(nil)
	if partial {
		clear(c.writers)
	}
}

func (c *orderedCoverage) AddTo(coverage *converge.Coverage) (whole bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.partial {
		return false
	}
	for writer, mark := range c.writers {
		coverage.Raise(writer, mark.newest.Load())
	}
	return true
}
