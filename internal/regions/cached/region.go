// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/regions/region"
	"lateral/internal/storage/loads"
)

// A Region combines a region's memory with its peers, disks and remote tiers, and decides when
// memory may be read.
type Region struct {
	// These fields do not change once the region is open.
	Region    *region.Region
	Owner     Owner
	Process   *nodeenv.Process
	Endpoints []*Peers // not empty unless the region is local
	FromFiles bool     // memory is restored from the state directory
	Attr      *cache.Attributes
	Digest    *converge.Digest // nil unless the region is replicated
	Disks     []*Disk
	Tiers     []*regionTier // remote tiers
	UseRemote bool          // puts may go to the remote tiers
	// Observed is the name of the endpoint through which the region only listens to a cluster
	// (ListenOnly), or "".
	Observed string
	// the acknowledgements that a write waits for by default; never RegionAcks
	Acks       cache.Acks
	AckTimeout time.Duration
	Session    bool // the region holds sessions: it is replicated and Acks is not NoAcks
	// AsksAllPeers is set in a session region whose configuration chooses Acks. A miss then takes the newest
	// answer of all peers. In a JCS file without that line, AllowGet decides whom a miss asks.
	AsksAllPeers bool
	// AwaitsInvalidations is set in an invalidated region with Acks=linked.
	AwaitsInvalidations bool
	Strict              *strictState // nil unless Strict=true
	Outage              *outage      // nil in a strict region, and if a lost link does not affect reads

	Flights  loads.Flights
	votes    voteTable
	Absence  atomic.Pointer[Absence] // the last absence, until it no longer needs checking
	Leftover atomic.Bool             // the region holds sessions that no peer took over at shutdown
	Kept     atomic.Bool             // all of memory was written to disk for the next start

	// Only housekeeping uses these fields.
	warned       bool      // watchers have been told that memory is bypassed; see NotifyIfBypassed
	compared     time.Time // when free capacity last triggered a sync
	compareAgain bool      // the second of the two syncs after free capacity is due; see Compare
	collisionLog collisionLog
}

// An Owner is the region as package engine presents it to clients and peers.
type Owner interface {
	mesh.Region
	Find(ctx context.Context, key string) (cache.Element, bool, error)
	// Await waits for the acknowledgements of a write.
	Await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error
}

// compareEvery is the minimum interval between syncs triggered by free capacity. Without it a busy,
// bounded region would sync constantly.
const compareEvery = 10 * time.Second

// Compare starts a sync if there are signs that the replicas differ: the merge layer has requested
// one, or the region has free capacity again after evictions. Free capacity triggers two syncs. The
// first fetches elements to this node, and the second passes them on to peers that could not get
// them while this node was full.
func (m *Region) Compare() {
	due := m.Region.Merge().ResyncDue() || m.compareAgain
	m.compareAgain = time.Since(m.compared) >= compareEvery && m.Region.Merge().HasSpaceAfterEviction()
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

// NotifyIfBypassed notifies the region's watchers when reads start to bypass memory, because
// anything that the watchers have cached may be stale too. Removals that arrive after the link
// recovers are reported individually. Only the housekeeping goroutine may call it.
func (m *Region) NotifyIfBypassed() {
	now := m.bypass()
	if now && !m.warned {
		m.Region.Watchers().SendMissed()
	}
	m.warned = now
}
