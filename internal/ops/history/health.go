// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// Health is the present state of the cluster.
type Health struct {
	Now      int64         `json:"now"` // Unix time
	Status   health.Status `json:"status"`
	Tiles    []health.Tile `json:"tiles"`
	Findings []Finding     `json:"findings"` // the worst first
	Notes    []string      `json:"notes"`    // members that are not included, and why
}

// A liveStatus is the present state of one member.
type liveStatus struct {
	Findings    []Finding     `json:"findings,omitempty"`
	Delay       time.Duration `json:"delay,omitempty"`  // of its slowest link
	Behind      time.Duration `json:"behind,omitempty"` // age of the stable time, which released versions show
	Unconfirmed bool          `json:"unconfirmed,omitempty"`
}

// A peerLiveStatus is the latest answer of a peer.
type peerLiveStatus struct {
	peerAnswer
	name     string
	at       time.Time
	inFlight bool
}

const (
	// liveStatusWait is how long Health waits for peers. Later answers count for the next call, so
	// a slow member does not delay the news about itself.
	liveStatusWait = 100 * time.Millisecond
	// A peer is asked at most every liveStatusEvery plus liveStatusPerPeer for each member.
	liveStatusEvery   = 200 * time.Millisecond
	liveStatusPerPeer = 4 * time.Millisecond
)

// liveStatus reads the links now, and takes the conditions of counters from the latest samples.
func (m *Monitor) liveStatus(endpoints []Endpoint) (p liveStatus) {
	for e, l := range links(endpoints) {
		if !e.stalled(l) {
			p.Delay = max(p.Delay, l.Delay)
		}
		age := time.Duration(e.Stable.Millis) * time.Millisecond
		p.Behind = max(p.Behind, age)
		p.Unconfirmed = p.Unconfirmed || l.Down != "" || !e.Stable.Known || age > behindHeartbeats*e.Heartbeat
	}
	now := m.source.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range append(linkFindings(m.name, endpoints), m.replicas.findings()...) {
		p.Findings = append(p.Findings, m.journal.observe(now, f))
	}
	for _, f := range m.recorder.findings {
		if f.Kind != kindLeft && health.Lookup(f.Kind).Linger == 0 { // states, which end with the sample that finds them gone
			p.Findings = append(p.Findings, m.journal.observe(now, f))
		}
	}
	for _, f := range m.journal {
		if f.Kind == health.Colliding && m.recorder.regions[f.Subject].collisions == 0 {
			continue // it is from before a restart, which may have changed the mode
		}
		if f.ongoing(now) && health.Lookup(f.Kind).Linger > 0 {
			p.Findings = append(p.Findings, f)
		}
	}
	return p
}

// Sampled returns a code for each problem that this node has at present. It asks no peer.
func (m *Monitor) Sampled() (codes []string) {
	for _, f := range m.liveStatus(m.source.Endpoints()).Findings {
		if f.Level > health.OK {
			codes = append(codes, f.Kind)
		}
	}
	return codes
}

// pollLiveStatuses asks the peers whenever Health wants it, with one open request to each at most.
func (m *Monitor) pollLiveStatuses(ctx context.Context) {
	var rounds sync.WaitGroup
	defer rounds.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-m.refresh:
			rounds.Go(func() {
				defer close(done)
				m.askLiveStatuses(ctx)
			})
		}
	}
}

var liveStatusRequest = request{LiveStatus: true, Load: true, Report: true}

// knownLiveStatuses returns those of the peers, and then those of the other spokes. It is called with Monitor.mu.
func (m *Monitor) knownLiveStatuses() (list []*peerLiveStatus) {
	for _, id := range slices.Sorted(maps.Keys(m.liveStatuses)) {
		list = append(list, m.liveStatuses[id])
	}
	return append(list, m.relayed.list...)
}

func (m *Monitor) askLiveStatuses(ctx context.Context) {
	peers := m.peers()
	var all sync.WaitGroup
	defer all.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.liveStatuses
	m.liveStatuses = make(map[cache.NodeID]*peerLiveStatus, len(peers))
	interval := liveStatusEvery + time.Duration(m.clusterSize(peers)-1)*liveStatusPerPeer
	if age := time.Since(m.relayed.at); !m.relayed.inFlight && age >= interval {
		if age > 2*askTimeout {
			m.relayed.list = nil
		}
		m.relayed.inFlight = true
		all.Go(func() { m.askLiveStatusesViaHub(ctx, peers) })
	}
	for _, p := range peers {
		s := cmp.Or(before[p.Node], &peerLiveStatus{name: p.Peer})
		m.liveStatuses[p.Node] = s
		pause := interval
		if keepsNoHistory(s.err) {
			pause = backupEvery
		} else if time.Since(s.at) > 2*askTimeout {
			s.peerAnswer = peerAnswer{err: errNoAnswer}
		}
		if s.inFlight || time.Since(s.at) < pause {
			continue
		}
		s.inFlight = true
		all.Go(func() {
			a := p.ask(ctx, liveStatusRequest)
			m.mu.Lock()
			defer m.mu.Unlock()
			s.peerAnswer, s.at, s.inFlight = a, time.Now(), false
		})
	}
}

// refreshLiveStatuses asks the peers, and waits a moment for their answers.
func (m *Monitor) refreshLiveStatuses(ctx context.Context) {
	m.mu.Lock()
	wait := liveStatusWait
	if time.Since(m.lastRefresh) > 2*askTimeout { // there are no recent answers to fall back on
		wait = askTimeout / 2
	}
	m.lastRefresh = time.Now()
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	done := make(chan struct{})
	select {
	case m.refresh <- done:
		select {
		case <-done:
		case <-ctx.Done():
		}
	case <-m.ended:
	case <-ctx.Done():
	}
}

// Health merges the present state of this node and of all members that are linked with it.
func (m *Monitor) Health(ctx context.Context) Health {
	m.refreshLiveStatuses(ctx)
	sum := m.liveStatus(m.source.Endpoints())
	findings, absent := observedBy(m.name, sum.Findings), absences{}
	var reports []health.Report
	m.mu.Lock()
	m.lastHealthCall = time.Now()
	for _, p := range m.knownLiveStatuses() {
		absent.add(p.name, p.err)
		reports = append(reports, p.reportOf(p.name))
		findings = append(findings, observedBy(p.name, p.LiveStatus.Findings)...)
		sum.Delay, sum.Unconfirmed = max(sum.Delay, p.LiveStatus.Delay), sum.Unconfirmed || p.LiveStatus.Unconfirmed
	}
	replicas := m.replicas
	m.mu.Unlock()
	st := m.nodeStatus()
	verdict, nouns := m.evaluate(&st, sum, reports), health.NounsOf(st)
	sum.Findings = withProblems(mergeFindings(findings, nouns), &verdict)
	slices.SortFunc(sum.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(b.Level, a.Level), cmp.Compare(len(b.Members), len(a.Members)), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Kind, b.Kind))
	})
	return Health{Now: m.source.Now().Unix(), Status: verdict, Tiles: tiles(&sum, 1+len(reports), replicas, nouns), Findings: sum.Findings, Notes: absent.notes()}
}

func tiles(sum *liveStatus, members int, replicas replicaComparison, nouns textfmt.Nouns) []health.Tile {
	mesh := health.Tile{Topic: health.TopicMesh, Title: "Mesh", Headline: "All links up", Detail: textfmt.Count(members, nouns.Node())}
	agreement := health.Tile{Topic: health.TopicAgreement, Title: "Agreement", Headline: "In sync", Detail: "all peers confirm changes within " + Seconds.Format(sum.Delay.Seconds())}
	loss := health.Tile{Topic: health.TopicLoss, Title: "Loss", Headline: "Nothing lost", Detail: "no evictions, no dropped changes"}
	speed := health.Tile{Topic: health.TopicSpeed, Title: "Speed", Headline: "Nothing slow", Detail: "slowest link: " + Seconds.Format(sum.Delay.Seconds())}
	if members == 1 {
		mesh.Headline, mesh.Detail = "Single "+nouns.Node(), "no Lateral peer is linked"
		agreement.Headline, agreement.Detail, speed.Detail = "No copies", "nothing to compare", "no links to measure"
	}
	if sum.Unconfirmed {
		agreement.Level, agreement.Headline, agreement.Detail = health.Warning, health.Lookup(health.Behind).Headline, "waiting for all peers to confirm the latest changes"
	} else {
		agreement.Detail += replicas.summary(nouns)
	}
	out := []health.Tile{mesh, agreement, loss, speed}
	for i := range out {
		t := &out[i]
		of := slices.DeleteFunc(slices.Clone(sum.Findings), func(f Finding) bool { return f.Topic != t.Topic })
		if len(of) > 0 {
			t.Level, t.Headline, t.Detail = of[0].Level, health.Lookup(of[0].Kind).Headline, of[0].Saw
		}
		if len(of) > 0 && of[0].Kind == health.Colliding {
			t.Detail += "; set " + cache.OrderedLine(of[0].Subject)
		}
		if len(of) > 1 {
			t.Detail += fmt.Sprintf(", and %d more", len(of)-1)
		}
	}
	return out
}

// absences are the members that did not contribute, by reason.
type absences map[string][]string

func (a absences) add(member string, err error) {
	if err != nil {
		a[err.Error()] = append(a[err.Error()], textfmt.Host(member))
	}
}

func (a absences) notes() []string {
	const named = 5
	notes := []string{}
	for _, why := range slices.Sorted(maps.Keys(a)) {
		names := slices.Compact(slices.Sorted(slices.Values(a[why])))
		if more := len(names) - named; more > 0 {
			names = append(names[:named], fmt.Sprintf("and %d more", more))
		}
		notes = append(notes, "No data from "+strings.Join(names, ", ")+": "+why)
	}
	return notes
}
