// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Config configures a Layer.
type Config struct {
	Region     string
	Table      *store.Table
	Clock      *cache.Clock
	Digest     Digest
	Peers      Peers
	Refusals   *Refusals
	Collisions *Collisions // may be nil
	Join       Join        // may be nil

	Retention  time.Duration // how long to keep a tombstone that some node may not have received
	Spills     bool          // evicted elements are written to a disk
	TierMerges bool          // a tier merges collections, so removed members need tombstones

	// OnDemand is set if the table may already hold elements. The digest then covers them only after a
	// call of EnsureDigest.
	OnDemand bool
}

// A Layer merges the versions of one replicated region. Other regions use a nil *Layer, which has
// no tombstones and no digest. Most methods accept a nil receiver; the exceptions are those that
// decide on a change or are given a shared record.
type Layer struct {
	// New sets the fields from here to spills, and they never change afterwards.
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

	// digest counts the replicated version (SharedVersion) of every entry, and every range
	// tombstone. It is updated under the lock of the entry or range tombstone.
	digest Digest
	// per-shard checksum of the digest's contents; used only if invariant.Enabled
	sums [store.MaxShards]uint64

	// These fields change only with Config.OnDemand.
	counted  store.Frontier // the digest covers the keys that this frontier has passed
	count    sync.Once
	onDemand bool

	ranges  rangeTombstones
	expired expiredVersions

	// These are stamp times, or 0 if unset. Only Rewind and RecordStable lower them.
	evictedRemoval store.HighWater  // the newest tombstone that was evicted before all nodes had it; see resurrects
	evicted        store.HighWater  // the newest version that has left memory although peers may hold it
	forgot         *store.HighWater // the newest removal whose tombstone may have been purged
	memberRemoved  store.HighWater  // when a member was last removed from a collection
	unseen         store.HighWater  // the newest version that was evicted or expired before all nodes had it

	overwrites atomic.Uint64 // number of concurrent writes that overwrote each other
	// an element that peers may keep was evicted; HasSpaceAfterEviction clears it
	evictedShared atomic.Bool
	resyncDue     atomic.Bool // replicas may differ; ResyncDue clears it

	merger atomic.Pointer[Merger] // nil if there is none
}

// New creates a merge layer for c.Table. It does not add existing entries to the digest.
func New(c Config) *Layer {
	l := &Layer{
		region: c.Region, table: c.Table, attrs: c.Table.Attributes(), clock: c.Clock, digest: c.Digest, peers: c.Peers,
		refusals: c.Refusals, collisions: c.Collisions, join: c.Join, retention: c.Retention, spills: c.Spills,
	}
	l.forgot, l.onDemand = c.Table.Forgot(), c.OnDemand
	l.members = Members{Layer: l, TierMerges: c.TierMerges}
	return l
}

// Counts returns the current number of range tombstones, and the total number of concurrent
// overwrites.
func (l *Layer) Counts() (ranges int, overwrites uint64) {
	if l == nil {
		return 0, 0
	}
	return int(l.ranges.count.Load()), l.overwrites.Load()
}
