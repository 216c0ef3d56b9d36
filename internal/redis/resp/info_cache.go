// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
)

// An infoSnapshot holds the INFO fields that are expensive to compute. They need the node's full
// status and a sample of the keys, which cost ten times as much as all other fields together.
type infoSnapshot struct {
	at          time.Time
	view        uint64 // the number of the cluster's view when the snapshot was taken, or 0
	onDisk      *cache.PersistenceStatus
	sizes       databaseSizes
	replication *cache.OrderStatus
	replicas    int
	meanTTLs    map[int]int64 // ms, by database
	changes     uint64        // see countChanges
	clients     clientCensus
}

func takeInfoSnapshot(s *Server) *infoSnapshot {
	taken := &infoSnapshot{at: time.Now(), view: viewOf(s), meanTTLs: map[int]int64{}}
	st := s.nodeStatus()
	taken.onDisk, taken.replication, taken.replicas = st.OnDisk(), st.Order, s.space.Database(0).Base.AckingPeers()
	taken.changes, taken.clients = countChanges(st), s.takeClientCensus()
	s.eachUsedDatabase(func(d *keyspace.Database, _ int) { taken.meanTTLs[d.Index] = s.meanTTL(d) })
	taken.sizes = measureManyDatabases(s)
	return taken
}

func viewOf(s *Server) uint64 {
	if o := s.config.Replicator; o != nil && o.HasView() {
		return o.View().Number
	}
	return 0
}

// meanTTL estimates the mean remaining TTL, in milliseconds, of a database's expiring keys.
func (s *Server) meanTTL(d *keyspace.Database) int64 {
	var millis, keys float64
	for _, r := range d.Regions {
		n := float64(r.Expiring())
		if n == 0 || s.config.MeanTTL == nil {
			continue
		}
		if mean := s.config.MeanTTL(r.Name()); mean > 0 {
			millis += n * float64(mean.Milliseconds())
			keys += n
		}
	}
	return int64(millis / max(keys, 1))
}

// infoCache keeps a recent infoSnapshot for INFO without arguments, which WordPress sends for every
// page. An INFO that asks for specific sections bypasses the cache.
type infoCache struct {
	last        atomic.Pointer[infoSnapshot]
	wantedUntil atomic.Int64 // the Server.uptimeSeconds until which the snapshot is refreshed
}

const (
	// maxInfoAge is the age up to which a cached snapshot is used. It allows the refresh, which
	// runs every second, to be late.
	maxInfoAge = 2 * time.Second
	// infoRefreshSeconds is how long the snapshot keeps being refreshed after an INFO.
	infoRefreshSeconds = 10
)

func (ss *infoCache) recent(s *Server) *infoSnapshot {
	ss.wantedUntil.Store(s.uptimeSeconds.Load() + infoRefreshSeconds)
	last := ss.last.Load()
	if last == nil || time.Since(last.at) > maxInfoAge || last.view != viewOf(s) {
		last = takeInfoSnapshot(s)
		ss.last.Store(last)
	}
	return last
}

// isWanted reports whether INFO without arguments was called recently.
func (ss *infoCache) isWanted(s *Server) bool { return s.uptimeSeconds.Load() < ss.wantedUntil.Load() }

// renew refreshes the snapshot if INFO was called recently. It is called every second.
func (ss *infoCache) renew(s *Server) {
	if ss.isWanted(s) {
		ss.last.Store(takeInfoSnapshot(s))
	}
}
