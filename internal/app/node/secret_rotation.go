// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/rotation"
	"lateral/internal/cluster/secret"
	"lateral/internal/db/replication"
)

// secretDir returns the directory for a rotated secret, or "". Cache regions need no state directory,
// so their service chooses one for the secret alone.
func (e *endpoint) secretDir(ctx context.Context) string {
	if machine := rotation.MachineOf(ctx, e.name); machine != nil && e.n.local.StateDir == "" && !e.isOrdered() {
		return machine.SecretDir()
	}
	return e.n.local.StateDir
}

func (e *endpoint) registerRotation(ctx context.Context) {
	e.Net.OpenRotator(rotation.Config{Others: e.otherHosts, Forget: func(host string) { e.n.forgetMember(host) }, Machine: rotation.MachineOf(ctx, e.name)})
}

// usesHostList reports whether the endpoint has a list of hosts, or is waiting for one. An endpoint that could
// have databases makes no list until the first database is used.
func (e *endpoint) usesHostList() bool {
	isDatabase := func(m *Region) bool { return m.Replicator != nil }
	return e.replicator != nil && (e.replicator.HasView() || slices.ContainsFunc(e.boundRegions(), isDatabase))
}

// otherHosts implements rotation.Config.Others. With a list of hosts, it returns the other listed hosts
// and the connected light hosts, and only the active primary leads.
func (e *endpoint) otherHosts() (hosts []rotation.Host, leads bool) {
	if !e.usesHostList() {
		return e.Net.UnlinkedPeers(e.remembered.Unlinked(), e.Java != nil), true
	}
	if !e.replicator.HasView() {
		return nil, false
	}
	leads, self := e.replicator.IsActivePrimary() && e.replicator.Reads.HasLease(), e.replicator.Self()
	for _, h := range slices.Concat(e.replicator.View().Hosts, e.replicator.Grants.LinkedLights()) {
		if h.ID != self {
			hosts = append(hosts, rotation.Host{Name: h.Name, Process: h.Process})
		}
	}
	for _, h := range e.hosts.DismissedHosts() {
		hosts = append(hosts, rotation.Host{Name: h.Name, Dismissed: true})
	}
	// The endpoint may also share cache regions with nodes that are in no list.
	for _, p := range e.missingPeers() {
		if !p.Java {
			hosts = append(hosts, rotation.Host{Name: p.Name[:max(0, strings.LastIndex(p.Name, "."))]})
		}
	}
	return hosts, leads
}

// rotatingEndpoint returns the endpoint on which an operator's rotation begins, or nil. It prefers the
// databases' endpoint. The other endpoints follow, as the other services of the machine do.
func (n *Node) rotatingEndpoint() *endpoint {
	for _, e := range append([]*endpoint{n.orderedEndpoint()}, n.endpoints...) {
		if e != nil && e.Net.Rotator != nil {
			return e
		}
	}
	return nil
}

// Rotate starts replacing the cluster's secret, and withholds the new secret from the excluded hosts; see
// rotation.Rotator.Begin. Status shows the progress.
func (n *Node) Rotate(ctx context.Context, excluded ...string) error {
	e := n.rotatingEndpoint()
	isListed := func(h replication.HostState) bool { return h.Self && h.Listed }
	switch {
	case n.Secrets() == nil:
		return errors.New("this host has no secret")
	case e == nil:
		return errors.New("this host is standalone, or allows unauthenticated peers")
	case e.usesHostList() && !slices.ContainsFunc(e.hosts.All(), isListed):
		return errors.New("this host is not in the list of hosts")
	}
	return e.Net.Rotator.Begin(ctx, excluded)
}

// RotationPlan describes whom a rotation would involve, and changes nothing.
func (n *Node) RotationPlan() (plan cache.RotationPlan) {
	for _, e := range n.endpoints {
		e.Net.AddToPlan(&plan, e == n.rotatingEndpoint())
	}
	return plan
}

// Secrets returns the secrets that the databases' endpoint accepts. If it has none, it uses the
// first endpoint that does. The secret to use in invitations comes first.
func (n *Node) Secrets() []secret.Secret {
	for _, e := range append([]*endpoint{n.orderedEndpoint()}, n.endpoints...) {
		switch {
		case e == nil, e.Net.Auth.Ring == nil:
		case e.Net.Rotator != nil:
			return e.Net.Rotator.ForInvitations()
		default:
			return e.Net.Auth.Ring.Secrets()
		}
	}
	return nil
}
