// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/local"
	"lateral/internal/regions/region"
)

// A Region is the memory of a region with its peers, disks and remote caches, and the rules for when that memory may be read.
type Region struct {
	// These fields do not change once the region is open.
	Region     *region.Region
	Owner      Owner
	Process    *local.Process
	Endpoints  []*Peers // not empty unless the region is local
	FromFiles  bool     // memory is restored from the state directory
	Attr       *cache.Attributes
	Digest     *converge.Digest // nil unless the region is replicated
	Disks      []*Disk
	Tiers      []*regionTier // the remote ones, without a backing tier
	UseRemote  bool          // puts may go to the remote tiers
	Observed   string        // the endpoint with ListenOnly through which a cluster writes here, "" if none
	Acks       cache.Acks    // never RegionAcks
	AckTimeout time.Duration
	Session    bool         // replicated, and acks is not NoAcks
	Strict     *strictState // nil without Strict
	Outage     *outage      // nil with strict, and where a link that is down makes no difference

	Flights  Flights
	votes    voteTable
	Absence  atomic.Pointer[Absence] // the last one, as long as it may matter
	Leftover atomic.Bool             // it has sessions that no peer took over, see Node.drain
	Kept     atomic.Bool             // all of memory is on disk, for the next start
	Fronted  atomic.Bool             // a listener serves it, and logs evictions by itself

	// Only housekeeping uses these fields.
	warned       bool      // watchers know that memory is bypassed, see warn
	loggedFull   bool      // the first eviction has been logged
	compared     time.Time // when replicas were last compared because there was room again
	compareAgain bool      // the second of the two comparisons is due, see compare
	collisionLog collisionLog
}

// An Owner takes the calls that go another way if the memory belongs to a database.
type Owner interface {
	Apply(now int64, c cache.Command) (cache.Reply, error)
	Find(ctx context.Context, key string) (cache.Element, bool, error)
	// Await waits for the acknowledgements of a write.
	Await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error
	// MayKeepFetched reports whether memory may keep what a remote tier has answered.
	MayKeepFetched() bool
}

// compareEvery bounds how often a bounded region has its replicas compared
// because there is room again; a busy one has room every other moment.
const compareEvery = 10 * time.Second

// Compare has replicas compared where something shows that they may differ: peers may have
// what this node has no longer, or has room for only now. The latter twice: the first
// comparison brings elements here, the second takes them to peers that could not get them
// while this node had no room.
func (m *Region) Compare() {
	due := m.Region.Built().ResyncDue() || m.compareAgain
	m.compareAgain = time.Since(m.compared) >= compareEvery && m.Region.Built().Lacks()
	if m.compareAgain {
		m.compared = time.Now()
	}
	if !due && !m.compareAgain {
		return
	}
	for _, e := range m.Endpoints {
		e.Repairer.Compare()
	}
}

// WarnFull logs the first eviction of a region whose values are replicated: what
// was written there is found nowhere else.
func (m *Region) WarnFull() {
	if m.loggedFull || m.Digest == nil || m.Fronted.Load() {
		return
	}
	if m.Region.Table().EvictedForBounds() {
		m.loggedFull = true
		m.Process.Log.Warn("a "+textfmt.NounsFor(m.Region.Name()).Region()+" whose values are replicated is full and evicts keys; if they are sessions, raise its MaxObjects or MaxBytes",
			"region", m.Region.Name(), "elements", m.Region.Len(), "max_objects", m.Region.Settings().MaxObjects, "max_bytes", m.Region.Settings().MaxBytes)
	}
}

// Warn tells the watchers of a region whose memory is not looked at any more,
// because removals may be missing, that what they keep of it may be stale, too.
// Those that arrive when the link is back they hear one by one. Only the
// housekeeper calls it.
func (m *Region) Warn() {
	now := m.bypass()
	if now && !m.warned {
		m.Region.Watchers().SendMissed()
	}
	m.warned = now
}
