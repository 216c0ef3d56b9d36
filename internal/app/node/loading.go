// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
)

// LoadTimeout bounds how long a command waits for its region to be loaded.
const LoadTimeout = 4 * time.Second

// failoverTimeout replaces LoadTimeout on a host that has lost its lease or is reading its data
// files. It is longer than a failover with the largest down-after, so that clients see
// a failover as a delay rather than an error.
const failoverTimeout = 35 * time.Second

// loadPoll is how often a waiting command rechecks the region, since LoadSignal does not signal
// every change.
const loadPoll = 10 * time.Millisecond

// awaitLoaded waits until a region may answer clients or, if ctx allows relaying, until commands
// can be relayed to the primary. o is the replicator of a database, and nil for other regions.
func (n *Node) awaitLoaded(ctx context.Context, e engine, o *replication.Replicator) error {
	if e.LoadedNow() {
		return nil
	}
	// On a witness or a light host, a database never becomes loaded, so do not wait for that.
	if n.isWitnessed(e) {
		return cache.ErrWitness
	}
	if o != nil && o.IsLight() && !replication.MayRelay(ctx) {
		return cache.ErrLight
	}
	// Not every change is signaled, so poll as well.
	timeout := time.NewTimer(loadTimeout(o))
	defer timeout.Stop()
	tick := time.NewTicker(loadPoll)
	defer tick.Stop()
	for {
		signal := e.LoadSignal() // get the channel before the check, so that no signal is missed
		if loadedFor(ctx, e) || (replication.MayRelay(ctx) && relays(o)) {
			return nil
		}
		select {
		case <-signal:
		case <-tick.C:
		case <-n.local.Done:
			return cache.ErrClosed
		case <-timeout.C:
			return loadingError(e)
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", loadingError(e), ctx.Err())
		}
	}
}

// isWitnessed reports whether the region is a database on a witness, which holds no keys and is
// never loaded.
func (n *Node) isWitnessed(e engine) bool {
	return e.Mode() == coherence.Ordered && n.orderedEndpoint().c.Witness
}

func loadTimeout(o *replication.Replicator) time.Duration {
	if o != nil && (o.Reads.Interrupted() || o.Loading()) {
		return failoverTimeout
	}
	return LoadTimeout
}

func relays(o *replication.Replicator) bool {
	return o != nil && o.Reads.Relays()
}

func loadingError(e engine) error {
	if why := e.ModeRefusal(); why != "" {
		return fmt.Errorf("%w: %s: %s", cache.ErrModeChange, e.Name(), why)
	}
	return fmt.Errorf("%w: %s: %s", cache.ErrLoading, textfmt.Database(e.Name()), cmp.Or(e.WhyLoading(), e.WhyImporting(), "it is syncing"))
}

// whyPartitioned explains why a recently started node may be partitioned from its cluster, or
// returns "". Such a node has found no peer to load data from. It must still not serve clients,
// which would mistake its empty memory for the cluster's data.
func (n *Node) whyPartitioned() string {
	if time.Since(n.local.Started) >= endpoints.UnresolvedPeersWait {
		return ""
	}
	return strings.Join(n.partitionReasons(), "; ")
}

func (m *memoryEngine) Loaded(now int64) bool { return now < m.loadedUntil() }

func (m *memoryEngine) LoadedNow() bool {
	if m.starting.Load() && m.whyStarting() == "" {
		m.starting.Store(false)
	}
	until := m.loadedUntil()
	return until == mesh.Always || m.n.local.Now() < until
}

// loadedUntil returns the time, in ms, until which the region may answer clients. It is 0 if the
// region may not answer, and mesh.Always if there is no deadline.
func (m *memoryEngine) loadedUntil() int64 {
	if m.starting.Load() || m.heldByImport.Load() || m.Region.Table().Marked() || (m.replicator != nil && !m.replicator.Reads.HasLease()) {
		return 0
	}
	until := int64(mesh.Always)
	for _, g := range m.servingFlags {
		until = min(until, g.Until())
	}
	return until
}

// whyStarting returns the reason why the region cannot start answering clients yet, or "".
func (m *memoryEngine) whyStarting() string {
	if why := m.ModeRefusal(); why != "" {
		return why
	}
	for _, g := range m.servingFlags {
		if g.Until() == 0 {
			return "it is loading"
		}
	}
	linkedOnce := slices.ContainsFunc(m.endpoints, func(e *endpoint) bool { return e.Net.Linkings.Load() > 0 })
	if linkedOnce {
		return ""
	}
	return m.n.whyPartitioned()
}

// LoadSignal returns a channel that is closed when the region may have become loaded. If the mesh
// of an endpoint does not let the region serve clients yet, the channel comes from the first such
// endpoint. Otherwise it signals changes of the replicator, or is nil for a cache region.
func (m *memoryEngine) LoadSignal() <-chan struct{} {
	for i, g := range m.servingFlags {
		if g.Until() <= m.n.local.Now() {
			return m.endpoints[i].mesh.Supervisor().ServingStarted()
		}
	}
	if m.replicator != nil {
		return m.replicator.Changed()
	}
	return nil
}

func (m *memoryEngine) WhyLoading() string {
	why := m.Unready()
	if why == "" && m.starting.Load() {
		return m.whyStarting()
	}
	return why
}

func (m *memoryEngine) Unready() string {
	for _, e := range m.endpoints {
		if why := e.mesh.Supervisor().Unready(m); why != "" {
			return why
		}
	}
	if m.replicator != nil {
		return cmp.Or(m.n.orderedEndpoint().hosts.WhyDatabasesUnready(), m.cached.StalledDisk())
	}
	return m.cached.StalledDisk()
}

// ModeRefusal returns an explanation if peers serve this region with Mode=exact, and otherwise "".
// It is the memory engine's half of the rules for mode changes in groups/mode_change.go.
func (m *memoryEngine) ModeRefusal() string {
	for _, e := range m.endpoints {
		if names := e.mesh.Holders(m.Region.Name()).InForce; len(names) > 0 {
			return fmt.Sprintf("it has Mode=%s here, but is served with Mode=exact by %s; give all nodes the same mode",
				m.Mode(), strings.Join(names, ", "))
		}
	}
	return ""
}

// checkMode closes the region to clients if peers have started to serve it with Mode=exact.
func (m *memoryEngine) checkMode() {
	if m.ModeRefusal() != "" {
		m.starting.Store(true)
	}
}

// Progress returns a number that changes while regions are being loaded or handed over.
func (n *Node) Progress() (sum uint64) {
	for _, e := range n.endpoints {
		sum += e.mesh.Supervisor().SyncProgress()
		if e.replicator != nil {
			sum += e.replicator.Transferred()
		}
	}
	// Count writes to the data files only during shutdown. Before that, ordinary disk writes would
	// look like progress even if the sync from a peer is stuck.
	if store := n.persistence.store; store != nil && n.local.Closed.Load() {
		sum += store.Progress()
	}
	return sum + n.exact.Progress()
}
