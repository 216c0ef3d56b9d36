// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
)

// readExact reads and checks the keys of Mode=exact, and turns the region into a database.
func (r *reader) readExact(g *Region, b *block) {
	if g.Mode != ModeExact {
		return
	}
	g.Mode, g.Exact, g.UseShrinker, g.Strict = ModeOrdered, true, false, false
	g.Founders = b.num(scopeCache, "Founders")
	g.LocalReads = b.bool(scopeCache, "LocalReads")
	g.Witness = b.bool(scopeCache, "Witness")
	line := entry{b.prefix + ".Mode", ModeExact, b.set[must(scopeCache, "Mode")].pos}
	switch {
	case g.Name == "":
		r.report(Error, line, "Mode=exact for all regions", "an exact region must be declared by name", "set it per region, as in jcs.region.Locks.cacheattributes.Mode=exact")
	case g.Founders < 0:
		r.report(Error, line, fmt.Sprint("Mode=exact with Founders=", g.Founders), "the number of processes cannot be negative", "remove the line, or write the number of processes that hold the region")
	case g.Witness && g.Founders != 0 && g.Founders < 3:
		r.report(Error, line, fmt.Sprint("Witness=true with Founders=", g.Founders), "a witness is a third process, and counts among the founders", "remove Founders, or set it to the number of all processes in each of them")
	case g.Witness:
		r.report(Note, line, "Witness=true", "this process votes, but has no copy of any database or exact region, and refuses their commands", "set it on one process only, on a separate host")
	case g.Founders == 1:
		r.report(Note, line, "Founders=1", "each process that starts without a link founds its own cluster and grants the same locks", "use it only where one process holds the region")
	}
}

// WrittenMode returns the region's mode as a ccf file spells it.
func (g *Region) WrittenMode() string {
	if g.Exact {
		return ModeExact
	}
	return g.Mode
}

// applyRegionWitness makes the endpoint a witness if an exact region has Witness=true. All databases
// share one list of hosts, so a process is a witness for all of them or for none.
func (r *reader) applyRegionWitness() {
	i := slices.IndexFunc(r.c.Regions, func(g Region) bool { return g.Witness && len(g.Auxiliaries) == 1 })
	if i < 0 {
		return
	}
	witnessed := r.c.Regions[i]
	a, _ := r.c.Auxiliary(witnessed.Auxiliaries[0])
	if a.Lateral == nil || a.Lateral.Witness {
		return
	}
	held := slices.IndexFunc(r.c.Regions, func(g Region) bool { return g.Mode == ModeOrdered && !g.Witness })
	switch {
	case a.Lateral.Light:
		r.fs.add(Error, witnessed.Where, regionKey(witnessed), "Witness=true on a light host", "a light host does not vote", "remove Witness")
	case held >= 0:
		r.fs.add(Error, witnessed.Where, regionKey(witnessed), "Witness=true, although this process holds "+printable(r.c.Regions[held].Name),
			"a process is a witness for all ordered and exact regions, or for none", "remove Witness, or set jcs.auxiliary."+printable(a.Name)+".attributes.Witness=true")
	default:
		a.Lateral.Witness = true
	}
}
