// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"lateral/internal/base/sleep"
)

// Activity says which keys the clients of all hosts use most.
type Activity struct {
	Reads, Writes Traffic
	Hosts         int      // the number of hosts that contributed
	Notes         []string // the hosts that did not contribute, and why
}

// Traffic describes either the reads or the writes during a one-second sample. A write counts on
// the host that executes it, and not on the replicas.
type Traffic struct {
	Rate float64   `json:"rate"`           // accesses per second, summed over all keys
	Keys []BusyKey `json:"keys,omitempty"` // the busiest first
}

// A BusyKey is a frequently used key, with its reads or writes per second.
type BusyKey struct {
	Key
	Rate  float64    `json:"rate"`
	Hosts []HostRate `json:"-"` // the busiest first
}

// A HostRate is one host's share of a key's rate.
type HostRate struct {
	Host string  `json:"host"`
	Rate float64 `json:"rate"`
}

// A trafficSample holds the reads and writes that one node sampled.
type trafficSample struct {
	Reads  Traffic `json:"reads"`
	Writes Traffic `json:"writes"`
}

const (
	sampleTime = time.Second
	// maxBusyKeys is how many keys each host reports. It is more than are shown, because the
	// busiest key of the cluster may be far from the top on every single host.
	maxBusyKeys = 4 * maxRanked
	// minSightings is how often a key must occur in a sample to count as busy. It applies if only a
	// fraction of the accesses was recorded, because a rarely used key can then appear in the
	// sample by chance.
	minSightings = 4
	// maxRate caps the rates that peers report, so that their sums stay finite.
	maxRate = 1e12
)

// Activity asks all hosts to sample key accesses for one second, and returns the combined result.
// It covers one region, or all regions if region is "". Accesses are not counted outside such a
// sample.
func (m *Monitor) Activity(ctx context.Context, region string) (Activity, error) {
	st := m.nodeStatus()
	parts, notes, err := m.gather(ctx, &st, m.newInquiry(topicActivity, &st, region))
	if err != nil {
		return Activity{}, err
	}
	a := Activity{Notes: notes}
	var reads, writes trafficSum
	for _, p := range parts {
		if p.Activity != nil {
			a.Hosts++
			reads.add(p.host, p.Activity.Reads)
			writes.add(p.host, p.Activity.Writes)
		}
	}
	a.Reads, a.Writes = reads.result(), writes.result()
	return a, nil
}

// sampleTraffic samples this node's reads and writes in the given regions for sampleTime. Only one
// sample runs at a time.
func (m *Monitor) sampleTraffic(ctx context.Context, regions []Region) (*trafficSample, error) {
	release, err := acquire(ctx, m.sampling)
	if err != nil {
		return nil, err
	}
	defer release()
	var reads, writes []func() ([]string, int)
	for _, r := range regions {
		reads, writes = append(reads, r.SampleReads()), append(writes, r.SampleWrites())
	}
	began := time.Now()
	sleep.For(ctx, sampleTime)
	var s trafficSample
	for i, r := range regions {
		s.Reads.addRegionSample(r.Name(), reads[i], began)
		s.Writes.addRegionSample(r.Name(), writes[i], began)
	}
	return &s, ctx.Err()
}

// addRegionSample calls stop to end the sampling of a region, and adds the result to t. stop
// returns the sampled keys and a weight, which is the number of accesses that each sampled key
// represents.
func (t *Traffic) addRegionSample(region string, stop func() (keys []string, weight int), began time.Time) {
	keys, weight := stop()
	each := float64(weight) / time.Since(began).Seconds()
	sightings := map[string]int{}
	for _, key := range keys {
		sightings[key]++
		t.Rate += each
	}
	for key, n := range sightings {
		if weight == 1 || n >= minSightings {
			t.Keys = append(t.Keys, BusyKey{Key: keyIn(region, key), Rate: float64(n) * each})
		}
	}
	t.keepBusiest(maxBusyKeys)
}

func (t *Traffic) keepBusiest(n int) {
	slices.SortFunc(t.Keys, func(a, b BusyKey) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Region, b.Region), bytes.Compare(a.Bytes, b.Bytes))
	})
	t.Keys = firstN(t.Keys, n)
}

// A trafficSum adds up the Traffic of several hosts.
type trafficSum struct {
	Traffic
	index map[[2]string]int // region and key → position in Keys
}

func (s *trafficSum) add(host string, t Traffic) {
	if s.index == nil {
		s.index = map[[2]string]int{}
	}
	believed := func(rate float64) float64 { return min(max(rate, 0), maxRate) }
	s.Rate += believed(t.Rate)
	for _, k := range firstN(t.Keys, maxBusyKeys) {
		id := [2]string{k.Region, string(k.Bytes)}
		at, known := s.index[id]
		if !known {
			at = len(s.Keys)
			s.index[id], s.Keys = at, append(s.Keys, BusyKey{Key: k.Key})
		}
		sum := &s.Keys[at]
		sum.Rate += believed(k.Rate)
		sum.Hosts = append(sum.Hosts, HostRate{host, believed(k.Rate)})
	}
}

func (s *trafficSum) result() Traffic {
	s.keepBusiest(maxRanked)
	for _, k := range s.Keys {
		slices.SortStableFunc(k.Hosts, func(a, b HostRate) int { return cmp.Compare(b.Rate, a.Rate) })
	}
	return s.Traffic
}
