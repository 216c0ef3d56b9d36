// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/exact"
	"lateral/internal/regions/region"
	"lateral/internal/storage/store"
)

// A memoryEngine is the engine of local, invalidated and replicated regions. It adds to a
// region.Region its endpoints, disks and remote tiers, and the rules for when memory may be read.
// The mesh, Java nodes and remote tiers apply their changes to it directly.
type memoryEngine struct {
	regionView
	tableView
	cacheView

	cached  cached.Region
	localDB localdb.Database
	Region  *region.Region

	// These fields do not change after openMemory.
	n            *Node
	endpoints    []*endpoint         // not empty unless the region is local
	servingFlags []*mesh.ServingFlag // in a replicated region, gates[i] belongs to endpoints[i]; else empty
	shrinkEvery  time.Duration
	persists     bool                    // it has a journal
	replicator   *replication.Replicator // nil unless the region is ordered; see orderedEngine
	db           *db.DB                  // nil for a cache region; see database.go
	tx           *db.Tx                  // nil unless transactions write to db in place

	mergingPeer   atomic.Pointer[string] // see merges; the name of such a peer, or nil
	mergingPeerMu sync.Mutex             // held to set merger
	forJava       atomic.Bool            // listed Java nodes are sent it. A Redis database is not, unless the ccf or one of them has named it

	protection atomic.Uint32 // a disk.Protection
	diskLoss   diskLoss

	starting     atomic.Bool                // clients are refused until whyStarting returns ""
	heldByImport atomic.Bool                // by an import
	nextShrink   atomic.Int64               // ms of Node.Now
	lastFlush    atomic.Pointer[flushEvent] // the last one, until it is logged

	// Only housekeep uses these fields.
	expiryDue bool // the files may have had expired keys, which wait for the time of the log
}

// removes reports whether an operation of the application promises that what
// was there is served no more.
func removes(op cache.Op) bool {
	switch op {
	case cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag, cache.Update:
		return true
	}
	return false
}

func (m *memoryEngine) Execute(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	if await && !m.LoadedNow() && !m.n.local.Closed.Load() {
		if err := m.n.awaitLoaded(ctx, m, m.replicator); err != nil {
			return rep, err
		}
	}
	if err := m.checkState(&c); err != nil {
		return rep, err
	}
	if c.Stamp.IsZero() || c.Op == cache.Expire {
		c.Key = m.Region.StoredKey(c.Key)
	}
	if store.Stores(c.Op) && !c.Checked {
		if err := m.checkCapacity(&c, await); err != nil {
			return rep, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(m.Region.Name()), err)
		}
	}
	if c.Op == cache.Take {
		e, found, err := m.cached.Take(ctx, &c)
		return cache.Reply{Found: found, Element: e, Stamp: e.Stamp}, err
	}
	if c.Op == cache.Get && c.Origin != cache.LocalOnly && m.cached.Digest != nil {
		token, err := cached.TokenOf(ctx, c.Token)
		if err != nil {
			return rep, err
		}
		if !token.IsZero() {
			e, found, err := m.cached.CurrentAt(ctx, c.Key, token)
			return cache.Reply{Found: found, Element: e}, err
		}
	}
	reads := c.Op == cache.Get || c.Op == cache.Touch
	now := m.n.local.Now()
	if c.Now != 0 && c.Now < now {
		m.n.local.Clock.Reached(now) // the version is of the present
		if !m.isForDatabase(&c) {    // a database counts from c.Now by itself
			c.Attr = store.Shortened(c.Attr, now-c.Now)
		}
		now = c.Now
	}
	switch {
	case m.cached.Strict != nil:
		rep, err = m.strictApply(now, c)
	case !reads || !m.cached.BypassAt(now):
		rep, err = m.perform(now, &c)
	case c.Op == cache.Get:
		m.cached.Outage.Bypassed.Add(1)
	}
	if err == nil && c.Origin == cache.Application {
		err = m.Await(ctx, c.Op, c.Acks, now)
	}
	missed := reads && !rep.Found && err == nil
	if !missed || c.Origin == cache.LocalOnly {
		return rep, err
	}
	e, found, err := m.Search(ctx, c.Key, c.Origin != cache.FromDisk)
	if c.Op == cache.Touch {
		return cache.Reply{Found: found, Stamp: e.Stamp}, err
	}
	return cache.Reply{Found: found, Element: e}, err
}

// checkState returns the error of a command that the region's state does not allow. A write during
// the handover of sessions is refused so that the client repeats it on another node.
func (m *memoryEngine) checkState(c *cache.Command) error {
	switch {
	case m.n.local.Closed.Load():
		return cache.ErrClosed
	case !store.Writes(c.Op):
		return nil
	case m.cached.Observed != "":
		return fmt.Errorf("%w: %s in region %s: endpoint %s listens to its cluster (ListenOnly) and must not change it; "+
			"write on one of that cluster's own nodes", cache.ErrObserved, c.Op, m.Region.Name(), m.cached.Observed)
	case c.Origin == cache.Application && m.handingOver() && !c.Checked:
		return fmt.Errorf("%w: %s in %s", cache.ErrStopping, c.Op, textfmt.Region(m.Region.Name()))
	}
	if b := m.localDB.Backing(); b != nil && c.Origin == cache.Application && !c.Checked {
		return b.CheckWrite(c)
	}
	return nil
}

func (m *memoryEngine) handingOver() bool { return m.cached.Session && m.n.local.Stopping.Load() }

func (m *memoryEngine) Validate(c cache.Command) error {
	if err := m.Check(c); err != nil {
		return err
	}
	return m.checkState(&c)
}

func (m *memoryEngine) CheckWrite(c cache.Command) error {
	if err := m.Validate(c); err != nil || !store.Stores(c.Op) {
		return err
	}
	if err := m.checkCapacity(&c, false); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(m.Region.Name()), err)
	}
	return nil
}

func (m *memoryEngine) Writable() bool {
	return !m.n.local.Closed.Load() && m.cached.Observed == "" && !m.handingOver()
}

// Outdated ignores the peers of a region that is ordered or not replicated, since the older ones are sent no values.
func (m *memoryEngine) Outdated() string {
	if m.cached.Digest == nil || m.replicator != nil {
		return ""
	}
	for _, e := range m.endpoints {
		if name := e.mesh.Outdated(); name != "" {
			return name
		}
	}
	return ""
}

// maxPutText bounds key and value in PutText: copying more in vain would cost more than it saves.
const maxPutText = 4 << 10

func (m *memoryEngine) PutText(key, value string) bool {
	if value == "" || len(key)+len(value) > maxPutText {
		return false
	}
	if (m.db == nil && !m.Region.InPlace()) || !m.allowsDirectReads() {
		return false
	}
	if m.cached.Acks != cache.NoAcks || !m.LoadedNow() { // the caller would have to wait
		return false
	}
	if !m.Writable() || !m.n.local.Limiter.Admits(m.cached.Digest != nil) { // do has the error
		return false
	}
	if m.db == nil {
		return m.Region.PutBytes(m.n.local.Now(), key, value, nil, false)
	}
	w := m.db.Begin(&db.Writer{Now: m.n.local.Now()}, key)
	defer w.End()
	admitted := w.Admits(len(value), nil)
	if admitted {
		w.SetText(value, "", nil)
	}
	return admitted
}

// allowsDirectReads reports whether memory may be read whatever the state of leases and links.
func (m *memoryEngine) allowsDirectReads() bool {
	return m.cached.Strict == nil && m.cached.Outage == nil
}

// Timeless is false with an outage, because the decision to bypass memory needs the time.
func (m *memoryEngine) Timeless() bool { return m.Region.Timeless() && m.allowsDirectReads() }

// Mode is that of the region, to which an ordered one is a replicated one.
func (m *memoryEngine) Mode() coherence.Mode {
	if m.replicator != nil {
		return coherence.Ordered
	}
	return m.Region.Mode()
}

func (m *memoryEngine) Attributes() *cache.Attributes { return m.cached.Attr }
func (m *memoryEngine) Strict() bool                  { return m.cached.Strict != nil }
func (m *memoryEngine) Fronted()                      { m.cached.Fronted.Store(true) }

// Each node decides on its own writes, so there is no group, and nothing is atomic across nodes.

func (m *memoryEngine) Exact() *exact.Region { return nil }

func (m *memoryEngine) CheckAtomic() error {
	return fmt.Errorf("%w: region %s needs Mode=ordered or Mode=exact", errors.ErrUnsupported, m.Region.Name())
}

func (m *memoryEngine) Changes(string) (<-chan struct{}, func(), error) {
	return nil, nil, m.CheckAtomic()
}

// SessionAcks is that of mesh.SessionRegion.
func (m *memoryEngine) SessionAcks() cache.Acks {
	if !m.cached.Session {
		return cache.NoAcks
	}
	return m.cached.Acks
}

// AckTimeout is that of mesh.SessionRegion.
func (m *memoryEngine) AckTimeout() time.Duration { return m.cached.AckTimeout }

// Digest is that of mesh.Region.
func (m *memoryEngine) Digest() *converge.Digest {
	if m.cached.Digest != nil {
		m.Region.Merge().Count(m.n.local.Now())
	}
	return m.cached.Digest
}

// Empty is that of mesh.Region.
func (m *memoryEngine) Empty() bool {
	if m.replicator == nil {
		return m.cached.Digest.Root().IsZero()
	}
	return m.Region.Table().Size() == 0 && len(m.Region.Dataset().History.Ranges()) == 0
}

// summary is equal on equal replicas. A database keeps no digest unless a peer merges, and is compared by its content.
func (m *memoryEngine) summary() converge.Sum {
	if m.replicator == nil || m.hasMergingPeer() {
		return m.Digest().Root()
	}
	return converge.Sum{m.Region.Table().Fingerprint()}
}

// perform is Apply on memory, and for lists of keys on disks as well.
func (m *memoryEngine) perform(now int64, c *cache.Command) (cache.Reply, error) {
	if c.Op == cache.Keys || c.Op == cache.GetMatching {
		return m.cached.List(now, c)
	}
	return m.ApplyOwned(now, c)
}

// strictApply is Apply for commands that may be answered from memory.
func (m *memoryEngine) strictApply(now int64, c cache.Command) (cache.Reply, error) {
	l := m.cached.Strict.Take()
	if (c.Op == cache.PutIfAbsent || c.Seen != nil) && !m.cached.Strict.Good(l) { // what is there may be old
		if _, err := m.Apply(now, cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: c.Key}); err != nil {
			return cache.Reply{}, err
		}
	}
	rep, err := m.perform(now, &c)
	if err == nil && (c.Op == cache.Get || c.Op == cache.Touch || c.Op == cache.GetMatching) && !m.cached.Strict.Good(l) {
		m.cached.Strict.Unleased.Add(1)
		return cache.Reply{}, nil
	}
	return rep, err
}
