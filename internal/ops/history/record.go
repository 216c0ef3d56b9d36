// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"math/bits"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A recorder converts the node's cumulative counters into the values of one sampling interval. It
// is guarded by Monitor.mu.
type recorder struct {
	apis  map[string]func() uint64
	redis func() *cache.RespStatus

	// The state at the previous sample.
	at          time.Time
	totals      map[seriesKey]uint64
	regions     map[string]regionTotals
	times       map[linkID]cache.Histogram
	peers       map[string]knownPeer // the known peers that have been linked, by name
	redisBefore cache.RespStatus
	unsent      int64  // the changes that could not be sent to Java nodes
	primary     string // the latest primary that this node has known

	seconds float32 // the length of the current sampling interval
	values  map[seriesKey]float32
	// findings holds the events that the counters of the latest sample have revealed.
	findings []Finding
}

type linkID struct {
	endpoint string
	node     cache.NodeID
}

type regionTotals struct {
	gets, hits, writes, evicted, dropped, skewed, unstored, conflicts, collisions, tierErrors uint64
	// expectsEvictions means that the region had an evicting policy, or repeated the primary's evictions.
	expectsEvictions bool
}

func newRecorder() recorder {
	return recorder{apis: map[string]func() uint64{}, totals: map[seriesKey]uint64{}, regions: map[string]regionTotals{}, values: map[seriesKey]float32{},
		redis: func() *cache.RespStatus { return nil }}
}

// maxLate is how many seconds of history a late sample fills in. If the process pauses for longer,
// the history has a gap.
const maxLate = 5

// record takes one sample of the node, and adds its values to the store and its findings to the
// journal.
func (m *Monitor) record() {
	now, endpoints, regions := m.source.Now(), m.source.Endpoints(), m.source.Regions()
	status := m.nodeStatus()
	inStatus := statusFindings(&status)
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &m.recorder
	previous := r.at
	// Take at most one sample per second, and allow for a clock that was set back.
	if now.Unix() == previous.Unix() {
		return
	}
	if now.Unix() < previous.Unix() {
		m.journal.rewind(now)
	}
	// Compute the values and findings of this interval.
	clear(r.values)
	r.at, r.seconds, r.findings = now, float32(now.Sub(previous).Seconds()), nil
	r.values[seriesKey{metric: metricUp}], r.values[seriesKey{metric: metricProcess}] = 1, processBytes()
	memory := make(map[string]cache.RegionMemory, len(regions))
	for _, used := range status.Memory.Regions {
		memory[used.Region] = used
	}
	for _, region := range regions {
		st := region.Counters()
		r.recordRegion(&st, health.ShownSize(&st, memory[st.Region]), status.Order)
	}
	r.recordMesh(endpoints)
	r.recordDepartures(endpoints, &status)
	r.recordRefusals(m.name)
	r.recordUnsent(m.name, &status)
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
	// Store the values for each second since the previous sample, which may be several if this
	// sample is late.
	for at := max(previous.Unix(), now.Unix()-maxLate); at < now.Unix(); at++ {
		m.store.add(at, 1, r.values)
	}
	all := slices.Concat(linkFindings(m.name, endpoints), r.findings, inStatus)
	// Limit the findings per sample, or they would push each other out of the journal every second.
	for _, f := range all[:min(len(all), maxEvents/2)] {
		m.journal.observe(now, f)
	}
}

// rate converts a counter's increase from before to total into a rate per second, adds it to the
// series k, and returns it. A counter that has decreased counts as zero.
func (r *recorder) rate(k seriesKey, total, before uint64) float32 {
	if total <= before {
		return 0
	}
	v := float32(total-before) / r.seconds
	r.values[k] += v
	return v
}

// counter stores total as the current value of a cumulative counter. It adds the counter's rate per
// second since the previous sample to the series k, and returns that rate.
func (r *recorder) counter(k seriesKey, total uint64) float32 {
	before := r.totals[k]
	r.totals[k] = total
	return r.rate(k, total, before)
}

// Reads returns the number of reads that s has counted. AuxHits is not added, because a read that
// an auxiliary answers has already been counted as a miss in memory.
func Reads(s *cache.Stats) uint64 { return s.Hits + s.Misses + s.Expired + s.Bypassed + s.Unleased }

func totalsOf(st *cache.RegionStatus) regionTotals {
	s := &st.Stats
	t := regionTotals{gets: Reads(s), hits: s.Hits, writes: s.Puts + s.Removes,
		dropped: s.GapDrops, skewed: s.Skewed, conflicts: s.Overwrites, collisions: s.Collisions}
	if len(st.Disks)+len(st.Remotes) == 0 { // with a disk or remote tier, an eviction from memory loses nothing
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

// recordRegion adds a region's counters to the current sample, and raises the conditions that they
// reveal. order is nil if the node has no databases.
func (r *recorder) recordRegion(st *cache.RegionStatus, size int64, order *cache.OrderStatus) {
	name := st.Region
	is, was := totalsOf(st), r.regions[name]
	is.expectsEvictions = health.HasEvictingPolicy(st) || followsPrimary(st, order)
	r.regions[name] = is
	r.values[seriesKey{metricSize, name}] = float32(size)
	r.rate(seriesKey{metricGets, name}, is.gets, was.gets)
	r.rate(seriesKey{metricHits, name}, is.hits, was.hits)
	r.rate(seriesKey{metricWrites, name}, is.writes, was.writes)
	r.rate(seriesKey{metricFaults, "conflicting writes"}, is.conflicts, was.conflicts)
	r.rate(seriesKey{metricFaults, "disk or remote errors"}, is.tierErrors, was.tierErrors)
	found := func(code, value, cause string) {
		r.findings = append(r.findings, sampledFinding(code, name, value, cause))
	}
	// Evictions are a problem only if the operator has not chosen an evicting policy, such as
	// allkeys-lru, for the region. A replica only repeats the primary's evictions. It must not count
	// them, because the charts add up all hosts, nor judge them, because its own policy may differ.
	// If the role or the policy has changed since the last sample, the evictions may precede that change.
	if !followsPrimary(st, order) {
		r.rate(seriesKey{metricEvicted, name}, is.evicted, was.evicted)
	}
	if is.evicted > was.evicted && !is.expectsEvictions && !was.expectsEvictions {
		r.rate(seriesKey{metricLost, name}, is.evicted, was.evicted)
		holds := fmt.Sprintf("it holds %d keys", st.Elements)
		if st.MaxObjects >= 0 {
			holds += fmt.Sprintf(" (MaxObjects=%d)", st.MaxObjects)
		}
		f := sampledFinding(health.Evicting, name, "", holds+" in "+textfmt.Bytes(size))
		// A region that is not replicated only caches data from another source. An evicted element
		// can be reloaded, so the eviction is harmless.
		if !coherence.Mode(st.Mode).Replicated() {
			f.Level = health.OK
		}
		r.findings = append(r.findings, f)
	}
	// Each other kind of loss also adds to the region's "lost" series.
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
			cause += "; the current Mode is set at " + st.ModeAt
		}
		found(health.Colliding, collisionsText(st.Collisions), cause)
	}
}

// recordUnsent raises a finding if the node has made changes since the previous sample that it
// could not send to Java nodes.
func (r *recorder) recordUnsent(member string, st *cache.Status) {
	before := r.unsent
	r.unsent = 0
	for i := range st.Endpoints {
		r.unsent += st.Endpoints[i].Counters["jcs_untold"]
	}
	if r.unsent > before {
		r.findings = append(r.findings, sampledFinding(health.JavaUnsent, member, "", ""))
	}
}

// followsPrimary reports whether a region is a database on a host other than the primary, and has
// no disk or remote tier. With such a tier, each host evicts keys independently.
func followsPrimary(st *cache.RegionStatus, order *cache.OrderStatus) bool {
	isDatabase := coherence.Mode(st.Mode).IsDatabase() && len(st.Disks)+len(st.Remotes) == 0
	return isDatabase && order != nil && !order.IsPrimary
}

// collisionsText describes the most recent collisions, as in "pop from (queue:*) and lock
// (lock:*)".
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

// recordMesh adds the state of the endpoints and their links to the current sample.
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
	times := make(map[linkID]cache.Histogram, len(r.times))
	for e, l := range links(endpoints) {
		if l.Down != "" || e.stalled(l) {
			raise(seriesKey{metricDown, l.Peer}, 1)
			continue
		}
		raise(seriesKey{metricDelay, l.Peer}, l.Delay.Seconds())
		id := linkID{e.Name, l.Node}
		times[id] = l.Times
		// Add the new round trips. The link's histogram starts at cache.TravelBounds[0], so shift
		// its buckets to match this package's.
		if before, ok := r.times[id]; ok {
			first := bits.Len64(uint64(cache.TravelBounds[0].Microseconds())) - 1
			for i := range len(l.Times.Under) + 1 {
				r.rate(bucketKey(metricRoundTrip, first+i), bucketCount(l.Times, i), bucketCount(before, i))
			}
		}
	}
	r.times = times
}

// unconfirmed estimates the age of the oldest change that a peer may lack.
//
// While all links are healthy, the result is the largest link delay. Otherwise it is the age of
// e.Stable, the point up to which all members have confirmed changes. That age is too coarse for
// healthy links, because it advances only with heartbeats.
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

// bucketCount returns the count of bucket i alone in the cumulative histogram h.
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
