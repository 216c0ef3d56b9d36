// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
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

// A memoryEngine is the engine of local, invalidated and replicated regions, and the base of an
// orderedEngine. It combines a region.Region with its endpoints, disk tiers and remote tiers, and
// decides when memory may be read. The mesh, Java nodes and remote tiers apply their changes to it
// directly.
type memoryEngine struct {
	regionView
	tableView
	cacheView

	cached  cached.Region
	localDB localdb.Database
	Region  *region.Region

	// the function from Node.BeforeFirstChange that has been called for this region, or nil
	reportedTo atomic.Pointer[func(region string)]

	// These fields do not change after openMemory.
	n         *Node
	endpoints []*endpoint // not empty unless the region is local
	// servingFlags say whether the mesh lets the region serve clients. A replicated region has one
	// for each endpoint, and other regions have none.
	servingFlags []*mesh.ServingFlag
	shrinkEvery  time.Duration
	persists     bool                    // the region is stored in the data files
	replicator   *replication.Replicator // nil unless the region is a database; see orderedEngine
	// db handles the writes of a database, or of a region without any auxiliary. It is nil in other
	// regions. See database.go.
	db *db.DB
	// tx lets readers detect a transaction that is changing keys in place. It is set only for a
	// database without tiers.
	tx *db.Tx

	// mergingPeer is the name of a peer that shares this database without following the primary's
	// log, or nil. See hasMergingPeer.
	mergingPeer   atomic.Pointer[string]
	mergingPeerMu sync.Mutex // serializes updates of mergingPeer
	// forJava is set if the region is sent to the Java nodes that the configuration lists. A Redis
	// database is sent only if the cache.ccf declares it, or once a Java node has used it.
	forJava atomic.Bool

	protection atomic.Uint32 // which keys the disk tier must not drop, as a disk.Protection
	diskLoss   diskLoss

	starting     atomic.Bool                // clients are refused until whyStarting returns ""
	heldByImport atomic.Bool                // clients are refused while an import runs
	nextShrink   atomic.Int64               // when expired elements are next removed, in ms of Node.Now
	lastFlush    atomic.Pointer[flushEvent] // the latest flush, until it has been logged

	// sweepPending is set from the request for an expiry pass until sweepExpired has finished it.
	sweepPending atomic.Bool
	// expiryDue is set after a database was restored from disk, until the keys that expired during
	// the downtime can be removed. After the restore, only housekeeping uses it.
	expiryDue bool
}

// removes reports whether an operation promises the application that the previous value is no
// longer served.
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
	// Two kinds of command have their own path: a Take, which reads and removes a key atomically,
	// and a Get with a read-your-writes token, which must see the write that the token identifies.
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
	// The caller may have fixed an earlier time for the command, in c.Now. The TTL then counts from
	// that time, but the write's stamp still uses the current time.
	if c.Now != 0 && c.Now < now {
		m.n.local.Clock.Reached(now)
		if !m.isForDatabase(&c) { // a database counts the TTL from c.Now itself
			c.Attr = store.Shortened(c.Attr, now-c.Now)
		}
		now = c.Now
	}
	// Run the command in memory. During an outage reads may have to bypass memory, and are then
	// treated as misses.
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
	// After a miss, look in the tiers and peers, unless the caller asked for local data only.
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

// checkState returns an error if the current state of the node or the region does not allow a
// command. While sessions are handed over at shutdown, writes are refused so that the client
// retries on another node.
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

// maxPutText bounds the combined size of key and value in PutText. For larger values, a wasted copy
// would cost more than the fast path saves.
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
	if !m.Writable() || !m.n.local.Limiter.Admits(m.cached.Digest != nil) { // the slow path reports the error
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

// allowsDirectReads reports whether memory may be read regardless of the state of leases and links.
func (m *memoryEngine) allowsDirectReads() bool {
	return m.cached.Strict == nil && m.cached.Outage == nil
}

// Timeless reports whether reads can do without the current time. Besides expiry, the time is
// needed to check the lease of a strict region, and to decide whether memory must be bypassed
// during a network outage.
func (m *memoryEngine) Timeless() bool { return m.Region.ReadsNeedNoClock() && m.allowsDirectReads() }

// Mode returns the region's mode. The underlying region.Region does not know about databases and
// would report one as replicated, so that case is handled here.
func (m *memoryEngine) Mode() coherence.Mode {
	if m.replicator != nil {
		return coherence.Ordered
	}
	return m.Region.Mode()
}

func (m *memoryEngine) Attributes() *cache.Attributes { return m.cached.Attr }
func (m *memoryEngine) Strict() bool                  { return m.cached.Strict != nil }
func (m *memoryEngine) Fronted()                      { m.cached.Fronted.Store(true) }

// In a cache region each node decides on its own writes, so there is no Raft group, and nothing is
// atomic across nodes.

func (m *memoryEngine) Exact() *exact.Region { return nil }

func (m *memoryEngine) CheckAtomic() error {
	return fmt.Errorf("%w: region %s needs Mode=ordered or Mode=exact", errors.ErrUnsupported, m.Region.Name())
}

func (m *memoryEngine) Changes(string) (<-chan struct{}, func(), error) {
	return nil, nil, m.CheckAtomic()
}

// SessionAcks implements mesh.SessionRegion.
func (m *memoryEngine) SessionAcks() cache.Acks {
	if !m.cached.Session && !m.cached.AwaitsInvalidations {
		return cache.NoAcks
	}
	return m.cached.Acks
}

// AckTimeout implements mesh.SessionRegion.
func (m *memoryEngine) AckTimeout() time.Duration { return m.cached.AckTimeout }

// Digest implements mesh.Region.
func (m *memoryEngine) Digest() *converge.Digest {
	if m.cached.Digest != nil {
		m.Region.Merge().EnsureDigest(m.n.local.Now())
	}
	return m.cached.Digest
}

// Empty implements mesh.Region.
func (m *memoryEngine) Empty() bool {
	if m.replicator == nil {
		return m.cached.Digest.Root().IsZero()
	}
	return m.Region.Table().Size() == 0 && len(m.Region.Dataset().History.Ranges()) == 0
}

// summary returns a hash that is equal on replicas with equal contents. Normally this is the root
// of the region's digest. A database maintains a digest only while it has a peer outside the
// primary's log, and otherwise uses a fingerprint of its table.
func (m *memoryEngine) summary() converge.Sum {
	if m.replicator == nil || m.hasMergingPeer() {
		return m.Digest().Root()
	}
	return converge.Sum{m.Region.Table().Fingerprint()}
}

// perform runs a command against memory. Commands that list keys also cover the disk tiers.
func (m *memoryEngine) perform(now int64, c *cache.Command) (cache.Reply, error) {
	if c.Op == cache.Keys || c.Op == cache.GetMatching {
		return m.cached.List(now, c)
	}
	return m.ApplyOwned(now, c)
}

// strictApply runs a command in a strict region, whose memory is valid only under a lease. If the
// lease was not held throughout a read, the read is reported as a miss.
func (m *memoryEngine) strictApply(now int64, c cache.Command) (cache.Reply, error) {
	l := m.cached.Strict.Take()
	// Without a lease the local element may be stale, so drop it before a conditional write can
	// depend on it.
	if (c.Op == cache.PutIfAbsent || c.Seen != nil) && !m.cached.Strict.Good(l) {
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
