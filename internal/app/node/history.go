// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/ops/history"
)

// A historyRecorder holds the node's history monitor, which is started on first use.
type historyRecorder struct {
	monitor atomic.Pointer[history.Monitor]
	mu      sync.Mutex // keeps the start of the monitor from racing with wait
	running sync.WaitGroup
}

// History returns the node's monitor. The first call starts it.
func (n *Node) History() *history.Monitor {
	r := &n.recording
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.monitor.Load() == nil {
		m := history.New(n.local.Host+"/"+n.local.Service, n.version, historySource{n})
		if nodeenv.Persists(n.local.CCF) {
			m.KeepEventsWith(n.local.FS, n.local.DataDir())
		}
		r.monitor.Store(m)
		r.running.Go(func() { m.Run(n.local.Life) })
	}
	return r.monitor.Load()
}

func (r *historyRecorder) wait() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running.Wait()
}

// answer handles a peer's request for history. An empty answer means that this node records none.
func (r *historyRecorder) answer(ctx context.Context, asker cache.PeerRole, request []byte) ([]byte, error) {
	if m := r.monitor.Load(); m != nil {
		return m.AnswerPeer(ctx, asker, request)
	}
	return nil, nil
}

// A historySource adapts a Node to history.Source.
type historySource struct{ n *Node }

func (m historySource) Status() cache.Status { return m.n.Status() }

func (m historySource) Verify(ctx context.Context, region string, repair bool) (cache.Verification, error) {
	return m.n.Verify(ctx, region, repair)
}

func (m historySource) Now() time.Time { return m.n.local.Wall() }

func (m historySource) Endpoints() (out []history.Endpoint) {
	for _, e := range m.n.endpoints {
		if e.c.ListenOnly {
			continue
		}
		v := e.mesh.Vitals()
		h := history.Endpoint{Name: e.name, Heartbeat: v.Heartbeat, Stable: v.Stable, Holding: e.Supervisor.BlockReason(), Refused: v.Refused, ProtocolErrors: v.ProtocolErrors, BytesOut: v.BytesOut}
		// The mesh's stable time (up to which every member has all changes) shows whether a member
		// is behind. Databases use their list of hosts for that, so if there are only databases,
		// report that the mesh has no lag.
		if e.hasOnlyDatabases() {
			h.Stable = cache.StableStatus{Known: true}
		}
		h.Stalls = e.replicator != nil && e.replicator.Stalls.IsStalled()
		h.Apart, _ = e.Net.IsolationReason()
		for _, l := range e.Net.WithoutDeparted(v.Links) {
			h.Links = append(h.Links, e.historyLink(l))
		}
		out = append(out, h)
	}
	return out
}

// hasOnlyDatabases reports whether the cluster has a view, and all of the endpoint's regions are
// databases.
func (e *endpoint) hasOnlyDatabases() bool {
	return e.replicator != nil && e.replicator.HasView() && !slices.ContainsFunc(e.boundRegions(), func(m *Region) bool { return m.Replicator == nil })
}

func (m historySource) Describe(l *history.Load) {
	st := m.n.Status()
	l.PID = st.PID
	l.Limit, l.DataLimit = st.Memory.Limit, st.Memory.DataLimit
	l.Data = st.Memory.Used()
	l.Full, l.Refusing = st.Memory.Full, st.Memory.Refusing
	if st.Order != nil {
		l.Primary = st.Order.IsPrimary
	}
	if p := st.Persistence; p != nil {
		l.Persists, l.DiskBytes = true, p.Bytes
		l.DiskProblems, l.DiskWarnings = p.Problems, p.Warnings
	}
}

func (m historySource) Regions() (out []history.Region) {
	for _, r := range m.n.regions.all() {
		out = append(out, historyRegion{r})
	}
	return out
}

// A historyRegion adapts a Region to history.Region.
type historyRegion struct{ *Region }

func (r historyRegion) Footprints(yield func(history.Footprint) bool) {
	for f := range r.Region.Footprints {
		if !yield(history.Footprint(f)) {
			return
		}
	}
}

func (e *endpoint) historyLink(v mesh.LinkVitals) history.Link {
	l := history.Link{Peer: v.Peer, Node: v.Node, Down: v.Down, Silence: v.Silence, Delay: v.Delay, Times: v.Times}
	if v.Link != nil {
		l.Excluded = e.Supervisor.ExclusionReason(v.Link.Member())
		l.LightPeer, l.Address = v.Link.IsLightPeer(), cmp.Or(v.Link.Addrs()...)
		if v.Node == e.n.hub() {
			l.HubOf = e.n.local.Clock.Node
		}
		l.Ask = func(ctx context.Context, request []byte) ([]byte, error) {
			return e.Inspector.History(ctx, v.Link, request)
		}
	}
	return l
}
