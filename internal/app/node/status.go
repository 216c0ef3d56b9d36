// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/engine/tieradmin"
	"lateral/internal/ops/health"
)

// Status returns the node's view of itself and of its cluster.
func (n *Node) Status() cache.Status {
	st := cache.Status{Version: n.version, Host: n.local.Host, Service: n.local.Service, PID: n.local.PID, Node: n.local.Clock.Node.String(),
		Started: n.local.Started, Now: n.local.Wall(), Stopping: n.local.Stopping.Load() || n.local.Closed.Load(), Files: n.files, Endpoints: []cache.EndpointStatus{}, Regions: []cache.RegionStatus{}}
	for _, f := range n.local.CCF.Findings {
		st.Warnings = append(st.Warnings, f.String())
		switch f.Code {
		case ccf.CodeUnknownVariable:
			st.UnknownVariables = append(st.UnknownVariables, f.File+": "+f.Saw)
		case ccf.CodeUndefinedAuxiliary:
			f.Why = "" // the health condition gives the consequence
			st.UndefinedAuxiliaries = append(st.UndefinedAuxiliaries, f.String())
		}
	}
	for _, e := range n.endpoints {
		st.Endpoints = append(st.Endpoints, e.status())
	}
	regions := n.regions.all()
	st.Regions = slices.Grow(st.Regions, len(regions))
	var databasesUnwritable func() string // the same for all databases, and expensive
	for _, r := range regions {
		unwritable := r.Unwritable
		if r.Mode() == coherence.Ordered {
			if databasesUnwritable == nil {
				databasesUnwritable = sync.OnceValue(unwritable)
			}
			unwritable = databasesUnwritable
		}
		status := n.regionStatus(r)
		status.Unwritable = cmp.Or(r.ModeRefusal(), abandonedImport(r), unwritable())
		st.Regions = append(st.Regions, status)
	}
	st.Databases, st.Profiles = n.regions.byDatabase, n.profiles()
	st.Memory, st.Order = n.Memory(), n.replicationStatus()
	st.Persistence = n.persistenceStatus()
	st.Backup, st.Overridden = n.archive.Load().Status(), n.overridden()
	st.TLS = n.local.TLS.Status()
	if access := n.access.Load(); access != nil {
		st.Access = (*access)()
	}
	st.Differences = n.differencesInForce()
	return st
}

// ReportAccess sets the function from which Status gets the access rules of the service's client
// listeners, which the node does not know itself.
func (n *Node) ReportAccess(access func() cache.ClientAccess) { n.access.Store(&access) }

// TLSFiles returns the registry from which Status gets the node's certificates. A service adds those of
// its listeners.
func (n *Node) TLSFiles() *tlsfiles.Registry { return &n.local.TLS }

func databaseRegions(c *ccf.Config) map[string]string {
	if len(c.Databases) == 0 {
		return nil
	}
	regions := make(map[string]string, len(c.Databases))
	for _, d := range c.Databases {
		regions[d.Name] = d.Region
	}
	return regions
}

// regionStatus returns a region's status, including its sync statistics and its readiness.
func (n *Node) regionStatus(r *Region) cache.RegionStatus {
	st := r.Status()
	for _, e := range n.endpoints {
		t := e.Repairer.Synced(r.Name())
		st.Stats.SyncIn += t.ElementsIn
		st.Stats.SyncOut += t.ElementsOut
		st.Stats.SyncRounds += t.Syncs
		st.Stats.SyncBytesIn += t.BytesIn
		st.Stats.SyncBytesOut += t.BytesOut
		st.Stats.SyncLastBytes = max(st.Stats.SyncLastBytes, t.Last)
	}
	r.DescribeReplica(&st)
	if st.JavaNode = r.javaNodeWithDatabase(); st.JavaNode != "" {
		if at := n.local.CCF.Position(r.Name(), "Mode"); at != (ccf.Pos{}) {
			st.ModeAt = at.String()
		}
	}
	st.Unready = r.Unready()
	st.Ready = st.Unready == ""
	return st
}

// needsMulticast reports whether multicast discovery is the only way to find the other hosts of
// some region. Invited hosts, and the hosts of a database, remember each other's addresses.
func (e *endpoint) needsMulticast(regions []*Region) bool {
	if len(e.c.TcpServers) > 0 || len(e.c.DnsPeers) > 0 || len(e.c.InvitedBy) > 0 {
		return false
	}
	// The host that invited the others needs no multicast either. It has no InvitedBy setting, so
	// it is recognized by having databases, and files that name a secret.
	if e.replicator != nil && e.c.NamesSecret() {
		return false
	}
	return e.replicator == nil || slices.ContainsFunc(regions, func(m *Region) bool { return m.Replicator == nil })
}

// describeMulticast adds the faults of multicast to the status of an endpoint that depends on it.
func (e *endpoint) describeMulticast(st *cache.EndpointStatus) {
	if e.Net.Conn == nil || !e.needsMulticast(e.boundRegions()) {
		return
	}
	for _, s := range e.Net.Conn.Status() {
		st.MissingRoute = cmp.Or(st.MissingRoute, s.MissingRoute)
	}
	st.NoInterface, st.PeersUnreadable = e.Net.NoInterface(), e.remembered.Unreadable()
	st.Unheard, st.UnheardCause = e.remembered.Unheard()
}

// Mesh returns whether the mesh is complete, as far as this node can tell.
func (n *Node) Mesh() cache.MeshStatus { return health.Mesh(n.Status()) }

// WaitComplete returns when at least the given number of nodes (processes, this one included)
// are known and every link between them is up, or when ctx ends. See package lateral.
func (n *Node) WaitComplete(ctx context.Context, nodes int) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		st := n.Mesh()
		if len(st.Missing) == 0 && st.Nodes >= nodes {
			return nil
		}
		select {
		case <-tick.C:
		case <-n.local.Done:
			return cache.ErrClosed
		case <-ctx.Done():
			return errors.Join(ctx.Err(), IncompleteError(st, nodes))
		}
	}
}

// IncompleteError returns an error that describes the missing nodes, missing links and faults of a mesh,
// or nil if there are none.
func IncompleteError(st cache.MeshStatus, nodes int) error {
	var errs []error
	if st.Nodes < nodes {
		errs = append(errs, fmt.Errorf("%d of %d nodes are known", st.Nodes, nodes))
	}
	for _, m := range st.Missing {
		errs = append(errs, fmt.Errorf("%s – %s: %s", textfmt.Host(partyText(m.From)), textfmt.Host(partyText(m.To)), m.Reason))
	}
	for _, f := range st.Faults {
		errs = append(errs, errors.New(f.Text))
	}
	return errors.Join(errs...)
}

func partyText(p cache.Party) string {
	if p.Service == "" {
		return p.Addr
	}
	return p.Host + "/" + p.Service + "." + p.Endpoint
}

func (e *endpoint) status() cache.EndpointStatus {
	st := e.Net.Status()
	st.MissingPeers, st.Security.Rotation = e.missingPeers(), e.Net.RotationStatus()
	st.Security.Rotates = e.Net.Rotator != nil
	e.describeMulticast(&st)
	if e.Java != nil {
		e.Java.Status(&st)
	}
	return st
}

// replicationStatus returns the status of the databases' replication, or nil if the node has no
// database yet.
func (n *Node) replicationStatus() *cache.OrderStatus {
	if !slices.ContainsFunc(n.regions.all(), func(m *Region) bool { return m.Replicator != nil }) {
		return nil
	}
	e := n.orderedEndpoint()
	st := e.replicator.Status()
	st.Endpoint = e.name
	st.TierLoss, _ = n.shared.Get(tieradmin.LossSetting)
	st.SQLWitness = n.sqlWitness.Status()
	st.Resetting, st.Brought = n.registry.Recorder.Resetting.Load(), n.broughtSettings()
	st.UnsavedSettings = n.shared.Unsaved()
	if obstacle, problem := e.hosts.WhyUnadmitted(); obstacle != "" {
		st.Obstacle, st.Problem = obstacle, problem
	}
	return &st
}
