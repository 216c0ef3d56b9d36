// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/replica"
)

func (c *orderedSet) Apply(changes []replica.Change) error {
	now := c.n.now()
	var keys [16]string
	for len(changes) > 0 {
		name, count := changes[0].Region, 0
		for ; count < min(len(changes), len(keys)) && changes[count].Region == name; count++ {
			keys[count] = changes[count].Element.Key
		}
		if m := c.owner.database(name); m != nil {
			m.keys.Table.Warm(keys[:count])
			if err := m.mirror.applyLogged(now, changes[:count]); err != nil {
				return err
			}
		} else if err := c.owner.checkShared(name); err != nil {
			return err
		}
		changes = changes[count:]
	}
	return nil
}

func (c *orderedSet) Prepare(size int) { c.n.limiter.budget.Prepare(size) }

func (c *orderedSet) Restore(kind byte, change *cache.Change) error {
	m := c.owner.database(change.Region)
	if m == nil {
		return c.owner.checkShared(change.Region)
	}
	if err := m.restoreBacking(kind, change); err != nil {
		return err
	}
	c.noteOrdered(&change.Element)
	c.coverage.raise(change.Element.Stamp)
	m.mirror.awaitDisks(time.Second) // the link is not read meanwhile
	return m.db.Import(c.n.now(), kind, change)
}

func (c *orderedSet) Export(to *replica.Refill) error {
	pass := c.copies.Begin()
	defer pass.Close()
	for _, m := range c.owner.databases() {
		if err := m.export(to, true); err != nil {
			return err
		}
		if err := m.mirror.exportDisks(to); err != nil {
			return err
		}
	}
	to.Begin("")
	again := pass.Close()
	to.End()
	for _, copied := range again {
		if c.owner.existing(copied.From.Name) == nil {
			continue
		}
		to.SetRegion(copied.From.Name)
		if err := copied.From.ExportElements(to, copied.Element); err != nil {
			return err
		}
	}
	return nil
}

func (c *orderedSet) Clear() {
	c.coverage.setPartial(true)
	if store := c.files; store != nil {
		store.BeginRefill()
	}
	for _, m := range c.owner.databases() {
		m.mirror.empty()
		if t := m.Backing(); t != nil {
			t.Reset()
		}
	}
	c.newest.Store(0) // the stamps that are gone may have been ahead
	c.n.time.dropLead()
	c.owner.cleared()
}

func (c *orderedSet) BeginRefill() {
	for _, m := range c.owner.databases() {
		m.db.BeginImport()
	}
}

func (c *orderedSet) Filled(ctx context.Context) {
	for _, m := range c.owner.databases() {
		m.db.EndImport()
	}
	c.settleFork(ctx) // first, since a restart finds the fork again only in the old files
	if store := c.files; store != nil {
		store.EndRefill(ctx) // the store reports its own trouble, and the host goes on from memory
	}
	if ctx.Err() == nil {
		c.coverage.setPartial(false)
	}
	c.owner.refilled()
}

func (c *orderedSet) Keys() (sum int) {
	for _, m := range c.owner.databases() {
		sum += m.keys.Table.Len()
	}
	return sum
}
