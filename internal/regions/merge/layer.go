// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// A Config is what a Layer is made from.
type Config struct {
	Region     string
	Table      *store.Table
	Clock      *cache.Clock
	Digest     Digest
	Peers      Peers
	Refusals   *Refusals
	Collisions *Collisions // may be nil
	Join       Join        // may be nil

	Retention  time.Duration // of a tombstone that not every node is known to have
	Spills     bool          // what memory has no room for goes to a disk
	TierMerges bool          // see Members

	// OnDemand has the digest count the elements only from a call of Count on.
	OnDemand bool
}

// A Layer merges the versions of one region. A region that does not merge has a nil Layer, which has
// neither tombstones nor a digest. Only the methods that decide on a change, or take a shared record,
// need one that is not nil.
type Layer struct {
	// New sets the fields down to spills, and they never change.
	region     string
	table      *store.Table
	attrs      *store.Attributes
	clock      *cache.Clock
	peers      Peers
	refusals   *Refusals
	collisions *Collisions
	members    Members
	join       Join
	retention  time.Duration
	spills     bool

	// digest counts the SharedVersion of every entry, and every range tombstone. It changes under
	// the same lock as these.
	digest Digest
	sums   [store.MaxShards]uint64 // of what the digest counts for each shard; only in a checking build

	// Only a layer with Config.OnDemand changes these.
	uncounted   [store.MaxShards]bool // the digest leaves the shard out; guarded by its lock
	idle        atomic.Bool           // it leaves all out
	countMu     sync.Mutex            // guards wanted, and is held to change the two above
	lastCountAt int64                 // when Count was last called, in ms; 0 while the layer is idle
	onDemand    bool

	ranges  rangeTombstones
	expired expiredVersions

	// These are times of stamps, and 0 for none. They only grow, but for Rewind and RecordStable.
	evictedRemoval store.HighWater  // the newest tombstone that was evicted before all nodes had it; see resurrects
	evicted        store.HighWater  // see Evicted
	forgot         *store.HighWater // see Forgot
	memberRemoved  store.HighWater  // when a collection last got a tombstone
	unseen         store.HighWater  // see Unseen

	overwrites    atomic.Uint64 // see concurrent.go
	evictedShared atomic.Bool   // an element that peers may keep was evicted; Lacks clears it
	resyncDue     atomic.Bool   // replicas may differ; ResyncDue clears it

	merger atomic.Pointer[Merger] // nil if there is none
}

// New makes the layer over an empty table.
func New(c Config) *Layer {
	l := &Layer{
		region: c.Region, table: c.Table, attrs: c.Table.Attributes(), clock: c.Clock, digest: c.Digest, peers: c.Peers,
		refusals: c.Refusals, collisions: c.Collisions, join: c.Join, retention: c.Retention, spills: c.Spills,
	}
	l.forgot, l.onDemand = c.Table.Forgot(), c.OnDemand
	l.idle.Store(c.OnDemand)
	for shard := range l.uncounted {
		l.uncounted[shard] = c.OnDemand
	}
	l.members = Members{Layer: l, TierMerges: c.TierMerges}
	return l
}

// Counts returns the number of range tombstones, and that of concurrent overwrites since the start.
func (l *Layer) Counts() (ranges int, overwrites uint64) {
	if l == nil {
		return 0, 0
	}
	return int(l.ranges.count.Load()), l.overwrites.Load()
}
