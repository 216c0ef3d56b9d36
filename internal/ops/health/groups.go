// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
)

// A Group describes one discovery group of a cluster: its members, and how many of the expected
// links are up.
type Group struct {
	Cluster  string             `json:"cluster"`
	Group    string             `json:"group"` // "" if members are listed, not discovered
	Expected int                `json:"expected"`
	Present  int                `json:"present"`
	Members  []cache.Member     `json:"members"`
	missing  map[[2]string]bool // the missing links, keyed by the partyKey of both ends in either order

	Standalone bool `json:"-"`                    // the group is a single endpoint that accepts no peers
	JavaNodes  int  `json:"java_nodes,omitempty"` // connected Java processes, which are not Members
}

// Groups partitions the nodes' endpoints into groups, and counts the links of each group separately.
func (c *Cluster) Groups() []Group {
	nodes := c.Nodes
	// A name identifies a group. Endpoints with the same cluster and discovery group do not always
	// form one mesh, so the field part tells them apart: it is different for each listen-only
	// endpoint, and for each connected set of statically listed peers.
	type name struct{ cluster, group, part string }
	meshes := staticMeshes(nodes)
	of := func(e *cache.EndpointStatus) name {
		if e.ListenOnly {
			return name{e.Cluster, e.Group, e.ID}
		}
		if e.Group == "" {
			return name{e.Cluster, "", meshes[e.ID]}
		}
		return name{e.Cluster, e.Group, ""}
	}
	var names []name
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			if g := of(&e); !slices.Contains(names, g) {
				names = append(names, g)
			}
		}
	}
	out := []Group{}
	for _, g := range names {
		// Reduce each node's status to the endpoints of this group, and count the links among them.
		var part []cache.Status
		mg := Group{Cluster: g.cluster, Group: g.group, Members: []cache.Member{}, missing: map[[2]string]bool{}}
		for _, n := range nodes {
			n.Endpoints = slices.DeleteFunc(slices.Clone(n.Endpoints), func(e cache.EndpointStatus) bool {
				return of(&e) != g
			})
			part = append(part, n)
			for _, e := range n.Endpoints {
				mg.add(e.Members)
				mg.Standalone = e.Standalone
			}
		}
		v := Of(part...).Links()
		mg.Expected, mg.Present, mg.JavaNodes = v.Expected, v.Present, v.JavaNodes
		for _, m := range v.Missing {
			a, b := partyKey(m.From), partyKey(m.To)
			mg.missing[[2]string{a, b}], mg.missing[[2]string{b, a}] = true, true
		}
		out = append(out, mg)
	}
	return out
}

// add adds ms to the group's members, without duplicates. A member's own report replaces what other
// members know about it.
func (g *Group) add(ms []cache.Member) {
	for _, m := range ms {
		same := func(o cache.Member) bool { return cmp.Or(o.ID, o.Addr) == cmp.Or(m.ID, m.Addr) }
		if i := slices.IndexFunc(g.Members, same); i < 0 {
			g.Members = append(g.Members, m)
		} else if m.Source == "self" {
			g.Members[i] = m
		}
	}
	slices.SortFunc(g.Members, func(a, b cache.Member) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
	})
}

// partyKey returns a string that identifies one endpoint of a process.
func partyKey(p cache.Party) string {
	return fmt.Sprintf("%s|%s|%s|%d|%s", p.Host, p.Service, p.Endpoint, p.PID, p.Addr)
}

// Lacks reports whether the link between two members is missing.
func (g *Group) Lacks(a, b cache.Member) bool {
	return g.missing[[2]string{partyKey(MemberParty(a)), partyKey(MemberParty(b))}]
}

// NeedNoLink reports whether two members are both known to accept no connections.
func NeedNoLink(a, b cache.Member) bool { return !a.Receive && !b.Receive && a.ID != "" && b.ID != "" }
