// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A Selection chooses the period and the scope of a Timeline.
type Selection struct {
	Span     int64  // seconds, from MinSpan to MaxSpan
	End      int64  // Unix time; 0 is now
	Member   string // the member to show; "" means all
	Region   string // the region to show; "" means all
	Overview bool   // include only the charts of the dashboard's overview page
}

// Limits of Selection.Span.
const (
	MinSpan = 10
	MaxSpan = day
)

// A Timeline has charts with a common time axis: value i covers Step seconds from From+i*Step.
type Timeline struct {
	From    int64     `json:"from"`
	Step    int64     `json:"step"`
	Points  int       `json:"points"`
	Charts  []Chart   `json:"charts"`
	Events  []Finding `json:"events"` // oldest first
	Members []string  `json:"members"`
	Notes   []string  `json:"notes"`
	// Latency covers the last minute of the period. It is nil if no request was timed in that minute.
	Latency *Latency `json:"latency,omitempty"`
}

// A Latency holds percentiles of the time that clients waited for replies, in seconds.
type Latency struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

// A Chart is one plot.
type Chart struct {
	ID    string  `json:"id"`
	Title string  `json:"title"`
	Unit  Unit    `json:"unit"`
	Floor float32 `json:"floor"` // minimum height of the axis, so that normal noise looks flat
	Lines []Line  `json:"lines"`
}

// A Line is one series of a chart.
type Line struct {
	Label  string    `json:"label"`
	Values []float32 `json:"values"`
}

// NoData is the value of an interval without measurements.
const NoData = -1

const (
	// settleSeconds is how long before now a timeline ends. A more recent interval would lack the
	// members that have not sampled yet, so sums would dip at the end of the chart.
	settleSeconds = 1
	maxLines      = 5 // per chart, not counting otherLabel
)

// newQuery converts a selection into a query. It aligns the intervals to whole steps, so that a
// chart does not change shape as it scrolls. Large clusters get fewer points, to limit the traffic.
func newQuery(s Selection, now int64, members int) *query {
	span, end, points := min(max(s.Span, MinSpan), MaxSpan), now-settleSeconds, int64(360)
	if s.End > 0 {
		end = max(min(end, s.End), now-day)
	}
	if members > 16 {
		points = 120
	}
	q := &query{Member: s.Member, Region: s.Region}
	for _, q.Step = range []int64{1, 2, 5, 10, 30, 60, 120, 240, 720} {
		if span <= q.Step*points {
			break
		}
	}
	q.Points = int((span + q.Step - 1) / q.Step)
	q.From = ((end+q.Step-1)/q.Step - int64(q.Points)) * q.Step
	if s.Overview {
		q.Metrics = []metric{metricUp, metricDown, metricBehind, metricLost, metricDelay, metricGets, metricHits, metricWrites, metricSize, metricLatency}
	}
	return q
}

// Timeline returns charts and events for the selected period, merged from the histories of this
// node and all members that it can reach.
func (m *Monitor) Timeline(ctx context.Context, s Selection) (Timeline, error) {
	release, err := acquire(ctx, m.querying)
	if err != nil {
		return Timeline{}, err
	}
	defer release()
	peers := m.peers()
	now := m.source.Now().Unix()
	q := newQuery(s, now, m.clusterSize(peers))
	out := Timeline{From: q.From, Step: q.Step, Points: q.Points, Members: []string{m.name}}
	// Collect this node's reports and the peers' reports. missing maps each peer to its error,
	// which is nil if the peer answered.
	reports, missing := m.historyReports(q), map[string]error{}
	for _, l := range links(m.source.Endpoints()) {
		if l.Down != "" {
			missing[l.Peer] = errNoLink
		}
	}
	peers, answers := m.askCluster(ctx, peers, request{Query: q})
	for i, a := range answers {
		reports, missing[peers[i].Peer] = append(reports, a.Reports...), a.err
	}
	// Several reports may cover the same member: its own, and backups that other members keep. Sort
	// the members' own reports first, and then the backups from newest to oldest. The loop below
	// uses a backup only if no earlier report covers its member.
	slices.SortStableFunc(reports, func(a, b historyReport) int {
		return cmp.Compare(cmp.Or(b.Copy, math.MaxInt64), cmp.Or(a.Copy, math.MaxInt64))
	})
	sum, seen, lost := seriesTable{}, map[string]bool{}, make([]bool, q.Points)
	for _, r := range reports {
		name := clipText(r.Member)
		if r.Copy != 0 {
			if seen[name] {
				continue
			}
			missing[name] = errors.New("it is not connected; the plots include its history until " + Seconds.Format(float64(now-r.Copy)) + " ago")
		}
		seen[name] = true
		table := r.table(q.Points)
		markLostPoints(lost, table.total(metricUp, q.Points), int(maxUncopiedSeconds/q.Step))
		for k, values := range table {
			// Label the per-process metrics with the member's name, so that they are not summed
			// across members.
			if k.metric == metricProcess || k.metric == metricSent || k.metric == metricBehind {
				k.label = name
			}
			// Take the maximum size. A sum would count every replica, and would drop when a host
			// fails.
			if k.metric == metricSize {
				sum.mergeMax(k, values)
			} else {
				sum.merge(k, values)
			}
		}
		out.Events = append(out.Events, observedBy(name, r.Events)...)
	}
	absent := absences{}
	for name, err := range missing {
		if out.Members = append(out.Members, name); s.Member == "" || s.Member == name {
			absent.add(name, err)
		}
	}
	slices.Sort(out.Members)
	nouns := health.NounsOf(m.nodeStatus())
	out.Members, out.Events, out.Notes = slices.Compact(out.Members), dropRepeatedPrimaryEvents(mergeFindings(out.Events, nouns)), absent.notes()
	p := plotter{sum, sum.total(metricUp, q.Points), lost}
	out.Charts, out.Latency = charts(p, s.Overview, nouns), p.recentLatency(q.Step)
	return out, nil
}

// charts returns the charts in the order in which they are shown: the normal workload first, and
// problems last.
func charts(p plotter, overview bool, nouns textfmt.Nouns) []Chart {
	workload := []Chart{
		{"operations", "Operations", Rate, 1, []Line{p.line("reads", p.sum(metricGets)), p.line("writes", p.sum(metricWrites))}},
		{"latency", "Request latency", Seconds, 1e-5, p.percentiles(metricLatency)},
		{"hits", "Hit ratio", Ratio, 1, p.hitRatio()},
		{"size", "Size by " + nouns.Region(), Bytes, 1024, p.byLabel(metricSize)},
	}
	// Each tile of the overview has a chart, whose ID is the tile's topic.
	ofTiles := []Chart{
		{health.TopicSpeed, "Replication lag by peer", Seconds, 0.1, p.byLabel(metricDelay)},
		{health.TopicAgreement, "Age of unacknowledged changes", Seconds, 1, []Line{p.line("at most", p.sum(metricBehind))}},
		{health.TopicMesh, "Hosts that cannot reach a peer", Count, 2, p.byLabel(metricDown)},
		{health.TopicLoss, "Unexpected evictions, discarded writes and collisions", Rate, 1, p.byLabel(metricLost)},
	}
	if overview {
		return slices.Concat(workload, ofTiles)
	}
	details := []Chart{
		{"evictions", "Evictions by " + nouns.Region(), Rate, 1, p.byLabel(metricEvicted)},
		{"process", "Process memory", Bytes, 1024, withGaps(p.byLabel(metricProcess))},
		{"reads", "Reads by " + nouns.Region(), Rate, 1, p.byLabel(metricGets)},
		{"writes", "Writes by " + nouns.Region(), Rate, 1, p.byLabel(metricWrites)},
		{"requests", "Requests by API", Rate, 1, p.byLabel(metricRequests)},
		{"members", "Hosts reporting", Count, 2, []Line{p.line("total", p.recorded)}},
		{"sent", "Bytes sent to peers per second", Bytes, 1024, p.byLabel(metricSent)},
		{"roundtrip", "Replication latency", Seconds, 1e-3, p.percentiles(metricRoundTrip)},
	}
	errorRates := []Chart{{"faults", "Errors and conflicts", Rate, 1, p.byLabel(metricFaults)}}
	return slices.Concat(workload, details, ofTiles, errorRates)
}

// A plotter builds chart lines from the merged series of all members.
type plotter struct {
	seriesTable
	recorded []float32 // the number of members that were recording at each point
	lost     []bool    // the points at which a member's measurements may be missing, so that 0 means unknown
}

// maxUncopiedSeconds bounds the end of a member's plots that its neighbour has not copied yet: one step of
// the copy, and the time until the neighbour asks for that step.
const maxUncopiedSeconds = 15

// markLostPoints sets lost for the points, up to most of them, that follow the end of a member's recording.
// The member may have served clients then, and its measurements have ended with its process.
func markLostPoints(lost []bool, recorded []float32, most int) {
	left := 0
	for i, up := range recorded {
		if up > 0 {
			left = most
		} else if left > 0 {
			lost[i], left = true, left-1
		}
	}
}

func (p plotter) sum(m metric) []float32 { return p.total(m, len(p.recorded)) }

func (p plotter) line(label string, values []float32) Line {
	values = slices.Clone(values)
	for i, members := range p.recorded {
		if members == 0 || p.lost[i] && values[i] == 0 {
			values[i] = NoData
		}
	}
	return Line{label, values}
}

func (p plotter) byLabel(m metric) (lines []Line) {
	p.trim(m, maxLines)
	for k, values := range p.seriesTable {
		if k.metric == m && k.label != otherLabel {
			lines = append(lines, p.line(k.label, values))
		}
	}
	slices.SortFunc(lines, func(a, b Line) int { return cmp.Compare(a.Label, b.Label) })
	if rest := p.seriesTable[seriesKey{m, otherLabel}]; rest != nil {
		lines = append(lines, p.line(otherLabel, rest))
	}
	if lines == nil {
		return []Line{p.line("total", p.sum(m))}
	}
	return lines
}

// withGaps replaces the zeros in lines with NoData. It is for a metric that is zero only while its
// member is not recording.
func withGaps(lines []Line) []Line {
	for _, l := range lines {
		for i, v := range l.Values {
			if v == 0 {
				l.Values[i] = NoData
			}
		}
	}
	return lines
}

func (p plotter) hitRatio() []Line {
	ratio := p.sum(metricHits)
	for i, n := range p.sum(metricGets) {
		if n == 0 {
			ratio[i] = NoData
		} else {
			ratio[i] = min(ratio[i]/n, 1)
		}
	}
	return []Line{p.line("in memory", ratio)}
}

// percentiles returns the p50, p90 and p99 lines of a histogram metric. They are computed from the
// merged histogram, because the percentiles of individual members cannot be averaged.
func (p plotter) percentiles(m metric) []Line {
	lines := []Line{{Label: "p50"}, {Label: "p90"}, {Label: "p99"}}
	for i := range p.recorded {
		var counts [buckets]float32
		for b := range counts {
			if row := p.seriesTable[bucketKey(m, b)]; row != nil {
				counts[b] = row[i]
			}
		}
		for n, q := range []float64{0.5, 0.9, 0.99} {
			lines[n].Values = append(lines[n].Values, float32(quantile(&counts, q)))
		}
	}
	return lines
}

// recentLatency returns the request latency over the points that cover the last minute, or nil if
// no request was timed. step is the length of a point in seconds.
func (p plotter) recentLatency(step int64) *Latency {
	first := max(len(p.recorded)-int((59+step)/step), 0)
	var counts [buckets]float32
	for b := range counts {
		if row := p.seriesTable[bucketKey(metricLatency, b)]; row != nil {
			for _, n := range row[first:] {
				counts[b] += n
			}
		}
	}
	l := &Latency{P50: quantile(&counts, 0.5), P99: quantile(&counts, 0.99)}
	if l.P50 == NoData {
		return nil
	}
	return l
}

// quantile returns the q-quantile of a latency histogram in seconds, interpolated within its
// bucket. It returns NoData for an empty histogram.
func quantile(counts *[buckets]float32, q float64) float64 {
	rank := 0.0
	for _, n := range counts {
		rank += q * float64(n)
	}
	for i, n := range counts {
		if n > 0 && rank <= float64(n) {
			return (time.Microsecond << i).Seconds() / 2 * (1 + rank/float64(n))
		}
		rank -= float64(n)
	}
	return NoData
}
