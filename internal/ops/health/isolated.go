// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"slices"

	"lateral/internal/base/cache"
)

// Standalone reports whether a node has endpoints, and none of them accepts peers.
func Standalone(st *cache.Status) bool {
	return len(st.Endpoints) > 0 && !slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return !e.Standalone })
}

// AllStandalone reports whether there are nodes, and all are standalone.
func AllStandalone(nodes []cache.Status) bool {
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n cache.Status) bool { return !Standalone(&n) })
}

// isIsolated reports whether an endpoint knows no peer, neither a Lateral node nor a Java node.
func isIsolated(e cache.EndpointStatus) bool {
	return !e.ListenOnly && len(e.Members) == 1 && len(e.Links) == 0 && len(e.JavaDown) == 0
}

// countIsolated returns the number of nodes whose endpoints are all isolated.
func countIsolated(nodes []cache.Status) (n int) {
	for _, st := range nodes {
		if len(st.Endpoints) > 0 && !slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return !isIsolated(e) }) {
			n++
		}
	}
	return n
}

// expectIsolated returns a copy of nodes with additional expected links. An endpoint that has no
// discovery and knows no peer is expected to link to the endpoints of the same name in the other
// services. Otherwise a typo in a peer list would look like a complete mesh with no links.
func expectIsolated(nodes []cache.Status) []cache.Status {
	const why = "neither lists the other, and discovery is off: see TcpServers and lateral config check; separate clusters need different values of ClusterName"
	out := slices.Clone(nodes)
	for i, st := range nodes {
		out[i].Endpoints = slices.Clone(st.Endpoints)
		for j, e := range st.Endpoints {
			if e.Group != "" || e.Standalone || !isIsolated(e) {
				continue
			}
			row := cache.Row{ID: e.ID, Down: map[string]string{}}
			others := unawareEndpoints(nodes, e)
			for _, m := range others {
				row.Down[m.ID] = why
			}
			e.Members, e.Matrix = slices.Concat(e.Members, others), append(slices.Clip(e.Matrix), row)
			out[i].Endpoints[j] = e
		}
	}
	return out
}

// unawareEndpoints returns the endpoints that have the same cluster and endpoint name as e, but do
// not have e among their members.
func unawareEndpoints(nodes []cache.Status, e cache.EndpointStatus) (list []cache.Member) {
	for _, st := range nodes {
		for _, o := range st.Endpoints {
			if o.ListenOnly || o.Standalone || o.Cluster != e.Cluster || o.Endpoint != e.Endpoint {
				continue
			}
			if self := memberIndex(o.Members, o.ID); self >= 0 && memberIndex(o.Members, e.ID) < 0 {
				list = append(list, o.Members[self])
			}
		}
	}
	return list
}

func memberIndex(members []cache.Member, id string) int {
	return slices.IndexFunc(members, func(m cache.Member) bool { return m.ID == id })
}

// staticMeshes finds the connected sets among the endpoints that have no discovery. It maps each
// member to a label, such that endpoints that know a common member, directly or indirectly, have
// the same label.
func staticMeshes(nodes []cache.Status) map[string]string {
	label := map[string]string{}
	for _, st := range nodes {
		for _, e := range st.Endpoints {
			if e.Group != "" || e.ListenOnly {
				continue
			}
			// Label all of e's members with e.ID. If a member already had another label, e connects
			// two sets, so relabel the rest of that set too.
			joined := map[string]bool{}
			for _, m := range e.Members {
				key := cmp.Or(m.ID, m.Addr)
				joined[label[key]], label[key] = true, e.ID
			}
			for key, old := range label {
				if joined[old] {
					label[key] = e.ID
				}
			}
		}
	}
	return label
}
