// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"fmt"

	"lateral/cache"
)

// These methods of replication.Copy guard the memory of this host against what other hosts send.

func (c *Set) Prepare(size int) { c.Process.Limiter.Budget.Prepare(size) }

func (c *Set) Admit(size int) error {
	fits := c.Process.Limiter.Budget.CanReceive(int64(size))
	if fits {
		return nil
	}
	return fmt.Errorf("%w: a write needs %d MiB, which this host does not have free", cache.ErrMemory, size>>20)
}

func (c *Set) EffectCost(change cache.Change) int {
	m := c.Owner.Database(change.Region)
	if m == nil {
		return 0
	}
	return m.Keys.EffectCost(&change)
}

func (c *Set) CheckGrowth() error {
	l := &c.Process.Limiter
	if !l.Budget.Outgrown() {
		return nil
	}
	return fmt.Errorf("%w: the data has outgrown the maxmemory of this host, %d MiB", cache.ErrMemory, l.Limit.Load()>>20)
}
