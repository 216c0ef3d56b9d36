// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/order"
	"lateral/internal/db/order/replica"
	"lateral/internal/regions/region"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/journal"
)

// An orderedCopy is the order.Copy of an endpoint.
type orderedCopy struct{ *endpoint }

func (e *endpoint) orderedRegions() []*memoryEngine {
	return slices.DeleteFunc(slices.Clone(e.n.regions.memories()), func(m *memoryEngine) bool { return m.order == nil })
}

// orderedRegion returns a region of the log, or nil if this node gives it another mode. Any current copy may
// become the primary, so it also holds those that it does not use.
func (e *endpoint) orderedRegion(name string) *memoryEngine {
	r := e.n.regions.lookup(name)
	if r == nil {
		r, _ = e.n.regions.getWith(name, e.orderedSettings(name))
	}
	if r == nil || r.Mode() != coherence.Ordered {
		return nil
	}
	return r.replica(e)
}

func (e *endpoint) orderedSettings(name string) ccf.Region {
	settings, declared := e.n.ccf.Region(name)
	if declared || (settings.Mode == ccf.ModeOrdered && !strings.HasPrefix(name, ccf.DatabasePrefix)) {
		return settings
	}
	settings = (&ccf.Config{}).DatabaseRegion()
	settings.Name, settings.Mode, settings.Auxiliaries = name, ccf.ModeOrdered, []string{e.name}
	settings.Persist = e.orderedFiles() != nil
	return settings
}

func (c orderedCopy) Apply(changes []replica.Change) error {
	now := c.n.now()
	var keys [16]string
	for len(changes) > 0 {
		name, count := changes[0].Region, 0
		for ; count < min(len(changes), len(keys)) && changes[count].Region == name; count++ {
			keys[count] = changes[count].Element.Key
		}
		if m := c.orderedRegion(name); m != nil {
			m.Table().Warm(keys[:count])
			if err := m.applyLogged(now, changes[:count]); err != nil {
				return err
			}
		} else if err := c.checkShared(name); err != nil {
			return err
		}
		changes = changes[count:]
	}
	return nil
}

func (c orderedCopy) Prepare(size int) { c.n.limiter.budget.Prepare(size) }

// checkShared fails unless a region of the log that is not ordered here gets its keys in another way. A host
// without them must not count as a copy: as the primary it would refill the others with nothing.
func (c orderedCopy) checkShared(name string) error {
	r := c.n.regions.lookup(name)
	if r != nil && r.Mode() != coherence.Local && !r.Mode().Invalidated() {
		return nil
	}
	return fmt.Errorf("%.200s is ordered in the cluster, and not here; give it Mode=ordered", textfmt.Region(name))
}

func (m *memoryEngine) applyLogged(now int64, changes []replica.Change) error {
	if m.diskProtection() != disk.ProtectNone {
		m.awaitDisks(diskPatience)
	}
	for i := range changes {
		c, e := &changes[i], &changes[i].Element
		m.n.noteOrdered(e)
		if err := m.follow(now, c); err != nil {
			return err
		}
		if c.Op == cache.Put {
			m.n.coverage.raise(e.Stamp)
		}
	}
	return nil
}

func (c orderedCopy) Restore(kind byte, change *cache.Change) error {
	m := c.orderedRegion(change.Region)
	if m == nil {
		return c.checkShared(change.Region)
	}
	if err := m.restoreBacking(kind, change); err != nil {
		return err
	}
	c.n.noteOrdered(&change.Element)
	c.n.coverage.raise(change.Element.Stamp)
	m.awaitDisks(time.Second) // the link is not read meanwhile
	return m.db.Import(c.n.now(), kind, change)
}

func (c orderedCopy) Export(to *replica.Refill) error {
	pass := c.n.copies.Begin()
	defer pass.Close()
	for _, m := range c.orderedRegions() {
		if err := m.export(to, true); err != nil {
			return err
		}
		if err := m.exportDisks(to); err != nil {
			return err
		}
	}
	to.Begin("")
	again := pass.Close()
	to.End()
	for _, copied := range again {
		if c.n.memoryNamed(copied.From.Name).order == nil {
			continue
		}
		to.SetRegion(copied.From.Name)
		if err := copied.From.ExportElements(to, copied.Element); err != nil {
			return err
		}
	}
	return nil
}

// copySource is journal.Copies.Dataset.
func (n *Node) copySource(name string) *journal.Dataset {
	if m := n.memoryNamed(name); m != nil {
		return m.Dataset()
	}
	return nil
}

// memoryNamed returns nil if no memory engine has the name.
func (n *Node) memoryNamed(name string) *memoryEngine {
	for _, m := range n.regions.memories() {
		if m.Name() == name {
			return m
		}
	}
	return nil
}

func (c orderedCopy) Clear() {
	c.n.coverage.setPartial(true)
	if store := c.orderedFiles(); store != nil {
		store.BeginRefill()
	}
	for _, m := range c.orderedRegions() {
		c.repairer.WithdrawCoverage(m.Name())
		m.db.Reset()
		region.Mirror{Region: m.Region}.Rewind()
		m.wipeDisks()
		m.diskLoss.Store(noLoss)
		if t := m.Backing(); t != nil {
			t.Reset()
		}
	}
	c.n.resetOrderedTime()
}

func (c orderedCopy) BeginRefill() {
	for _, m := range c.orderedRegions() {
		m.db.BeginImport()
	}
}

func (c orderedCopy) Filled(ctx context.Context) {
	for _, m := range c.orderedRegions() {
		m.db.EndImport()
	}
	c.n.settleFork(ctx) // first, since a restart finds the fork again only in the old files
	if store := c.orderedFiles(); store != nil {
		store.EndRefill(ctx) // the store reports its own trouble, and the host goes on from memory
	}
	if ctx.Err() == nil {
		c.n.coverage.setPartial(false)
	}
	if c.n.anyMerges() {
		c.repairer.Compare()
	}
}

func (c orderedCopy) Keys() (sum int) {
	for _, m := range c.orderedRegions() {
		sum += m.Len()
	}
	return sum
}

func (c orderedCopy) SetAside(f order.Fork) error { return c.n.setAside(f) }
