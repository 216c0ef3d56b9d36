// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"

	"lateral/cache"
	"lateral/internal/base/coherence"
)

// A Cluster is the evidence that is judged: the status of one node, or of all services of a host.
// It is not for concurrent use.
type Cluster struct {
	Nodes []cache.Status

	// Only a command that asks services knows these.
	Unanswered map[string]error // by service
	Wanted     int              // nodes that must be known
	Isolated   int              // of Nodes, those that know no peer

	links *cache.MeshStatus
}

// Of returns the cluster that some nodes describe.
func Of(nodes ...cache.Status) *Cluster { return &Cluster{Nodes: nodes} }

// Links returns the links that are up and those that are missing, without faults and notes.
func (c *Cluster) Links() cache.MeshStatus {
	if c.links == nil {
		c.links = new(matchLinks(c.Nodes))
	}
	return *c.links
}

// Problems returns all that the status shows, in the order of the table.
func (c *Cluster) Problems() []Problem { return c.Select(func(*Condition) bool { return true }) }

// Select returns the problems of some conditions.
func (c *Cluster) Select(wanted func(*Condition) bool) (list []Problem) {
	for _, cond := range Conditions {
		if cond.Find != nil && wanted(cond) {
			cond.Find(c, func(p Problem) { list = append(list, cond.Describe(p)) })
		}
	}
	return list
}

// Mesh returns the links, faults and notes. A mesh is complete if no link is missing and there is no fault.
func (c *Cluster) Mesh() cache.MeshStatus {
	st := c.Links()
	for _, p := range c.Select(isFaultOrNote) {
		if p.Condition().Fault {
			st.Faults = append(st.Faults, cache.Fault{Kind: p.Code, Region: p.Region, Key: p.Key, Text: p.Text})
			st.Complete = false
		} else {
			st.Notes = append(st.Notes, p.Text)
		}
	}
	return st
}

// isFaultOrNote leaves out what is about a service rather than its mesh. lateral mesh lists that last.
func isFaultOrNote(c *Condition) bool {
	return c.Fault || (c.ShownIn(InMesh) && c.Unready == "" && !c.Unsettled)
}

// Mesh is short for Of(nodes...).Mesh().
func Mesh(nodes ...cache.Status) cache.MeshStatus { return Of(nodes...).Mesh() }

// Reasons returns why a node is not ready; none if it is.
func Reasons(st *cache.Status) (list []cache.Reason) {
	for _, p := range Of(*st).Select(func(c *Condition) bool { return c.Unready != "" }) {
		list = append(list, p.Reason())
	}
	return list
}

// Serves reports whether a node answers its clients, given why it is not ready. One that only lacks a current copy of
// its databases has the primary answer.
func Serves(st *cache.Status, reasons []cache.Reason) bool {
	relayed := func(region string) bool {
		isOrdered := func(r cache.RegionStatus) bool {
			return r.Region == region && coherence.Mode(r.Mode) == coherence.Ordered
		}
		return st.Order != nil && st.Order.Relays && slices.ContainsFunc(st.Regions, isOrdered)
	}
	return !slices.ContainsFunc(reasons, func(r cache.Reason) bool { return r.Name != cache.ReasonRegion || !relayed(r.Region) })
}

// Reason returns a problem that makes its node unready as /readyz lists it.
func (p *Problem) Reason() cache.Reason {
	c := p.Condition()
	r := cache.Reason{Name: c.Unready, Region: p.Region, Why: p.LocalText}
	if c.brief {
		r.Why = p.Value
	}
	return r
}

// Unready returns the Reasons in words.
func Unready(st *cache.Status) (list []string) {
	for _, r := range Reasons(st) {
		list = append(list, r.String())
	}
	return list
}

// BriefStatusSuffices reports whether Reasons reads no more of a status than cache.Status.Reasons does.
// Programs poll for readiness, and a whole status takes the locks of every region and link.
func BriefStatusSuffices() bool {
	return !slices.ContainsFunc(Conditions, func(c *Condition) bool { return c.Unready != "" && !c.brief })
}
