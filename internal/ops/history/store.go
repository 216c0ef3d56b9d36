// SPDX-License-Identifier: Apache-2.0

package history

import "maps"

// A metric is a kind of measurement. Its name is part of the requests between members.
type metric string

// Counters are stored as rates per second, durations in seconds.
const (
	up        metric = "up"        // 1 while the member was recording
	gets      metric = "gets"      // by region
	hits      metric = "hits"      // by region
	writes    metric = "writes"    // by region
	lost      metric = "lost"      // by region: evicted or dropped elements
	size      metric = "size"      // by region
	requests  metric = "requests"  // by API
	latency   metric = "latency"   // of requests, by histogram bucket
	roundTrip metric = "roundtrip" // of replication, by histogram bucket
	delay     metric = "delay"     // by peer
	down      metric = "down"      // by peer: 1 if a link to it is missing or stalled
	behind    metric = "behind"    // see Endpoint.unconfirmed
	faults    metric = "faults"    // by kind
	process   metric = "process"   // bytes that the Go runtime holds
	sent      metric = "sent"      // bytes to peers
)

// peak reports whether an interval has the maximum of its samples instead of the mean, so
// that a short fault stays visible at any zoom.
func (m metric) peak() bool { return m == delay || m == down || m == behind }

func (m metric) byRegion() bool {
	return m == gets || m == hits || m == writes || m == lost || m == size
}

func (m metric) histogram() bool { return m == latency || m == roundTrip }

// combine merges simultaneous values of several members or labels.
func (m metric) combine(a, b float32) float32 {
	if m == delay || m == behind {
		return max(a, b)
	}
	return a + b
}

// A key names a time series.
type key struct {
	metric metric
	label  string
}

// other is the label of everything that has no series of its own.
const other = "(other)"

// day is the retention in seconds.
const day = 24 * 60 * 60

// A resolution is a number of slots of some seconds each.
type resolution struct{ step, slots int64 }

// Each resolution has a few more slots than its period, as queries begin at a whole step.
var (
	fine   = []resolution{{1, 920}, {10, 370}, {120, 730}}
	coarse = []resolution{{10, 370}, {240, 365}}
)

// A ring holds the latest slots of a series at one resolution.
type ring struct {
	resolution
	last   int64 // number of the newest slot: Unix time / step
	values []float32
}

func newRings(of []resolution) []ring {
	rings := make([]ring, len(of))
	for i, r := range of {
		rings[i] = ring{resolution: r, values: make([]float32, r.slots)}
	}
	return rings
}

func (r *ring) add(at int64, v float32, peak bool) {
	n := at / r.step
	for i := max(r.last, n-r.slots) + 1; i <= n; i++ {
		r.values[i%r.slots] = 0
	}
	r.last = n
	if p := &r.values[n%r.slots]; peak {
		*p = max(*p, v)
	} else {
		*p += v
	}
}

// over returns the sum or the maximum of the slots that overlap an interval.
func (r *ring) over(from, to int64, peak bool) (v float32) {
	for n := max(from/r.step, r.last-r.slots+1, 0); n <= min((to-1)/r.step, r.last); n++ {
		if peak {
			v = max(v, r.values[n%r.slots])
		} else {
			v += r.values[n%r.slots]
		}
	}
	return v
}

// A store holds a day of one member's series in bounded memory. A slot has the integral of a
// value over time, and is divided by the recorded seconds when it is read: zeros need no
// series and no work.
type store struct {
	maxFine   int // labels of a metric that get the fine resolutions
	maxSeries int // beyond this, new labels are counted as other

	end     int64 // of the latest sample, Unix time
	seconds map[resolution]*ring
	series  map[key][]ring
	labels  map[metric]int
}

func newStore(maxFine, maxSeries int) *store {
	s := &store{maxFine: maxFine, maxSeries: maxSeries, seconds: map[resolution]*ring{}, series: map[key][]ring{}, labels: map[metric]int{}}
	for _, r := range append(newRings(fine), newRings(coarse)...) {
		s.seconds[r.resolution] = &r
	}
	return s
}

// add records the values of an interval. One that is not after the latest is ignored.
func (s *store) add(at, seconds int64, values map[key]float32) {
	if at < s.end {
		return
	}
	if at/3600 != (s.end-1)/3600 {
		s.expire(at)
	}
	s.end = at + seconds
	for _, r := range s.seconds {
		r.add(at, float32(seconds), false)
	}
	for k, v := range values {
		if v <= 0 {
			continue
		}
		peak := k.metric.peak()
		if !peak {
			v *= float32(seconds)
		}
		rings := s.rings(k)
		for i := range rings {
			rings[i].add(at, v, peak)
		}
	}
}

func (s *store) rings(k key) []ring {
	if rings := s.series[k]; rings != nil {
		return rings
	}
	// The first labels of a metric are always admitted: many regions must not keep a
	// failing peer from being named.
	first := s.labels[k.metric] < s.maxFine || k.metric.histogram()
	if !first && len(s.series) >= s.maxSeries && k.label != other {
		return s.rings(key{k.metric, other})
	}
	of := coarse
	if first && s.maxFine > 0 {
		of = fine
	}
	s.labels[k.metric]++
	s.series[k] = newRings(of)
	return s.series[k]
}

// expire frees the series that have been zero for a day.
func (s *store) expire(now int64) {
	maps.DeleteFunc(s.series, func(k key, rings []ring) bool {
		old := rings[0].last*rings[0].step < now-day
		if old {
			s.labels[k.metric]--
		}
		return old
	})
}

// read returns the series that a query selects, except those that are zero throughout.
func (s *store) read(q *query) table {
	out := table{}
	for k, rings := range s.series {
		if !q.selects(k) {
			continue
		}
		peak := k.metric.peak()
		for i := range q.Points {
			from := q.time(i)
			r := s.finest(rings, from)
			v := r.over(from, from+q.Step, peak)
			if v == 0 {
				continue
			}
			if seconds := s.seconds[r.resolution].over(from, from+q.Step, false); seconds == 0 {
				continue // older than the retention
			} else if !peak {
				v /= seconds
			}
			out.row(k, q.Points)[i] = v
		}
	}
	return out
}

// finest returns the first ring that reaches back to a time.
func (s *store) finest(rings []ring, at int64) *ring {
	for i := range rings {
		if r := &rings[i]; at/r.step > s.end/r.step-r.slots {
			return r
		}
	}
	return &rings[len(rings)-1]
}
