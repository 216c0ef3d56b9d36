// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"iter"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A Source is the node that a Monitor observes.
type Source interface {
	Now() time.Time
	Endpoints() []Endpoint
	Regions() []Region
	Verify(ctx context.Context, region string, repair bool) (cache.Verification, error)
}

// A Region is a region of the node.
type Region interface {
	Name() string
	Mode() coherence.Mode
	// Counters returns sizes, counters and the state of disk and remote tiers.
	Counters() cache.RegionStatus
	// Checksum returns a value that is equal on identical replicas, or "" if the region is not
	// replicated.
	Checksum() string
	// Footprints yields the type and size of each key in memory. It holds no lock while it calls
	// yield.
	Footprints(yield func(Footprint) bool)
	// SampleReads and SampleWrites start sampling the region's key accesses; see
	// store.Sampler.Start. The stop function returns the sampled keys and a weight, which is the
	// number of accesses that each sampled key represents.
	SampleReads() (stop func() (keys []string, weight int))
	SampleWrites() (stop func() (keys []string, weight int))
}

// An Endpoint is the state of one mesh endpoint.
type Endpoint struct {
	Name      string
	Heartbeat time.Duration
	Stable    cache.StableStatus
	Apart     string // why the endpoint cannot join the cluster; see cache.EndpointStatus
	Holding   string // why this node is blocking its clients; see mesh.Vitals
	Stalls    bool   // this process is starved of CPU time
	Links     []Link

	Refused, ProtocolErrors, BytesOut int64
}

// A Link is the state of the link to one peer. Its fields mirror mesh.LinkVitals.
type Link struct {
	Peer     string
	Node     cache.NodeID
	Down     string
	Silence  time.Duration
	Delay    time.Duration
	Times    cache.Histogram
	Excluded string
	Ask      func(ctx context.Context, request []byte) ([]byte, error)

	// Light hosts have no links to each other. The following fields let them query each other
	// through a full host, called their hub; see light_peers.go.
	LightPeer bool   // the peer is a light host
	Address   string // the peer's address
	// HubOf is this node's own ID if this node is a light host and the peer forwards its requests.
	// Otherwise it is 0.
	HubOf cache.NodeID
}

// stalled reports whether a heartbeat on l is overdue. This reveals a partition seconds before
// LinkTimeout closes the link.
func (e *Endpoint) stalled(l *Link) bool { return l.Silence > e.Heartbeat+slowAfter }

// links yields the links of all endpoints.
func links(all []Endpoint) iter.Seq2[*Endpoint, *Link] {
	return func(yield func(*Endpoint, *Link) bool) {
		for i := range all {
			for j := range all[i].Links {
				if !yield(&all[i], &all[i].Links[j]) {
					return
				}
			}
		}
	}
}

// buckets is the size of latency histograms: bucket i counts durations below 2^i µs.
const buckets = 24

// A Monitor records the history of one node. Its methods may be called concurrently.
type Monitor struct {
	name      string // host/service
	source    Source
	eventFile *eventFile // nil if the node keeps nothing on disk

	latency       [buckets]atomic.Uint64
	indirectPeers atomic.Int64 // the number of light hosts that the last forwarded request reached
	// The next five channels are semaphores of capacity 1. querying is held while Timeline queries
	// all members. Queries take turns because a link serves only a few requests at once.
	querying   chan struct{}
	inquiring  chan struct{} // held while all members are asked about their keys or clients
	scanning   chan struct{} // held while this node's keys are scanned
	sampling   chan struct{} // held while this node's key accesses are sampled
	evaluating chan struct{} // held during Status and ClusterStatus
	// refresh asks pollLiveStatuses for a round of requests. The channel that is sent is closed
	// when the round ends.
	refresh chan chan struct{}
	// unannounced holds the actions that have yet to be sent to the peers.
	unannounced chan Finding
	// ended is closed when Run returns.
	ended chan struct{}

	mu             sync.Mutex // guards the fields below
	store          *seriesStore
	journal        journal
	recorder       recorder
	copies         map[string]*historyCopy
	liveStatuses   map[cache.NodeID]*peerLiveStatus
	relayed        relayedLiveStatuses
	lastActionAt   int64 // the Finding.At of the latest call of Action
	lastHealthCall time.Time
	lastStatusCall time.Time
	reasons        func(*cache.Status) []cache.Reason
	lastRefresh    time.Time // the last call of refreshLiveStatuses
	replicas       replicaComparison
	clients        func() (n int, served bool) // counts the connected clients; may be nil
	cachedLoad     *Load                       // the latest result of load, which is reused for loadAge
	cachedLoadAt   time.Time

	listClients func(most int) any // the function registered with ShareClients; may be nil
}

// New returns a monitor for the node called name (host/service). Call Run to start recording.
func New(name, version string, source Source) *Monitor {
	m := &Monitor{name: name, source: source, store: newStore(12, 1250), recorder: newRecorder(),
		querying: make(chan struct{}, 1), scanning: make(chan struct{}, 1), refresh: make(chan chan struct{}), ended: make(chan struct{}),
		inquiring: make(chan struct{}, 1), sampling: make(chan struct{}, 1), unannounced: make(chan Finding, maxUnannounced),
		copies: map[string]*historyCopy{}, liveStatuses: map[cache.NodeID]*peerLiveStatus{}, evaluating: make(chan struct{}, 1), reasons: health.Reasons}
	m.Mark("started, version " + version)
	return m
}

// Run records a sample every second, and does the background work with peers, until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	defer close(m.ended)
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { m.pollLiveStatuses(ctx) })
	all.Go(func() { sleep.Every(ctx, compareEvery, func() { m.compareReplicas(ctx) }) })
	all.Go(func() { m.announceActions(ctx) })
	all.Go(func() { m.exchangeCopies(ctx) })
	if m.eventFile != nil {
		all.Go(func() { m.keepEvents(ctx, m.eventFile) })
	}
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		m.record()
		// Wake at the next full second, so that all members sample at the same time.
		next.Reset(time.Second - time.Duration(m.source.Now().Nanosecond()))
	}
}

// Mark records an event of this node, such as "reloaded its configuration".
func (m *Monitor) Mark(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	text = textfmt.Host(m.name) + " " + text
	m.journal.mark(m.source.Now(), Finding{Kind: kindMark, Subject: text, Saw: text})
}

// CountRequests registers a function that returns the total number of requests to the named API.
func (m *Monitor) CountRequests(api string, total func() uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recorder.apis[api] = total
}

// Observe records the duration of a sampled request. The sample counts for n requests.
func (m *Monitor) Observe(d time.Duration, n uint64) {
	m.latency[min(bits.Len64(uint64(max(d.Microseconds(), 0))), buckets-1)].Add(n)
}

// acquire takes a semaphore and returns the function that releases it. It fails if ctx is done
// first.
func acquire(ctx context.Context, semaphore chan struct{}) (release func(), err error) {
	select {
	case semaphore <- struct{}{}:
		return func() { <-semaphore }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
