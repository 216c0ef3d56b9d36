// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/redis/keyspace"
)

// A survey has the fields of INFO that are no counters. They need the node's whole status and a sample of the keys, which
// cost ten times as much as all other fields.
type survey struct {
	at          time.Time
	view        uint64 // the number of the view at that time, or 0
	onDisk      *cache.PersistenceStatus
	replication *cache.OrderStatus
	replicas    int
	meanTTLs    map[int]int64 // ms, by database
}

func takeSurvey(s *Server) *survey {
	taken := &survey{at: time.Now(), view: viewOf(s), meanTTLs: map[int]int64{}}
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

// surveys keeps a survey ready for INFO without arguments, which WordPress sends with every page. A client that
// names a section gets a new one.
type surveys struct {
	last        atomic.Pointer[survey]
	wantedUntil atomic.Int64 // in Server.second
}

const (
	// maxSurveyAge leaves the housekeeping, which runs every second, time to be late.
	maxSurveyAge = 2 * time.Second
	// surveySeconds is for how long after a request surveys are renewed.
	surveySeconds = 10
)

func (ss *surveys) recent(s *Server) *survey {
	ss.wantedUntil.Store(s.second.Load() + surveySeconds)
	last := ss.last.Load()
	if last == nil || time.Since(last.at) > maxSurveyAge || last.view != viewOf(s) {
		last = takeSurvey(s)
		ss.last.Store(last)
	}
	return last
}

// renew is called every second.
func (ss *surveys) renew(s *Server) {
	if s.second.Load() < ss.wantedUntil.Load() {
		ss.last.Store(takeSurvey(s))
	}
}
