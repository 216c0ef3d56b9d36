// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/internal/ops/health"
)

// Ready returns nil once the node may be given work. See package lateral.
func (n *Node) Ready() error {
	st := n.readinessStatus()
	why := health.Unready(&st)
	if len(why) == 0 {
		n.regions.wasReady.Store(true)
		return nil
	}
	return fmt.Errorf("%w: %s", cache.ErrNotReady, strings.Join(why, "; "))
}

// readinessStatus returns the part of the status that decides about Ready.
func (n *Node) readinessStatus() (st cache.Status) {
	if !health.BriefStatusSuffices() {
		st = n.Status()
		st.Stopping = false // the program that stops the node knows that
		st.Regions = slices.DeleteFunc(st.Regions, func(r cache.RegionStatus) bool { return !r.Ready && n.loadsAside(r.Region) })
		return st
	}
	for _, why := range n.separated() {
		st.Endpoints = append(st.Endpoints, cache.EndpointStatus{Apart: why})
	}
	for _, r := range n.regions.all() {
		if n.loadsAside(r.Name()) {
			continue
		}
		if why := r.unready(); why != "" {
			st.Regions = append(st.Regions, cache.RegionStatus{Region: r.Name(), Unready: why})
		}
	}
	return st
}

// loadsAside reports whether the node stays ready while a region loads. A client's first SELECT must
// not take the node out of a load balancer.
func (n *Node) loadsAside(region string) bool { return n.regions.wasReady.Load() && n.onDemand(region) }

// WaitReady returns when the node is ready, or when ctx ends. See package lateral.
func (n *Node) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := n.Ready()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-n.done:
			return cache.ErrClosed
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// nameless is for how long a node without a link is not ready as the names of its peers have
// no address. Longer would wait for ever where DNS lists a member only once it is ready, as a
// Service of Kubernetes does without publishNotReadyAddresses, and have no host serve while DNS fails.
const nameless = 30 * time.Second

// apart says why this endpoint may be apart from other members, although it misses none that it
// knows of; "" if nothing speaks for that. served: the node may be given work all the same.
func (e *endpoint) apart() (why string, served bool) {
	if e.c.ListenOnly {
		return "", false
	}
	if why := e.mesh.Dialer().Refused(); why != "" {
		return "other hosts refuse this host: " + why, false
	}
	if why, served := e.rejected(); why != "" && e.mesh.Roster().Lonely() {
		return why, served
	}
	if !e.mesh.Roster().Lonely() || (len(e.disc.Members()) > 0 && !e.unnamed()) {
		return "", false
	}
	addrs, unresolved := e.disc.Configured()
	waited := time.Since(e.n.started) >= nameless
	for _, name := range slices.Sorted(maps.Keys(unresolved)) {
		if len(addrs) == 0 {
			return fmt.Sprintf("no peer is known, as the name %s in DnsPeers has no address: %v", name, unresolved[name]), waited
		}
	}
	switch {
	case len(addrs) > 0 && all(addrs, func(a string) bool { return e.mesh.Dialer().Led(a) == mesh.ToSelfOnly }):
		return fmt.Sprintf("the only listed peer, %s, leads to this service itself, by an address that is not its own: that of a load balancer, or of a Service of Kubernetes "+
			"which is not headless (set clusterIP: None); list addresses of the hosts themselves", strings.Join(addrs, ", ")), false
	case len(addrs) > 0 && e.unnamed():
		return fmt.Sprintf("no peer is known, as no name in TcpServers has an address: %s", strings.Join(addrs, ", ")), waited
	case len(addrs) == 0 && len(e.c.DnsPeers) == 0 && !e.group.IsValid():
		for _, f := range e.n.ccf.Findings {
			if strings.HasSuffix(f.Key, "."+e.name+".attributes.TcpServers") && f.Code == ccf.CodeUnreadablePeer {
				return "no peer is known, as TcpServers can't be read: " + f.String(), false
			}
		}
	}
	return "", false
}

// unnamed reports whether no configured address could be resolved.
func (e *endpoint) unnamed() bool {
	return len(e.c.TcpServers) > 0 && all(e.c.TcpServers, func(a string) bool { return e.mesh.Dialer().Led(a) == mesh.ToNoName })
}

func all(addrs []string, ok func(string) bool) bool {
	return !slices.ContainsFunc(addrs, func(a string) bool { return !ok(a) })
}

// separated are the reasons of endpoints for which the node is not ready.
func (n *Node) separated() (why []string) {
	for _, e := range n.endpoints {
		if w, served := e.apart(); w != "" && !served {
			why = append(why, w)
		}
	}
	return why
}
