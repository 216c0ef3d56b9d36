// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"slices"
	"strings"
)

// readOrdered clears the settings that do not apply to a region with Mode=ordered.
func (r *reader) readOrdered(g *Region) {
	if g.Mode == ModeOrdered {
		g.Acks = 0 // an ordered write always waits for all in-sync replicas
	}
}

const tierChoices = "for a cache, write Mode=replicate or Mode=local; for more data than fits into memory, use the Valkey tier (docs/reference/valkey-tier.md)"

// checkOrderedTiers rejects a line that gives a disk or remote tier to an ordered or exact region. Such a tier
// may drop keys, which a backing tier does not. A region without a list of its own does not inherit these
// tiers from jcs.default.
func (r *reader) checkOrderedTiers() {
	isCacheTier := func(name string) bool {
		a, _ := r.c.Auxiliary(name)
		return a.Disk != nil || (a.Remote != nil && !a.Remote.Backing)
	}
	check := func(g *Region) {
		b, _ := r.c.blocksOf(g.Name)
		if i := slices.IndexFunc(g.Auxiliaries, isCacheTier); i >= 0 && r.files.has(b.head) {
			r.fs.add(Error, g.Where, b.head, "Mode="+g.WrittenMode()+" with the tier "+printable(g.Auxiliaries[i]),
				"a disk or remote tier may drop keys, so only a cache region can have one", "remove "+printable(g.Auxiliaries[i])+" from this list; "+tierChoices)
		}
		g.Auxiliaries = slices.DeleteFunc(g.Auxiliaries, isCacheTier)
		b.value = strings.Join(g.Auxiliaries, ",")
		if g.Exact && len(g.Auxiliaries) > 1 {
			r.fs.add(Error, g.Where, b.head, "Mode=exact with the auxiliaries "+printable(b.value), "an exact region has one lateral auxiliary, and no tier",
				"list only that auxiliary in "+printable(b.head)+"=")
		}
	}
	if r.c.Default.Mode == ModeOrdered {
		check(&r.c.Default)
	}
	for i := range r.c.Regions {
		if g := &r.c.Regions[i]; g.Mode == ModeOrdered {
			check(g)
		}
	}
}

// checkOrderedEndpoints checks that all ordered regions use the same single endpoint, and that it
// both sends and receives. They share one primary, which is elected over that endpoint.
func (r *reader) checkOrderedEndpoints() {
	common := ""
	for _, g := range slices.Concat([]Region{r.c.Default}, r.c.Regions) {
		if g.Mode != ModeOrdered {
			continue
		}
		key := regionKey(g)
		laterals := slices.DeleteFunc(slices.Clone(g.Auxiliaries), func(name string) bool { return !r.isLateral(name) })
		if len(laterals) == 0 { // the missing endpoint has already been reported
			continue
		}
		a, _ := r.c.Auxiliary(laterals[0])
		switch {
		case len(laterals) > 1, common != "" && laterals[0] != common:
			r.fs.add(Error, g.Where, key, "Mode="+g.WrittenMode()+" on more than one lateral auxiliary", "all ordered and exact regions share one primary, which is elected over one mesh",
				"use the same lateral auxiliary, and no other, for every ordered region")
		case a.Lateral != nil && (a.Lateral.ListenOnly || !a.Lateral.Receive):
			r.fs.add(Error, g.Where, key, "Mode="+g.WrittenMode()+" on an endpoint with ListenOnly=true or Receive=false",
				"every node of an ordered region sends and receives", "use another lateral auxiliary, or Mode=replicate")
		default:
			common = laterals[0]
		}
	}
}
