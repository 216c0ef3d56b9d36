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

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// Health is the current state of the cluster, as the overview page shows it.
type Health struct {
	Now    int64         `json:"now"` // Unix time
	Status health.Status `json:"status"`
	Tiles  []health.Tile `json:"tiles"`
	Notes  []string      `json:"notes"` // members that are not included, and why
}

// A liveStatus is the current state of one member's links, as the member reports it to its peers.
type liveStatus struct {
	Delay time.Duration `json:"delay,omitempty"` // the delay of its slowest link
	// Unconfirmed is set if a link is down, or some member has not confirmed changes in time.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// A peerLiveStatus is a peer's latest answer to a live status request. It is guarded by Monitor.mu.
type peerLiveStatus struct {
	peerAnswer
	name     string
	at       time.Time
	inFlight bool
}

const (
	// liveStatusWait is how long Health waits for peers. An answer that arrives later is used by
	// the next call, so that a slow member does not delay the report that it is slow.
	liveStatusWait = 100 * time.Millisecond
	// The minimum interval between requests to one peer is liveStatusEvery, plus liveStatusPerPeer
	// for each other member of the cluster.
	liveStatusEvery   = 200 * time.Millisecond
	liveStatusPerPeer = 4 * time.Millisecond
)

func liveStatusOf(endpoints []Endpoint) (p liveStatus) {
	for e, l := range links(endpoints) {
		if !e.stalled(l) {
			p.Delay = max(p.Delay, l.Delay)
		}
		age := time.Duration(e.Stable.Millis) * time.Millisecond
		p.Unconfirmed = p.Unconfirmed || l.Down != "" || !e.Stable.Known || age > behindHeartbeats*e.Heartbeat
	}
	return p
}

// sampledProblems returns this node's problems that its status does not reveal. It examines the links
// directly, and takes the conditions that depend on counters from the latest samples.
func (m *Monitor) sampledProblems() (list []health.Problem) {
	now, endpoints := m.source.Now(), m.source.Endpoints()
	m.mu.Lock()
	defer m.mu.Unlock()
	// A condition without Linger describes a state, such as a stalled link. The journal knows how long
	// the state has lasted. Each host finds the missing links by itself.
	for _, f := range slices.Concat(linkFindings(m.name, endpoints), m.replicas.findings(), m.recorder.findings) {
		if c := health.Lookup(f.Kind); c.Sampled && c.Linger == 0 {
			if f = m.journal.observe(now, f); !c.Relative {
				list = append(list, f.problem())
			}
		}
	}
	// A brief event, such as an eviction, stays current for its Linger time.
	for _, f := range m.journal {
		if f.Kind == health.Colliding && m.recorder.regions[f.Subject].collisions == 0 {
			// The region's collision counter is zero, so the collision happened before a restart,
			// which may have changed the region's mode.
			continue
		}
		if f.ongoing(now) && health.Lookup(f.Kind).Linger > 0 {
			list = append(list, f.problem())
		}
	}
	return list
}

// briefEventHold is how long RecentEvents lists an event. It exceeds the scrape interval of any Prometheus.
const briefEventHold = 5 * time.Minute

// RecentEvents returns the codes of the brief events that this node has had in the last few minutes.
// A monitoring system would otherwise miss an event that ends between two of its polls.
func (m *Monitor) RecentEvents() (codes []string) {
	now := m.source.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.journal.between(now.Add(-briefEventHold).Unix(), now.Unix()) {
		if f.Level > health.OK && health.Lookup(f.Kind).IsBriefEvent() {
			codes = append(codes, f.Kind)
		}
	}
	return codes
}

// pollLiveStatuses starts a round of live status requests each time that refreshLiveStatuses asks
// for one, until ctx is done. A round can outlast the caller that asked for it.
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

// knownLiveStatuses returns the latest answers of the linked peers. On a light host, these are
// followed by the answers of the other light hosts, which a full host has relayed. The caller must
// hold m.mu.
func (m *Monitor) knownLiveStatuses() (list []*peerLiveStatus) {
	for _, id := range slices.Sorted(maps.Keys(m.liveStatuses)) {
		list = append(list, m.liveStatuses[id])
	}
	return append(list, m.relayed.list...)
}

// askLiveStatuses requests the live status of each peer whose last answer is old enough, and waits
// for the answers. At most one request per peer is in flight.
func (m *Monitor) askLiveStatuses(ctx context.Context) {
	peers := m.peers()
	var all sync.WaitGroup
	defer all.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	// Rebuild the map, so that peers that are no longer linked drop out.
	before := m.liveStatuses
	m.liveStatuses = make(map[cache.NodeID]*peerLiveStatus, len(peers))
	interval := liveStatusEvery + time.Duration(m.clusterSize(peers)-1)*liveStatusPerPeer
	// Light hosts have no links to each other. On a light host, a single request through a full
	// host fetches the status of all other light hosts.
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
		// A peer that records no history cannot answer, so ask it again only rarely. For any other
		// peer, discard an answer that is too old to be shown as current.
		pause := interval
		if s.err == errDisabled {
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

// refreshLiveStatuses starts a round of live status requests, and waits briefly for the answers.
func (m *Monitor) refreshLiveStatuses(ctx context.Context) {
	m.mu.Lock()
	wait := liveStatusWait
	if time.Since(m.lastRefresh) > 2*askTimeout { // wait longer if there are no recent answers to fall back on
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

// Health returns the combined current state of this node and all members that it can reach.
func (m *Monitor) Health(ctx context.Context) Health {
	m.refreshLiveStatuses(ctx)
	sum, absent := liveStatusOf(m.source.Endpoints()), absences{}
	var reports []health.Report
	m.mu.Lock()
	m.lastHealthCall = time.Now()
	// Merge the peers' latest answers into this node's own state.
	for _, p := range m.knownLiveStatuses() {
		absent.add(p.name, p.err)
		reports = append(reports, p.reportOf(p.name))
		sum.Delay, sum.Unconfirmed = max(sum.Delay, p.LiveStatus.Delay), sum.Unconfirmed || p.LiveStatus.Unconfirmed
	}
	replicas := m.replicas
	m.mu.Unlock()
	st := m.nodeStatus()
	h := Health{Now: m.source.Now().Unix(), Status: m.evaluate(&st, reports), Tiles: quietTiles(sum, &st, 1+len(reports), replicas), Notes: absent.notes()}
	h.Require(true)
	return h
}

// Require applies health.Status.Require to the verdict, and shows the verdict's problems on the tiles.
func (h *Health) Require(complete bool) {
	h.Status.Require(complete)
	for i, t := range h.Tiles {
		h.Tiles[i] = t.Showing(&h.Status)
	}
}

// quietTiles returns the four tiles of the overview as they are while their topics have no problem. sum
// is the merged live status of all members, and st is this node's status.
//
// A tile must not claim that nothing has happened: evictions from a cache are no problem, and problems end.
func quietTiles(sum liveStatus, st *cache.Status, members int, replicas replicaComparison) []health.Tile {
	nouns := health.NounsOf(*st)
	mesh := health.Tile{Topic: health.TopicMesh, Title: nouns.Either("Mesh", "Network"), Headline: "All links up", Detail: textfmt.Count(members, nouns.Node())}
	agreement := health.Tile{Topic: health.TopicAgreement, Title: "Replication", Headline: "In sync", Detail: "linked peers acknowledge changes within " + Seconds.Format(sum.Delay.Seconds())}
	loss := health.Tile{Topic: health.TopicLoss, Title: "Data loss", Headline: "No problem", Detail: evictionSummary(st)}
	speed := health.Tile{Topic: health.TopicSpeed, Title: "Requests", Headline: "No problem", Detail: "slowest link: " + Seconds.Format(sum.Delay.Seconds())}
	if members == 1 {
		mesh.Headline, mesh.Detail = "Single "+nouns.Node(), "no Lateral peer is linked"
		agreement.Headline, agreement.Detail, speed.Detail = "No peers", "no replica is connected", "no links to measure"
	}
	if health.Standalone(st) {
		mesh.Headline, mesh.Detail = "Standalone", "to add a host: lateral invite"
	}
	switch lagging := outOfSyncHost(st); {
	case lagging != nil:
		agreement.Level, agreement.Headline, agreement.Detail = health.Warning, "Replica down", textfmt.Host(lagging.Name)+" is "+health.PhaseOf(lagging)
		if lagging.State != cache.HostMissing {
			agreement.Headline = "Not in sync"
		} else if lagging.Primary {
			agreement.Headline = "Primary down"
		}
	case sum.Unconfirmed:
		agreement.Level, agreement.Headline, agreement.Detail = health.Warning, health.Lookup(health.Behind).Headline, "waiting for all peers to acknowledge the latest changes"
	case members > 1:
		agreement.Detail += replicas.summary(nouns)
	}
	return []health.Tile{mesh, agreement, loss, speed}
}

// outOfSyncHost returns a listed host that holds keys and is down or behind, or nil if there is none.
func outOfSyncHost(st *cache.Status) *cache.HostStatus {
	if st.Order == nil {
		return nil
	}
	for i, h := range st.Order.Hosts {
		if h.State != cache.HostCurrent && !h.Witness {
			return &st.Order.Hosts[i]
		}
	}
	return nil
}

// evictionSummary says how many keys the node has evicted since it started, and from which region
// if there is only one.
func evictionSummary(st *cache.Status) string {
	if lacksKeys(st) || memberListEntry(st, st.Host+"/"+st.Service).Witness {
		return "the primary counts the evictions"
	}
	evicted, regions := uint64(0), []string{}
	for i := range st.Regions {
		if n := totalsOf(&st.Regions[i]).evicted; n > 0 {
			evicted, regions = evicted+n, append(regions, textfmt.Region(st.Regions[i].Region))
		}
	}
	nouns := health.NounsOf(*st)
	since := " since this " + nouns.Node() + " started"
	switch len(regions) {
	case 0:
		return "no key was lost to eviction" + since
	case 1:
		return textfmt.Count(int(evicted), "key") + " evicted from " + regions[0] + since
	}
	return textfmt.Count(int(evicted), "key") + " evicted from " + textfmt.Count(len(regions), nouns.Region()) + since
}

// absences maps an error message to the members that did not contribute to a result because of that
// error.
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
