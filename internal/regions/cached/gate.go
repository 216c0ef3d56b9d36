// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"slices"
	"sync/atomic"

	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/regions/supervisor"
)

// A Gate decides whether a region's peers allow it to answer clients. A replicated region starts closed,
// because it is empty until it has loaded the data of its peers. A database passes its gate once, after
// its host has looked for peers.
type Gate struct {
	Process   *nodeenv.Process
	Endpoints []*Peers // not empty unless the region is local
	// WhyPartitioned explains why a recently started node may be partitioned from its cluster, or returns "".
	WhyPartitioned func() string

	// servingFlags say whether the mesh lets the region serve clients. A replicated region has one
	// for each endpoint, and other regions have none.
	servingFlags []*supervisor.ServingFlag
	starting     atomic.Bool // clients are refused until whyStarting returns ""
}

// CloseUntilLoaded keeps clients out of a new replicated region until it has loaded its peers' data.
func (gate *Gate) CloseUntilLoaded(region string) {
	for _, e := range gate.Endpoints {
		gate.servingFlags = append(gate.servingFlags, e.Supervisor.ServingFlag(region))
	}
	gate.starting.Store(true)
}

// ServingUntil returns the time, in ms, until which the region may answer clients. It is 0 if the
// region may not answer, and supervisor.Always if there is no deadline.
func (gate *Gate) ServingUntil() int64 {
	if gate.starting.Load() {
		return 0
	}
	until := int64(supervisor.Always)
	for _, g := range gate.servingFlags {
		until = min(until, g.Until())
	}
	return until
}

// TryToStart opens a starting region to clients, if nothing keeps it closed any more.
func (gate *Gate) TryToStart() {
	if gate.starting.Load() && gate.whyStarting() == "" {
		gate.starting.Store(false)
	}
}

// whyStarting returns the reason why the region cannot start answering clients yet, or "".
func (gate *Gate) whyStarting() string {
	for _, g := range gate.servingFlags {
		if g.Until() == 0 {
			return "it is loading"
		}
	}
	linkedOnce := slices.ContainsFunc(gate.Endpoints, func(e *Peers) bool { return e.Net.Linkings.Load() > 0 })
	if linkedOnce {
		return ""
	}
	return gate.WhyPartitioned()
}

// ServingStarted returns a channel that is closed when an endpoint that keeps the region from serving
// may have stopped doing so. It returns nil if there is no such endpoint.
func (gate *Gate) ServingStarted() <-chan struct{} {
	for i, g := range gate.servingFlags {
		if g.Until() <= gate.Process.Now() {
			return gate.Endpoints[i].Supervisor.ServingStarted()
		}
	}
	return nil
}

// WhyStarting returns the reason why the region has not started to answer clients, or "".
func (gate *Gate) WhyStarting() string {
	if !gate.starting.Load() {
		return ""
	}
	return gate.whyStarting()
}

// Unready returns the reason why an endpoint does not consider the region ready, or "".
func (gate *Gate) Unready(r mesh.Region) string {
	for _, e := range gate.Endpoints {
		if why := e.Supervisor.Unready(r); why != "" {
			return why
		}
	}
	return ""
}
