// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"math/bits"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/ops/health"
)

// A recorder turns counters into the values of one interval.
type recorder struct {
	apis  map[string]func() uint64
	redis func() *cache.RespStatus

	// As of the previous sample.
	at          time.Time
	totals      map[seriesKey]uint64
	regions     map[string]regionTotals
	times       map[linkID]cache.Histogram
	peers       map[string]bool // whether it was linked
	redisBefore cache.RespStatus
	partition   cache.Partition // the last whose writes this node has given up
	primary     string          // the last that this node has known

	seconds  float32 // length of the interval
	values   map[seriesKey]float32
	findings []Finding // without those of links, which pulse reads anew
}

type linkID struct {
	endpoint string
	node     cache.NodeID
}

type regionTotals struct {
	gets, hits, writes, evicted, dropped, skewed, unstored, conflicts, collisions, tierErrors uint64

	refusing bool // an exact region cannot carry out commands
	robust   bool // it has at some time been able to survive the loss of a host
	fragile  bool // it works, but has lost that ability
}

func newRecorder() recorder {
	return recorder{apis: map[string]func() uint64{}, totals: map[seriesKey]uint64{}, regions: map[string]regionTotals{}, values: map[seriesKey]float32{},
		redis: func() *cache.RespStatus { return nil }}
}

// maxLate is how many seconds a late sample fills. A longer pause of the process is a gap.
const maxLate = 5

// record takes one sample.
func (m *Monitor) record() {
	now, endpoints, regions := m.source.Now(), m.source.Endpoints(), m.source.Regions()
	status := m.nodeStatus()
	inStatus := statusFindings(&status)
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &m.recorder
	previous := r.at
	if now.Unix() == previous.Unix() {
		return
	}
	if now.Unix() < previous.Unix() {
		m.journal.rewind(now)
	}
	clear(r.values)
	r.at, r.seconds, r.findings = now, float32(now.Sub(previous).Seconds()), inStatus
	r.values[seriesKey{metric: metricUp}], r.values[seriesKey{metric: metricProcess}] = 1, processBytes()
	for _, region := range regions {
		st := region.Counters()
		r.recordRegion(&st)
	}
	r.recordMesh(endpoints)
	r.countDiscardedWrites(m.name, status.Order)
	r.recordRefusals(m.name)
	event, changed := r.newPrimary(status.Order)
	if changed {
		m.journal.mark(now, event)
	}
	for api, total := range r.apis {
		r.counter(seriesKey{metricRequests, api}, total())
	}
	var counts [buckets]float32
	for i := range counts {
		counts[i] = r.counter(bucketKey(metricLatency, i), m.latency[i].Load())
	}
	if p99 := quantile(&counts, 0.99); p99 >= slowAfter.Seconds() {
		r.findings = append(r.findings, sampledFinding(health.SlowRequests, m.name, Seconds.Format(p99), ""))
	}
	if previous.IsZero() { // the first sample is only the baseline of the counters
		return
	}
	for at := max(previous.Unix(), now.Unix()-maxLate); at < now.Unix(); at++ {
		m.store.add(at, 1, r.values)
	}
	all := append(linkFindings(m.name, endpoints), r.findings...)
	for _, f := range all[:min(len(all), maxEvents/2)] { // more would displace each other every second
		m.journal.observe(now, f)
	}
}

// rate adds the growth of a counter to a series, and returns it per second.
func (r *recorder) rate(k seriesKey, total, before uint64) float32 {
	if total <= before {
		return 0
	}
	v := float32(total-before) / r.seconds
	r.values[k] += v
	return v
}

func (r *recorder) counter(k seriesKey, total uint64) float32 {
	before := r.totals[k]
	r.totals[k] = total
	return r.rate(k, total, before)
}

func totalsOf(st *cache.RegionStatus) regionTotals {
	s := &st.Stats
	t := regionTotals{gets: s.Hits + s.Misses + s.Expired + s.Bypassed + s.Unleased, hits: s.Hits, writes: s.Puts + s.Removes,
		dropped: s.GapDrops, skewed: s.Skewed, conflicts: s.Overwrites, collisions: s.Collisions}
	t.refusing = health.Refuses(st.Exact)
	if len(st.Disks)+len(st.Remotes) == 0 { // otherwise the next tier has what memory evicts
		t.evicted = s.Evictions
	}
	for _, d := range st.Disks {
		t.evicted, t.unstored, t.tierErrors = t.evicted+d.Evicted, t.unstored+d.Lost, t.tierErrors+d.Failures+d.Harmed
	}
	for _, d := range st.Remotes {
		t.unstored, t.tierErrors = t.unstored+d.Lost, t.tierErrors+d.Failures
	}
	return t
}

func (r *recorder) recordRegion(st *cache.RegionStatus) {
	name := st.Region
	is, was := totalsOf(st), r.regions[name]
	if x := st.Exact; x != nil {
		is.robust = was.robust || x.SurvivesHosts > 0
		is.fragile = is.robust && x.Problem == "" && x.SurvivesHosts == 0
	}
	r.regions[name] = is
	r.values[seriesKey{metricSize, name}] = float32(st.Bytes)
	r.rate(seriesKey{metricGets, name}, is.gets, was.gets)
	r.rate(seriesKey{metricHits, name}, is.hits, was.hits)
	r.rate(seriesKey{metricWrites, name}, is.writes, was.writes)
	r.rate(seriesKey{metricFaults, "conflicting writes"}, is.conflicts, was.conflicts)
	r.rate(seriesKey{metricFaults, "disk or remote errors"}, is.tierErrors, was.tierErrors)
	found := func(code, value, cause string) {
		r.findings = append(r.findings, sampledFinding(code, name, value, cause))
	}
	if is.refusing && was.refusing { // an election is over before the second sample
		found(health.Refusing, "", st.Exact.Problem)
	}
	if is.fragile && was.fragile {
		found(health.Fragile, "", "")
	}
	evicts := r.rate(seriesKey{metricLost, name}, is.evicted, was.evicted) > 0
	if evicts && !health.HasEvictingPolicy(st) {
		holds := fmt.Sprintf("it holds %d keys", st.Elements)
		if st.MaxObjects >= 0 {
			holds += fmt.Sprintf(" (MaxObjects=%d)", st.MaxObjects)
		}
		f := sampledFinding(health.Evicting, name, "", holds+" in "+Bytes.Format(float64(st.Bytes)))
		if !coherence.Mode(st.Mode).Replicated() { // there is a source to load the element from again
			f.Level = health.OK
		}
		r.findings = append(r.findings, f)
	}
	if r.rate(seriesKey{metricLost, name}, is.dropped, was.dropped) > 0 {
		found(health.Dropped, "", "")
	}
	if r.rate(seriesKey{metricLost, name}, is.skewed, was.skewed) > 0 {
		found(health.Skewed, "", "")
	}
	if r.rate(seriesKey{metricLost, name}, is.unstored, was.unstored) > 0 {
		found(health.Unstored, "", "")
	}
	if r.rate(seriesKey{metricLost, name}, is.collisions, was.collisions) > 0 && len(st.Collisions) > 0 {
		cause := st.Collisions[0].Effect()
		if st.ModeAt != "" {
			cause += "; the present Mode is set at " + st.ModeAt
		}
		found(health.Colliding, collisionsText(st.Collisions), cause)
	}
}

// countDiscardedWrites counts the keys that a node has set aside after a partition among the lost ones. The other nodes list the same partition.
func (r *recorder) countDiscardedWrites(node string, order *cache.OrderStatus) {
	if order == nil {
		return
	}
	for _, p := range order.Partitions {
		if p.Loser != node || p.Ended.Before(r.partition.Ended) {
			continue
		}
		if p.Ended.After(r.partition.Ended) {
			r.partition = cache.Partition{}
		}
		r.rate(seriesKey{metricLost, "given up after a partition"}, uint64(p.Changed), uint64(r.partition.Changed))
		r.partition = p
	}
}

// collisionsText names the most recent collisions, as in "pop from (queue:*) and lock (lock:*)".
func collisionsText(recent []cache.Collision) string {
	const named = 3
	var parts []string
	for _, c := range recent[:min(len(recent), named)] {
		if recent[0].Last.Sub(c.Last) <= health.Lookup(health.Colliding).Linger {
			parts = append(parts, c.Action()+" ("+c.Prefix+")")
		}
	}
	return strings.Join(parts, " and ")
}

func (r *recorder) recordMesh(endpoints []Endpoint) {
	raise := func(k seriesKey, v float64) { r.values[k] = max(r.values[k], float32(v)) }
	var refused, malformed, bytes int64
	for _, e := range endpoints {
		refused, malformed, bytes = refused+e.Refused, malformed+e.ProtocolErrors, bytes+e.BytesOut
		raise(seriesKey{metric: metricBehind}, e.unconfirmed().Seconds())
	}
	r.counter(seriesKey{metricFaults, "refused connections"}, uint64(refused))
	r.counter(seriesKey{metricFaults, "protocol errors"}, uint64(malformed))
	r.counter(seriesKey{metric: metricSent}, uint64(bytes))
	times, peers := make(map[linkID]cache.Histogram, len(r.times)), make(map[string]bool, len(r.peers))
	for e, l := range links(endpoints) {
		peers[l.Peer] = peers[l.Peer] || r.peers[l.Peer] || l.Down == ""
		if l.Down != "" || e.stalled(l) {
			raise(seriesKey{metricDown, l.Peer}, 1)
			continue
		}
		raise(seriesKey{metricDelay, l.Peer}, l.Delay.Seconds())
		id := linkID{e.Name, l.Node}
		times[id] = l.Times
		if before, ok := r.times[id]; ok {
			first := bits.Len64(uint64(cache.TravelBounds[0].Microseconds())) - 1
			for i := range len(l.Times.Under) + 1 {
				r.rate(bucketKey(metricRoundTrip, first+i), bucketCount(l.Times, i), bucketCount(before, i))
			}
		}
	}
	for name, linked := range r.peers {
		if _, known := peers[name]; linked && !known {
			r.findings = append(r.findings, Finding{Kind: kindLeft, Subject: name, Saw: name + " left"})
		}
	}
	r.times, r.peers = times, peers
}

// unconfirmed returns the age of the oldest change that a peer may lack. The stable time advances with
// heartbeats and so is seconds old on healthy links, where their own delays say more.
func (e *Endpoint) unconfirmed() (age time.Duration) {
	stable := time.Duration(e.Stable.Millis) * time.Millisecond
	if stable > behindHeartbeats*e.Heartbeat {
		return stable
	}
	for i := range e.Links {
		l := &e.Links[i]
		if l.Down != "" || e.stalled(l) {
			return stable
		}
		age = max(age, l.Delay)
	}
	return age
}

func bucketKey(m metric, i int) seriesKey { return seriesKey{m, strconv.Itoa(i)} }

// bucketCount returns one bucket of a cumulative histogram.
func bucketCount(h cache.Histogram, i int) uint64 {
	n := h.Count
	if i < len(h.Under) {
		n = h.Under[i]
	}
	if i > 0 {
		n -= h.Under[i-1]
	}
	return n
}

// processBytes is the memory that the Go runtime has mapped and not released.
func processBytes() float32 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return float32(s[0].Value.Uint64() - s[1].Value.Uint64())
}
