// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db"
	"lateral/internal/db/order"
	"lateral/internal/db/order/commands"
	"lateral/internal/regions/exact"
	"lateral/internal/regions/region"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A memoryEngine is the engine of local, invalidated and replicated regions. It adds to a
// region.Region its endpoints, disks and remote tiers, and the rules for when memory may be read.
// The mesh, Java nodes and remote tiers apply their changes to it directly.
type memoryEngine struct {
	*region.Region
	tableView

	// These fields do not change after openMemory.
	n           *Node
	attr        *cache.Attributes
	endpoints   []*endpoint      // not empty unless the region is local
	gates       []*mesh.Gate     // in a replicated region, gates[i] belongs to endpoints[i]; else empty
	digest      *converge.Digest // nil unless the region is replicated
	disks       []*regionDisk
	tiers       []*regionTier // the remote ones, without a backing tier
	ownBacking  string        // the name of a backing tier of the ccf that is not the cluster's
	files       journal.Sink  // nil unless the region persists
	useRemote   bool          // puts may go to the remote tiers
	observed    string        // the endpoint with ListenOnly through which a cluster writes here, "" if none
	acks        cache.Acks    // never RegionAcks
	ackTimeout  time.Duration
	session     bool    // replicated, and acks is not NoAcks
	strict      *strict // nil without Strict
	outage      *outage // nil with strict, and where a link that is down makes no difference
	shrinkEvery time.Duration
	persists    bool         // it has a journal
	order       *order.Order // nil unless the region is ordered; see orderedEngine
	db          *db.DB       // nil for a cache region; see database.go
	tx          *db.Tx       // nil unless transactions write to db in place

	merger       atomic.Pointer[string]       // see merges; the name of such a peer, or nil
	choosing     sync.Mutex                   // held to set merger
	forJava      atomic.Bool                  // listed Java nodes are sent it. A Redis database is not, unless the ccf or one of them has named it
	backing      atomic.Pointer[backedRegion] // nil without such a tier
	resumed      resumedWrite
	tierWatchers []func() // guarded by regions.mu

	protection atomic.Uint32 // a disk.Protection
	diskLoss   diskLoss

	flights flights
	votes   votes
	absence atomic.Pointer[absence] // the last one, as long as it may matter

	starting   atomic.Bool           // clients are refused until whyStarting returns ""
	held       atomic.Bool           // by an import
	nextShrink atomic.Int64          // ms of Node.Now
	leftover   atomic.Bool           // it has sessions that no peer took over, see Node.drain
	kept       atomic.Bool           // all of memory is on disk, for the next start
	fronted    atomic.Bool           // a listener serves it, and logs evictions by itself
	flush      atomic.Pointer[flush] // the last one, until it is logged

	// Only housekeep uses these fields.
	warned       bool      // watchers know that memory is bypassed, see warn
	expiryDue    bool      // the files may have had expired keys, which wait for the time of the log
	loggedFull   bool      // the first eviction has been logged
	compared     time.Time // when replicas were last compared because there was room again
	compareAgain bool      // the second of the two comparisons is due, see compare
	collisionLog collisionLog
}

// writes reports whether an operation changes a region.
func writes(op cache.Op) bool { return commands.Writes(op) }

// removes reports whether an operation of the application promises that what
// was there is served no more.
func removes(op cache.Op) bool {
	switch op {
	case cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag, cache.Update:
		return true
	}
	return false
}

func (m *memoryEngine) do(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	if await && !m.LoadedNow() && !m.n.closed.Load() {
		if err := m.n.awaitLoaded(ctx, m); err != nil {
			return rep, err
		}
	}
	if err := m.refuses(&c); err != nil {
		return rep, err
	}
	if c.Stamp.IsZero() || c.Op == cache.Expire {
		c.Key = m.StoredKey(c.Key)
	}
	if stores(c.Op) && !c.Checked {
		if err := m.checkRoom(&c, await); err != nil {
			return rep, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(m.Name()), err)
		}
	}
	if c.Op == cache.Take {
		e, found, err := m.take(ctx, &c)
		return cache.Reply{Found: found, Element: e, Stamp: e.Stamp}, err
	}
	if c.Op == cache.Get && c.Origin != cache.LocalOnly && m.digest != nil {
		token, err := tokenOf(ctx, c.Token)
		if err != nil {
			return rep, err
		}
		if !token.IsZero() {
			e, found, err := m.current(ctx, c.Key, token)
			return cache.Reply{Found: found, Element: e}, err
		}
	}
	reads := c.Op == cache.Get || c.Op == cache.Touch
	now := m.n.now()
	if c.Now != 0 && c.Now < now {
		m.n.clock.Reached(now)    // the version is of the present
		if !m.isForDatabase(&c) { // a database counts from c.Now by itself
			c.Attr = store.Shortened(c.Attr, now-c.Now)
		}
		now = c.Now
	}
	switch {
	case m.strict != nil:
		rep, err = m.strictApply(now, c)
	case !reads || !m.bypassAt(now):
		rep, err = m.perform(now, &c)
	case c.Op == cache.Get:
		m.outage.bypassed.Add(1)
	}
	if err == nil && c.Origin == cache.Application {
		err = m.await(ctx, c.Op, c.Acks, now)
	}
	missed := reads && !rep.Found && err == nil
	if !missed || c.Origin == cache.LocalOnly {
		return rep, err
	}
	e, found, err := m.find(ctx, c.Key, c.Origin != cache.FromDisk)
	if c.Op == cache.Touch {
		return cache.Reply{Found: found, Stamp: e.Stamp}, err
	}
	return cache.Reply{Found: found, Element: e}, err
}

// refuses returns the error of a command that the region's state does not allow. A write during
// the handover of sessions is refused so that the client repeats it on another node.
func (m *memoryEngine) refuses(c *cache.Command) error {
	switch {
	case m.n.closed.Load():
		return cache.ErrClosed
	case !writes(c.Op):
		return nil
	case m.observed != "":
		return fmt.Errorf("%w: %s in region %s: endpoint %s listens to its cluster (ListenOnly) and must not change it; "+
			"write on one of that cluster's own nodes", cache.ErrObserved, c.Op, m.Name(), m.observed)
	case c.Origin == cache.Application && m.handingOver() && !c.Checked:
		return fmt.Errorf("%w: %s in %s", cache.ErrStopping, c.Op, textfmt.Region(m.Name()))
	}
	if b := m.Backing(); b != nil && c.Origin == cache.Application && !c.Checked {
		return b.CheckWrite(c.Op, c.Key)
	}
	return nil
}

func (m *memoryEngine) handingOver() bool { return m.session && m.n.stopping.Load() }

func (m *memoryEngine) check(c cache.Command) error {
	if err := m.Check(c); err != nil {
		return err
	}
	return m.refuses(&c)
}

func (m *memoryEngine) CheckWrite(c cache.Command) error {
	if err := m.check(c); err != nil || !stores(c.Op) {
		return err
	}
	if err := m.checkRoom(&c, false); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(m.Name()), err)
	}
	return nil
}

func (m *memoryEngine) Writable() bool {
	return !m.n.closed.Load() && m.observed == "" && !m.handingOver()
}

// Outdated ignores the peers of a region that is ordered or not replicated, since the older ones are sent no values.
func (m *memoryEngine) Outdated() string {
	if m.digest == nil || m.order != nil {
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
	if (m.db == nil && !m.InPlace()) || !m.direct() {
		return false
	}
	if m.acks != cache.NoAcks || !m.LoadedNow() { // the caller would have to wait
		return false
	}
	if !m.Writable() || !m.n.limiter.admits(m.digest != nil) { // do has the error
		return false
	}
	if m.db == nil {
		return m.PutBytes(m.n.now(), key, value, nil, false)
	}
	w := m.db.Begin(&db.Writer{Now: m.n.now()}, key)
	defer w.End()
	admitted := w.Admits(len(value), nil)
	if admitted {
		w.SetText(value, "", nil)
	}
	return admitted
}

// direct reports whether memory may be read whatever the state of leases and links.
func (m *memoryEngine) direct() bool { return m.strict == nil && m.outage == nil }

func (m *memoryEngine) DirectMemory() *region.Region {
	if !m.direct() {
		return nil
	}
	return m.Region
}

// Timeless is false with an outage, because the decision to bypass memory needs the time.
func (m *memoryEngine) Timeless() bool { return m.Region.Timeless() && m.direct() }

// Mode is that of the region, to which an ordered one is a replicated one.
func (m *memoryEngine) Mode() coherence.Mode {
	if m.order != nil {
		return coherence.Ordered
	}
	return m.Region.Mode()
}

func (m *memoryEngine) Attributes() *cache.Attributes { return m.attr }
func (m *memoryEngine) Strict() bool                  { return m.strict != nil }
func (m *memoryEngine) Fronted()                      { m.fronted.Store(true) }

// Each node decides on its own writes, so there is no group, and nothing is atomic across nodes.

func (m *memoryEngine) Exact() *exact.Region { return nil }

func (m *memoryEngine) CheckAtomic() error {
	return fmt.Errorf("%w: region %s needs Mode=ordered or Mode=exact", errors.ErrUnsupported, m.Name())
}

func (m *memoryEngine) Changes(string) (<-chan struct{}, func(), error) {
	return nil, nil, m.CheckAtomic()
}

func (m *memoryEngine) recover(context.Context, bool) (string, error) {
	return "", errNoExactRegion(m.Name())
}

func (m *memoryEngine) replica(e *endpoint) *memoryEngine {
	if !slices.Contains(m.endpoints, e) {
		return nil
	}
	return m
}

// offeredBy has nothing to create: the region is its own replica from the start.
func (m *memoryEngine) offeredBy(*endpoint) bool { return false }

// SessionAcks is that of mesh.SessionRegion.
func (m *memoryEngine) SessionAcks() cache.Acks {
	if !m.session {
		return cache.NoAcks
	}
	return m.acks
}

// AckTimeout is that of mesh.SessionRegion.
func (m *memoryEngine) AckTimeout() time.Duration { return m.ackTimeout }

// Digest is that of mesh.Region.
func (m *memoryEngine) Digest() *converge.Digest {
	if m.digest != nil {
		m.Merge().Count(m.n.now())
	}
	return m.digest
}

// Empty is that of mesh.Region.
func (m *memoryEngine) Empty() bool {
	if m.order == nil {
		return m.digest.Root().IsZero()
	}
	ranges, _ := m.Built().Counts()
	return m.Size()+ranges == 0
}

// summary is equal on equal replicas. A database keeps no digest unless a peer merges, and is compared by its content.
func (m *memoryEngine) summary() converge.Sum {
	if m.order == nil || m.merges() {
		return m.Digest().Root()
	}
	return converge.Sum{m.Table().Fingerprint()}
}

// Gap drops everything, because removals may have been missed.
func (m *memoryEngine) Gap() int { return m.DropAll(m.n.now()) }
