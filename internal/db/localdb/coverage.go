// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/storage/store"
)

// orderedCoverage records, for each writer, the newest write that the databases have received
// through their log. It stands in for tombstones, which databases do not keep. Suppose that a host
// with Mode=replicate returns with old files. If a database lacks one of its keys although this
// record covers the key's write, the key has been removed since.
type orderedCoverage struct {
	last atomic.Pointer[writerMark] // the most recently used writer; lets most writes skip the mutex

	mu      sync.Mutex
	writers map[cache.NodeID]*writerMark
	partial bool // true until a full sync is complete and in the files
}

type writerMark struct {
	writer cache.NodeID
	newest store.HighWater
}

// Raise records that the write with stamp s has been applied.
func (c *orderedCoverage) Raise(s cache.Stamp) {
	mark := c.last.Load()
	if mark == nil || mark.writer != s.Node {
		mark = c.markOf(s.Node)
	}
	mark.newest.Raise(s.Time)
}

func (c *orderedCoverage) markOf(writer cache.NodeID) *writerMark {
	// Limit the map during a full sync. Values that were merged from several writes have a derived
	// writer ID of their own, so the number of IDs is unbounded.
	const maxWriters = 1024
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

// setPartial marks the beginning (true) or end (false) of a full sync. Beginning one clears the
// record.
func (c *orderedCoverage) setPartial(partial bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partial = partial
	c.last.Store(nil)
	if partial {
		clear(c.writers)
	}
}

// AddTo adds the recorded writes to coverage. During a full sync it adds nothing and returns false.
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
