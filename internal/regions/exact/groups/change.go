// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/region"
)

// A region is changed to or from Mode=exact host by host. Meanwhile only the nodes with the old
// mode serve it, so that there is one set of contents and no lock is granted in both modes.
//
// To exact: a node whose group is not in force yet, and that meets peers with another mode, keeps a
// carrier. That is an ordinary replica, so the mesh fills it, counts it for Acks and hands it over
// at a stop. When the last such peer has left, the leader imports its carrier into the group.
//
// From exact: a node with another mode refuses its clients while a peer's group is in force. The
// last member with a copy writes it to a carrier when it stops, and hands that over.
//
// The same rules make a single node with a wrong mode refuse its own clients, and no others.
type modeChange struct {
	active      atomic.Bool // the group's contents are the region's; it never becomes false again
	TempReplica atomic.Pointer[TempReplica]
	failure     atomic.Pointer[string] // why the last import failed
	exporting   atomic.Bool            // the contents were exported

	mu sync.Mutex // held to create or drop the carrier
}

// A TempReplica is the ordinary replica that holds the contents during a change.
type TempReplica struct {
	Replica     mesh.Region
	Region      *region.Region
	ShrinkIfDue func(now time.Time)
}

const (
	// changePoll is how often a group that is not in force is checked.
	changePoll = 50 * time.Millisecond
	// importQuiet is how long a carrier must be unchanged before its import. After a crash of the
	// last node with the old mode, the carriers still exchange its last writes.
	importQuiet = 500 * time.Millisecond
	// importRetry is the pause after a failed import.
	importRetry = 5 * time.Second
)

func (x *Region) ModeRefusal() string {
	c := &x.Change
	if c.exporting.Load() {
		return "its contents are being handed over to nodes with Mode=replicate"
	}
	if c.active.Load() || x.state.InUse() {
		return ""
	}
	h, failure := x.Endpoint.Mesh.Holders(x.name), c.failure.Load()
	switch {
	case len(h.InForce) > 0:
		return ""
	case len(h.Inexact) > 0:
		return "it has Mode=exact here, but is still served with another mode by " + strings.Join(h.Inexact, ", ") +
			"; give all nodes the same mode"
	case failure != nil:
		return "its contents cannot be moved into the exact region: " + *failure
	case h.Carrying || c.TempReplica.Load() != nil || x.state.Importing():
		return "its contents are being moved into the exact region"
	}
	return ""
}

// checkMode closes the region to clients if it must not answer them any more.
func (x *Region) checkMode() {
	if x.ModeRefusal() != "" {
		x.refusing.Store(true)
	}
}

// InForce names the exact regions of the endpoint whose groups are in force.
func (s *Set) InForce(e *endpoints.Endpoint) (names []string) {
	for _, x := range s.List {
		if x.Endpoint == e && x.Change.active.Load() {
			names = append(names, x.name)
		}
	}
	return names
}

// Carry returns the carrier, which it creates if necessary. It returns nil if the contents of
// another mode do not count.
func (x *Region) Carry() *TempReplica {
	c := &x.Change
	if tempReplica := c.TempReplica.Load(); tempReplica != nil || c.active.Load() {
		return tempReplica
	}
	if x.witness {
		return nil
	}
	if x.state.InUse() || len(x.Endpoint.Mesh.Holders(x.name).InForce) > 0 { // the group's contents are served
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.TempReplica.Load() == nil && !c.active.Load() {
		c.TempReplica.Store(x.newTempReplica())
		x.Endpoint.Mesh.RegionsChanged()
	}
	return c.TempReplica.Load()
}

// newTempReplica has no limits: it must not evict what a node with a larger limit serves. If the
// contents do not fit the exact region, the import says so.
func (x *Region) newTempReplica() *TempReplica {
	c, _ := x.process.CCF.Region(x.name)
	c.Mode = ccf.ModeReplicate
	c.MaxObjects, c.MaxBytes = -1, 0
	c.Acks = int(cache.LinkedAcks)
	c.UseShrinker, c.Persist = false, false
	tempReplica, err := x.set.OpenTempReplica(&c)
	if err != nil { // the name is checked, and there is no disk or server
		x.process.Log.Error("the contents of a region cannot be kept while its mode is changed", "region", x.name, "error", err)
		return nil
	}
	return tempReplica
}

// activateWhenReady returns when the group is in force, which without other modes is when it first
// has a majority, or when ctx ends.
func (x *Region) activateWhenReady(ctx context.Context) {
	tick := time.NewTicker(changePoll)
	defer tick.Stop()
	var quiet quietTimer
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		h := x.Endpoint.Mesh.Holders(x.name)
		if len(h.Inexact) > 0 || h.Carrying {
			x.Carry()
		}
		x.checkMode()
		st, tempReplica := x.Group.Status(), x.Change.TempReplica.Load()
		if st.Problem == "" && x.ModeRefusal() == "" {
			x.activate()
			return
		}
		if tempReplica == nil {
			continue
		}
		leads := st.Problem == "" && st.Leader == x.process.Host+"/"+x.process.Service
		if !quiet.elapsed(tempReplica, leads && x.tempReplicaComplete(h, tempReplica)) {
			continue
		}
		err := x.importFrom(ctx, tempReplica)
		if err != nil && ctx.Err() == nil {
			x.Change.failure.Store(new(err.Error()))
			x.process.Log.Error("the contents of a region cannot be moved into its exact group; they are kept, and clients are refused",
				"region", x.name, "error", err)
			quiet.since = time.Now().Add(importRetry)
		}
	}
}

// tempReplicaComplete reports whether a carrier has the final contents of the other mode.
func (x *Region) tempReplicaComplete(h mesh.Holders, tempReplica *TempReplica) bool {
	if len(h.Inexact) > 0 || x.process.Stopping.Load() {
		return false
	}
	return x.Endpoint.Mesh.Supervisor().Unready(tempReplica.Replica) == "" && x.Endpoint.Mesh.Dialer().Unlinked(false) == ""
}

// A quietTimer measures for how long a carrier has been ready for its import, and unchanged.
type quietTimer struct {
	since time.Time
	sum   string
}

func (q *quietTimer) elapsed(tempReplica *TempReplica, ready bool) bool {
	sum := tempReplica.Replica.Digest().Root().String()
	if !ready || sum != q.sum {
		q.since, q.sum = time.Now(), sum
	}
	return time.Since(q.since) >= importQuiet
}

// activate drops the carrier, and notifies the peers.
func (x *Region) activate() {
	c := &x.Change
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.exporting.Load() {
		return
	}
	c.active.Store(true)
	tempReplica := c.TempReplica.Swap(nil)
	if tempReplica != nil {
		tempReplica.Region.DropAll(x.process.Now()) // links keep a pointer to it
		x.process.Log.Info("region is served with Mode=exact", "region", x.name, "elements", x.Len())
	}
	x.Endpoint.Mesh.RegionsChanged()
}

// tempReplicaUnready says why a carrier lacks elements. The node must not be ready before it has them,
// or a rolling restart would go on to the next host.
func (x *Region) tempReplicaUnready() string {
	tempReplica := x.Change.TempReplica.Load()
	if tempReplica == nil || x.Change.exporting.Load() {
		return ""
	}
	return x.Endpoint.Mesh.Supervisor().Unready(tempReplica.Replica)
}
