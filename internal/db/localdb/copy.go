// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/replica"
	"lateral/internal/storage/journal"
)

func (c *Set) Apply(changes []replica.Change) error {
	now := c.Process.Now()
	var keys [16]string
	for len(changes) > 0 {
		name, count := changes[0].Region, 0
		for ; count < min(len(changes), len(keys)) && changes[count].Region == name; count++ {
			keys[count] = changes[count].Element.Key
		}
		if m := c.Owner.Database(name); m != nil {
			m.Keys.Table.Warm(keys[:count])
			if err := m.RegionAdapter.ApplyLogged(now, changes[:count]); err != nil {
				return err
			}
		} else if err := c.Owner.CheckShared(name); err != nil {
			return err
		}
		changes = changes[count:]
	}
	return nil
}

func (c *Set) Restore(kind byte, change *cache.Change) error {
	m := c.Owner.Database(change.Region)
	if m == nil {
		return c.Owner.CheckShared(change.Region)
	}
	if size := journal.AnnouncedSize(kind, change); size >= replica.LeastRefused {
		if err := c.Admit(size); err != nil {
			return err
		}
	}
	if err := m.RestoreBacking(kind, change); err != nil {
		return err
	}
	c.NoteOrdered(&change.Element)
	c.Coverage.Raise(change.Element.Stamp)
	m.RegionAdapter.AwaitDisks(time.Second) // the link is not read meanwhile
	return m.DB.Import(c.Process.Now(), kind, change)
}

func (c *Set) Export(to *replica.FullSync) error {
	pass := c.Copies.Begin()
	defer pass.Close()
	for _, m := range c.Owner.Databases() {
		if err := m.Export(to, true); err != nil {
			return err
		}
		if err := m.RegionAdapter.ExportDisks(to); err != nil {
			return err
		}
	}
	to.Begin("")
	again := pass.Close()
	to.End()
	for _, copied := range again {
		if c.Owner.Existing(copied.From.Name) == nil {
			continue
		}
		to.SetRegion(copied.From.Name)
		if err := copied.From.ExportElements(to, copied.Element); err != nil {
			return err
		}
	}
	return nil
}

func (c *Set) Clear() {
	c.Coverage.setPartial(true)
	if store := c.Files; store != nil {
		store.BeginFullSync()
	}
	for _, m := range c.Owner.Databases() {
		m.RegionAdapter.DropKeys()
		if t := m.Backing(); t != nil {
			t.Reset()
		}
	}
	c.Newest.Store(0) // the stamps that are gone may have been ahead
	c.Process.Time.DropLead()
	c.Owner.Cleared()
}

func (c *Set) BeginFullSync() {
	for _, m := range c.Owner.Databases() {
		m.DB.BeginImport()
	}
}

func (c *Set) Filled(ctx context.Context) {
	for _, m := range c.Owner.Databases() {
		m.DB.EndImport()
	}
	c.settleSplitBrain(ctx) // first, since a restart finds the fork again only in the old files
	if store := c.Files; store != nil {
		store.EndFullSync(ctx) // the store reports its own trouble, and the host goes on from memory
	}
	if ctx.Err() == nil {
		c.Coverage.setPartial(false)
	}
	c.Owner.FullSyncDone()
}

func (c *Set) Keys() (sum int) {
	for _, m := range c.Owner.Databases() {
		sum += m.Keys.Table.Len()
	}
	return sum
}
