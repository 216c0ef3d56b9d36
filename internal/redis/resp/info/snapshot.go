// SPDX-License-Identifier: Apache-2.0

package info

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/admin"
)

// An infoSnapshot holds the INFO fields that are expensive to compute. They need the node's full
// status and a sample of the keys, which cost ten times as much as all other fields together.
type infoSnapshot struct {
	at          time.Time
	view        uint64 // the number of the cluster's view when the snapshot was taken, or 0
	onDisk      *cache.PersistenceStatus
	appendOnly  bool
	sizes       databaseSizes
	replication *cache.OrderStatus
	replicas    int
	meanTTLs    map[int]int64 // ms, by database
	changes     uint64        // see admin.CountChanges
	clients     Census
}

func takeInfoSnapshot(s *Server) *infoSnapshot {
	taken := &infoSnapshot{at: time.Now(), view: viewOf(s), meanTTLs: map[int]int64{}}
	st := s.host.NodeStatus()
	taken.appendOnly = s.admin.IsAppendOnly(st)
	taken.onDisk, taken.replication, taken.replicas = st.Persistence, st.Order, s.host.Keyspace.Database(0).Base.AckingPeers()
	taken.changes, taken.clients = admin.CountChanges(st), s.connections.TakeCensus()
	s.eachUsedDatabase(func(d *keyspace.Database, _ int) { taken.meanTTLs[d.Index] = s.meanTTL(d) })
	taken.sizes = measureManyDatabases(s)
	return taken
}

func viewOf(s *Server) uint64 {
	if o := s.host.Replicator; o != nil && o.HasView() {
		return o.View().Number
	}
	return 0
}

// infoCache keeps a recent infoSnapshot for INFO without arguments, which WordPress sends for every
// page. An INFO that asks for specific sections bypasses the cache.
type infoCache struct {
	last        atomic.Pointer[infoSnapshot]
	wantedUntil atomic.Int64 // the Unix time until which the snapshot is refreshed
}

const (
	// maxInfoAge is the age up to which a cached snapshot is used. It allows the refresh, which
	// runs every second, to be late.
	maxInfoAge = 2 * time.Second
	// infoRefreshSeconds is how long the snapshot keeps being refreshed after an INFO.
	infoRefreshSeconds = 10
)

func (ss *infoCache) recent(s *Server) *infoSnapshot {
	ss.wantedUntil.Store(time.Now().Unix() + infoRefreshSeconds)
	last := ss.last.Load()
	if last == nil || time.Since(last.at) > maxInfoAge || last.view != viewOf(s) {
		last = takeInfoSnapshot(s)
		ss.last.Store(last)
	}
	return last
}

// isWanted reports whether INFO without arguments was called recently.
func (ss *infoCache) isWanted() bool { return time.Now().Unix() < ss.wantedUntil.Load() }

// Refresh renews the snapshot if INFO was called recently, and samples the memory in use.
func (s *Server) Refresh() {
	if s.infoCache.isWanted() {
		s.infoCache.last.Store(takeInfoSnapshot(s))
	}
	s.samplePeakMemory()
}

// DropSnapshot makes the next INFO compute all its fields.
func (s *Server) DropSnapshot() { s.infoCache.last.Store(nil) }

// maxMeasuredDatabases is the number of open databases up to which every INFO measures their memory
// and counts their TTLs. That locks each shard of each database, which takes milliseconds for a few
// hundred databases.
const maxMeasuredDatabases = 16

// databaseSizes is the part of an infoSnapshot that is kept only if there are more than
// maxMeasuredDatabases. Otherwise it is empty.
type databaseSizes struct {
	memory   *cache.MemoryStatus
	expiring map[int]int // the number of keys with a TTL, by database
}

func measureManyDatabases(s *Server) (sizes databaseSizes) {
	databases := s.host.Keyspace.Databases()
	if len(databases) <= maxMeasuredDatabases {
		return sizes
	}
	sizes = databaseSizes{new(s.host.MemoryStatus()), make(map[int]int, len(databases))}
	for index, d := range databases {
		sizes.expiring[index] = d.Expiring()
	}
	return sizes
}

// expiringIn returns how many keys of a database have a TTL.
func (sizes *databaseSizes) expiringIn(d *keyspace.Database) int {
	if n, measured := sizes.expiring[d.Index]; measured {
		return n
	}
	return d.Expiring()
}

// memoryStatus returns the memory status, from the report's snapshot if that has one.
func (r *infoReport) memoryStatus() cache.MemoryStatus {
	if r.taken != nil && r.taken.sizes.memory != nil {
		return *r.taken.sizes.memory
	}
	return r.server.host.MemoryStatus()
}
