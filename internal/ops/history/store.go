// SPDX-License-Identifier: Apache-2.0

package history

import "maps"

// A metric is a kind of measurement. Its name is sent between members, and so must not change.
type metric string

// Counters are stored as rates per second, durations in seconds.
const (
	metricUp        metric = "up"        // 1 while the member was recording
	metricGets      metric = "gets"      // reads, by region
	metricHits      metric = "hits"      // reads that were hits, by region
	metricWrites    metric = "writes"    // by region
	metricEvicted   metric = "evicted"   // keys evicted for any reason, by region
	metricLost      metric = "lost"      // by region: keys that were discarded, or evicted unexpectedly
	metricSize      metric = "size"      // by region: the bytes that count against its limit
	metricRequests  metric = "requests"  // by API
	metricLatency   metric = "latency"   // request latency, by histogram bucket
	metricRoundTrip metric = "roundtrip" // replication latency, by histogram bucket
	metricDelay     metric = "delay"     // the delay of the link, by peer
	metricDown      metric = "down"      // by peer: 1 if a link to it is missing or stalled
	metricBehind    metric = "behind"    // the age of the oldest change that a peer may lack
	metricFaults    metric = "faults"    // errors and conflicts, by kind
	metricProcess   metric = "process"   // bytes that the Go runtime holds
	metricSent      metric = "sent"      // bytes to peers
)

// usesPeak reports whether an interval shows the maximum of its samples instead of their mean, so
// that a brief fault stays visible at every zoom level.
func (m metric) usesPeak() bool { return m == metricDelay || m == metricDown || m == metricBehind }

func (m metric) byRegion() bool {
	return m == metricGets || m == metricHits || m == metricWrites || m == metricEvicted || m == metricLost || m == metricSize
}

func (m metric) histogram() bool { return m == metricLatency || m == metricRoundTrip }

// combine merges simultaneous values of several members or labels.
func (m metric) combine(a, b float32) float32 {
	if m == metricDelay || m == metricBehind {
		return max(a, b)
	}
	return a + b
}

// A seriesKey identifies a time series.
type seriesKey struct {
	metric metric
	label  string
}

// otherLabel is the label of the series that combines all labels without a series of their own.
const otherLabel = "(other)"

// day is the retention in seconds.
const day = 24 * 60 * 60

// A resolution describes the size of a ring buffer: its number of slots, and the seconds that each
// slot covers (step).
type resolution struct{ step, slots int64 }

// The sets of resolutions at which a series can be kept. fine covers 15 minutes, an hour and a day,
// and coarse an hour and a day. Each has a few spare slots, because a query is aligned to whole
// steps.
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

// add adds v to the slot for the Unix time at, or keeps the maximum if peak is set. It first clears
// the slots that the ring advances over.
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

// aggregate returns the sum of the slots that overlap the interval [from, to), or their maximum if
// peak is set.
func (r *ring) aggregate(from, to int64, peak bool) (v float32) {
	for n := max(from/r.step, r.last-r.slots+1, 0); n <= min((to-1)/r.step, r.last); n++ {
		if peak {
			v = max(v, r.values[n%r.slots])
		} else {
			v += r.values[n%r.slots]
		}
	}
	return v
}

// A seriesStore holds one day of a member's time series in bounded memory.
//
// A slot holds the sum of each value multiplied by the seconds that it lasted. A read divides that
// sum by the seconds recorded in the slot, which gives the mean. A zero value adds nothing to the
// sum, so it needs neither a series nor an update. Metrics that show peaks (see usesPeak) store the
// maximum instead.
type seriesStore struct {
	maxFine   int // how many labels of each metric are also kept at one-second resolution
	maxSeries int // beyond this many series, new labels are counted under otherLabel

	end int64 // the Unix time at which the latest sample ends
	// seconds counts the recorded seconds in each slot of each resolution.
	seconds map[resolution]*ring
	series  map[seriesKey][]ring
	// labels counts the series of each metric.
	labels map[metric]int
}

func newStore(maxFine, maxSeries int) *seriesStore {
	s := &seriesStore{maxFine: maxFine, maxSeries: maxSeries, seconds: map[resolution]*ring{}, series: map[seriesKey][]ring{}, labels: map[metric]int{}}
	for _, r := range append(newRings(fine), newRings(coarse)...) {
		s.seconds[r.resolution] = &r
	}
	return s
}

// add records values for the interval that starts at the Unix time at and lasts for seconds. It
// ignores an interval that starts before the previous one ended.
func (s *seriesStore) add(at, seconds int64, values map[seriesKey]float32) {
	if at < s.end {
		return
	}
	// Free unused series once an hour.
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
		peak := k.metric.usesPeak()
		if !peak {
			v *= float32(seconds)
		}
		rings := s.rings(k)
		for i := range rings {
			rings[i].add(at, v, peak)
		}
	}
}

// rings returns the ring buffers of the series k, creating them if necessary. If the store is full,
// it may return the metric's otherLabel series instead.
func (s *seriesStore) rings(k seriesKey) []ring {
	if rings := s.series[k]; rings != nil {
		return rings
	}
	// The first maxFine labels of each metric always get a series of their own, even if the store
	// is full. Otherwise the series of many regions could fill the store, and leave no series for a
	// failing peer.
	first := s.labels[k.metric] < s.maxFine || k.metric.histogram()
	if !first && len(s.series) >= s.maxSeries && k.label != otherLabel {
		return s.rings(seriesKey{k.metric, otherLabel})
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
func (s *seriesStore) expire(now int64) {
	maps.DeleteFunc(s.series, func(k seriesKey, rings []ring) bool {
		old := rings[0].last*rings[0].step < now-day
		if old {
			s.labels[k.metric]--
		}
		return old
	})
}

// read returns the series that a query selects, except those that are zero throughout.
func (s *seriesStore) read(q *query) seriesTable {
	out := seriesTable{}
	for k, rings := range s.series {
		if !q.selects(k) {
			continue
		}
		peak := k.metric.usesPeak()
		for i := range q.Points {
			from := q.time(i)
			r := s.finest(rings, from)
			v := r.aggregate(from, from+q.Step, peak)
			if v == 0 {
				continue
			}
			if seconds := s.seconds[r.resolution].aggregate(from, from+q.Step, false); seconds == 0 {
				continue // older than the retention
			} else if !peak {
				v /= seconds
			}
			out.row(k, q.Points)[i] = v
		}
	}
	return out
}

// finest returns the ring with the highest resolution that still covers the time at, or the
// coarsest ring if none does.
func (s *seriesStore) finest(rings []ring, at int64) *ring {
	for i := range rings {
		if r := &rings[i]; at/r.step > s.end/r.step-r.slots {
			return r
		}
	}
	return &rings[len(rings)-1]
}
