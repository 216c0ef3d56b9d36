// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

const (
	maxPoints  = 400
	maxLabels  = 8   // per metric in a member's report
	maxSeries  = 200 // per report
	maxText    = 400 // bytes of a name or message from a peer
	askTimeout = 2 * time.Second
)

// A request is the JSON message with which one member queries another. Unknown fields are ignored.
type request struct {
	LiveStatus bool     `json:"pulse,omitempty"`
	Load       bool     `json:"load,omitempty"`   // also asks for the member's Load; ignored without LiveStatus
	Report     bool     `json:"report,omitempty"` // also asks for the member's health.Report; ignored without LiveStatus
	Checksums  bool     `json:"checksums,omitempty"`
	Query      *query   `json:"query,omitempty"`
	Inquiry    *inquiry `json:"inquiry,omitempty"` // takes precedence over the fields above
	Action     *Finding `json:"action,omitempty"`  // an event that the receiver records too; see Monitor.Action

	// OnwardFrom, if set, is the light host that sent the request. Light hosts have no links to
	// each other, so the receiver (a full host) forwards the request to the other light hosts
	// instead of answering it.
	OnwardFrom cache.NodeID `json:"onward_from,omitempty"`
}

type response struct {
	LiveStatus liveStatus        `json:"pulse,omitzero"`
	Load       *Load             `json:"load,omitempty"`
	Report     *health.Report    `json:"report,omitempty"`
	Checksums  map[string]string `json:"checksums,omitempty"` // by region
	Reports    []historyReport   `json:"reports,omitempty"`
	Insight    *inquiryResult    `json:"insight,omitempty"`
	Onward     []relayedAnswer   `json:"onward,omitempty"`
}

// A query selects series over Points intervals of Step seconds.
type query struct {
	From    int64    `json:"from"` // Unix time
	Step    int64    `json:"step"`
	Points  int      `json:"points"`
	Metrics []metric `json:"metrics,omitempty"` // the metrics to return; empty means all
	Member  string   `json:"member,omitempty"`
	Region  string   `json:"region,omitempty"`
}

func (q *query) time(point int) int64 { return q.From + int64(point)*q.Step }

func (q *query) selects(k seriesKey) bool {
	return (len(q.Metrics) == 0 || slices.Contains(q.Metrics, k.metric)) && (q.Region == "" || !k.metric.byRegion() || k.label == q.Region)
}

var allMetrics = []metric{metricUp, metricGets, metricHits, metricWrites, metricEvicted, metricLost, metricSize, metricRequests, metricLatency, metricRoundTrip, metricDelay, metricDown, metricBehind, metricFaults, metricProcess, metricSent}

// A historyReport is one member's series and events, in reply to a query.
type historyReport struct {
	Member string `json:"member"`
	// Copy is 0 if the member reports its own history. If the report comes from a backup that
	// another member keeps, Copy is the Unix time at which that backup ends.
	Copy   int64             `json:"copy,omitempty"`
	Series map[string][]byte `json:"series"` // "metric label" → little-endian float32s
	Events []Finding         `json:"events,omitempty"`
}

func newHistoryReport(member string, t seriesTable, events []Finding) historyReport {
	for _, m := range allMetrics {
		if !m.histogram() {
			t.trim(m, maxLabels)
		}
	}
	r := historyReport{Member: member, Series: map[string][]byte{}, Events: events[max(len(events)-maxEvents, 0):]}
	for k, values := range t {
		r.Series[string(k.metric)+" "+k.label], _ = binary.Append(nil, binary.LittleEndian, values) // cannot fail for []float32
	}
	return r
}

// table decodes the series in r. Because r may come from a peer, it skips series that are unknown
// or malformed, and treats values that cannot be plotted as zero.
func (r *historyReport) table(points int) seriesTable {
	t := seriesTable{}
	for name, data := range r.Series {
		m, label, _ := strings.Cut(name, " ")
		k := seriesKey{metric(m), clipText(label)}
		if len(data) != 4*points || len(t) == maxSeries || !slices.Contains(allMetrics, k.metric) {
			continue
		}
		if i, _ := strconv.Atoi(label); k.metric.histogram() && (i < 0 || i >= buckets || k != bucketKey(k.metric, i)) {
			continue
		}
		row := t.row(k, points)
		for i := range row {
			if v := math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:])); v > 0 && v < 1e18 {
				row[i] = v
			}
		}
	}
	return t
}

func clipText(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "…"
}

// AnswerPeer handles a request from another member, and returns the JSON response. asker is that
// member's role, which determines whether it may make inquiries.
func (m *Monitor) AnswerPeer(ctx context.Context, asker cache.PeerRole, data []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(data, &r); err != nil {
		return nil, fmt.Errorf("history request: %w", err)
	}
	if r.Action != nil {
		m.receiveAction(*r.Action)
	}
	var a response
	switch q := r.Query; {
	case r.Inquiry != nil && asker <= cache.WitnessPeer:
		return nil, errWitness
	case r.OnwardFrom != 0:
		a.Onward = m.askLightPeers(ctx, r)
	case r.Inquiry != nil:
		ctx, cancel := context.WithTimeout(ctx, inquiryTimeout)
		defer cancel()
		in, err := m.answerInquiry(ctx, r.Inquiry)
		if err != nil {
			return nil, err
		}
		a.Insight = &in
	case r.LiveStatus:
		a.LiveStatus = liveStatusOf(m.source.Endpoints())
		if r.Load {
			a.Load = m.load()
		}
		if r.Report {
			st := m.nodeStatus()
			a.Report = new(m.healthReport(&st))
		}
	case r.Checksums:
		a.Checksums = m.checksums()
	// What remains must be a query. Its values come from a peer, so check that they are in range.
	case q == nil || q.Points < 1 || q.Points > maxPoints || q.Step < 1 || q.Step > day || q.From < 0 || q.From > maxTime || len(q.Metrics) > maxSeries:
		return nil, fmt.Errorf("history request: expected 1 to %d points, at most a day apart", maxPoints)
	default:
		a.Reports = m.historyReports(q)
	}
	return json.Marshal(a)
}

// maxTime keeps arithmetic on times from overflowing.
const maxTime = 1 << 40

// historyReports answers q with this node's own history and its copies of other members' histories.
// A copy is included if q asks for that member, or if q asks for all members and that member cannot
// answer for itself.
func (m *Monitor) historyReports(q *query) (out []historyReport) {
	peers, end := m.peers(), q.time(q.Points)
	m.mu.Lock()
	defer m.mu.Unlock()
	if q.Member == "" || q.Member == m.name {
		t, events := m.store.read(q), m.journal.between(q.From, end+eventGap)
		// Fill the time before this process started from the history that was restored from a peer.
		if earlier := m.copies[m.name]; earlier != nil {
			t.fillFrom(earlier.store.read(q), q.Points)
			events = append(earlier.journal.between(q.From, end), events...)
		}
		out = append(out, newHistoryReport(m.name, t, events))
	}
	for name, c := range m.copies {
		answers := slices.ContainsFunc(peers, func(p peer) bool { return p.Peer == name && !p.stalled })
		if name != m.name && max(c.store.end, c.eventsEnd) > q.From && (q.Member == name || q.Member == "" && !answers) {
			// Queries end on a whole step, so add one to include the latest events.
			r := newHistoryReport(name, c.store.read(q), c.journal.between(q.From, end+coarse[0].step+settleSeconds))
			r.Copy = cmp.Or(c.store.end, c.eventsEnd)
			out = append(out, r)
		}
	}
	return out
}

// A peer is a process that this node has a link to.
type peer struct {
	*Link
	stalled bool
}

// peers returns one link for each connected process, sorted by name. It prefers a link that is not
// stalled.
func (m *Monitor) peers() (out []peer) {
	index := map[cache.NodeID]int{}
	for e, l := range links(m.source.Endpoints()) {
		switch i, seen := index[l.Node]; {
		case l.Down != "":
		case !seen:
			index[l.Node], out = len(out), append(out, peer{l, e.stalled(l)})
		case out[i].stalled:
			out[i] = peer{l, e.stalled(l)}
		}
	}
	slices.SortFunc(out, func(a, b peer) int { return cmp.Or(cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Node, b.Node)) })
	return out
}

var (
	errDisabled = errors.New("history is not enabled in that program")
	errNoAnswer = errors.New("it does not respond")
	errNoLink   = errors.New("it is not connected")
)

// A peerAnswer is the outcome of a request to one peer.
type peerAnswer struct {
	response
	err     error
	overdue bool // the request was sent but timed out
}

// ask sends r to the peer and waits for the response. It fails immediately if the link is stalled.
func (p peer) ask(ctx context.Context, r request) (a peerAnswer) {
	if p.stalled {
		return peerAnswer{err: errNoAnswer}
	}
	// Sampling or scanning keys takes longer than other requests. A request that the peer must
	// forward to light hosts also gets extra time.
	timeout := askTimeout
	if r.Inquiry != nil && r.Inquiry.Topic != topicClients {
		timeout = inquiryTimeout
	}
	if r.OnwardFrom != 0 {
		timeout += relaySlack
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	data, _ := json.Marshal(r) // it has only plain fields
	switch data, err := p.Ask(ctx, data); {
	case errors.Is(err, context.DeadlineExceeded):
		a.err, a.overdue = errNoAnswer, true
	case err != nil:
		a.err = err
	case len(data) == 0:
		a.err = errDisabled
	default:
		if err := json.Unmarshal(data, &a.response); err != nil {
			return peerAnswer{err: err}
		}
	}
	// A peer has at most its own history and maxCopies copies, so ignore anything beyond that.
	a.Reports = a.Reports[:min(len(a.Reports), 1+maxCopies)]
	return a
}

// askAll sends r to all peers concurrently, and returns their answers in the same order.
func askAll(ctx context.Context, peers []peer, r request) []peerAnswer {
	out := make([]peerAnswer, len(peers))
	var all sync.WaitGroup
	for i, p := range peers {
		all.Go(func() { out[i] = p.ask(ctx, r) })
	}
	all.Wait()
	return out
}
