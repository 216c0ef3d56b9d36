// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// A Cluster is the input from which conditions are detected: the status of one node, or of all
// services on a host. It is not safe for concurrent use.
type Cluster struct {
	Nodes []cache.Status

	// The following fields are set only by OfHost.
	Unanswered map[string]error // the error of each service that did not answer
	Wanted     int              // the minimum number of nodes that must be known (--nodes)
	Isolated   int              // how many of Nodes know no peer

	// links caches the result of Links.
	links *cache.MeshStatus
	// comparison caches the result of compareProfiles.
	comparison *comparison
}

// Of returns a Cluster for the given node statuses.
func Of(nodes ...cache.Status) *Cluster { return &Cluster{Nodes: nodes} }

// OfHost returns a Cluster for all services of a host. nodes holds the status of the services that
// answered, and unanswered the errors of the rest. wanted is the minimum number of nodes, or 0.
func OfHost(nodes []cache.Status, unanswered map[string]error, wanted int) *Cluster {
	return &Cluster{Nodes: expectIsolated(nodes), Unanswered: unanswered, Wanted: wanted, Isolated: countIsolated(nodes)}
}

// Links returns the links that are up and the links that are missing. Unlike Mesh, it does not fill
// in faults and notes.
func (c *Cluster) Links() cache.MeshStatus {
	if c.links == nil {
		c.links = new(matchLinks(c.Nodes))
	}
	return *c.links
}

// Problems returns every problem that can be found in the nodes' status, in the order of
// Conditions, followed by the missing links.
func (c *Cluster) Problems() []Problem {
	all := Report{Problems: c.Select(func(*Condition) bool { return true })}
	all.addMissingLinks(c)
	return all.Problems
}

// Select returns the problems of the conditions for which wanted returns true.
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

// isFaultOrNote reports whether c belongs in the faults or notes of a MeshStatus. All faults do.
// Other conditions that make a service unready or set Unsettled do not, because lateral mesh lists
// them separately, at the end.
func isFaultOrNote(c *Condition) bool { return c.Fault || (c.Unready == "" && !c.Unsettled) }

// Mesh is short for Of(nodes...).Mesh().
func Mesh(nodes ...cache.Status) cache.MeshStatus { return Of(nodes...).Mesh() }

// Reasons returns the reasons why a node is not ready, or nil if it is ready.
func Reasons(st *cache.Status) (list []cache.Reason) {
	for _, p := range Of(*st).Select(func(c *Condition) bool { return c.Unready != "" }) {
		list = append(list, p.Reason())
	}
	return list
}

// Serves reports whether a node can answer its clients, given the reasons why it is not ready. An
// unready node can still answer if it only lacks an in-sync replica of its databases, because it
// forwards commands to the primary.
func Serves(st *cache.Status, reasons []cache.Reason) bool {
	relayed := func(region string) bool {
		isOrdered := func(r cache.RegionStatus) bool {
			return r.Region == region && coherence.Mode(r.Mode).IsDatabase()
		}
		return st.Order != nil && st.Order.Relays && slices.ContainsFunc(st.Regions, isOrdered)
	}
	return !slices.ContainsFunc(reasons, func(r cache.Reason) bool { return r.Name != cache.ReasonRegion || !relayed(r.Region) })
}

// Reason converts a problem that makes its node unready into the form that /readyz lists.
func (p *Problem) Reason() cache.Reason {
	c := p.Condition()
	r := cache.Reason{Name: c.Unready, Region: p.Region, Why: p.LocalText}
	if c.brief {
		r.Why = p.Value
	}
	return r
}

// Unready returns the reasons why a node is not ready, as text.
func Unready(st *cache.Status) (list []string) {
	for _, r := range Reasons(st) {
		list = append(list, r.String())
	}
	return list
}

// BriefStatusSuffices reports whether readiness can be decided from a partial status, which holds
// only the fields that cache.Status.Reasons reads. If so, a readiness check can avoid building a
// full status, which takes the lock of every region and link. That matters because programs poll
// for readiness.
func BriefStatusSuffices() bool {
	return !slices.ContainsFunc(Conditions, func(c *Condition) bool { return c.Unready != "" && !c.brief })
}
