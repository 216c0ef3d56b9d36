// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/redis/keyspace"
)

// A infoSnapshot has the fields of INFO that are no counters. They need the node's whole status and a sample of the keys, which
// cost ten times as much as all other fields.
type infoSnapshot struct {
	at          time.Time
	view        uint64 // the number of the view at that time, or 0
	onDisk      *cache.PersistenceStatus
	replication *cache.OrderStatus
	replicas    int
	meanTTLs    map[int]int64 // ms, by database
}

func takeInfoSnapshot(s *Server) *infoSnapshot {
	taken := &infoSnapshot{at: time.Now(), view: viewOf(s), meanTTLs: map[int]int64{}}
	st := s.nodeStatus()
	taken.onDisk, taken.replication, taken.replicas = st.OnDisk(), st.Order, countReplicas(s, st)
	s.eachUsedDatabase(func(d *keyspace.Database, _ int) { taken.meanTTLs[d.Index] = s.meanTTL(d) })
	return taken
}

func viewOf(s *Server) uint64 {
	if o := s.config.Replicator; o != nil && o.HasViews() {
		return o.View().Number
	}
	return 0
}

func countReplicas(s *Server, st *cache.Status) int {
	if st.Order != nil && len(st.Order.LightHosts) > 0 { // they are linked, and no copies
		return s.config.Replicator.Replicas()
	}
	region, peers := s.space.Database(0).Base.Name(), map[string]bool{}
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			if l.Protocol == "mesh" && slices.Contains(l.Regions, region) {
				peers[l.PeerID] = true
			}
		}
	}
	return len(peers)
}

// meanTTL estimates how many ms the keys of a database that expire have left.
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

// infoCache keeps a survey ready for INFO without arguments, which WordPress sends with every page. A client that
// names a section gets a new one.
type infoCache struct {
	last        atomic.Pointer[infoSnapshot]
	wantedUntil atomic.Int64 // in Server.uptimeSeconds
}

const (
	// maxInfoAge leaves the housekeeping, which runs every second, time to be late.
	maxInfoAge = 2 * time.Second
	// infoRefreshSeconds is for how long after a request surveys are renewed.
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

// renew is called every second.
func (ss *infoCache) renew(s *Server) {
	if s.uptimeSeconds.Load() < ss.wantedUntil.Load() {
		ss.last.Store(takeInfoSnapshot(s))
	}
}
