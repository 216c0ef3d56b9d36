// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
)

// MaxExactBytes is the default and the maximum for MaxBytes of an exact region. The size is limited
// because a new member receives the region as a single snapshot.
const MaxExactBytes = 512 << 20

// readExact reads and checks the keys of Mode=exact.
func (r *reader) readExact(g *Region, b *block) {
	if g.Mode != ModeExact {
		return
	}
	g.Acks, g.Strict = 0, false
	g.Founders = b.num(scopeCache, "Founders")
	g.LocalReads = b.bool(scopeCache, "LocalReads")
	g.Witness = b.bool(scopeCache, "Witness")
	line := entry{b.prefix + ".Mode", g.Mode, b.set[must(scopeCache, "Mode")].pos}
	switch {
	case g.Name == "":
		r.report(Error, line, "Mode=exact for all regions", "each exact region is a separate Raft group, which is formed at startup", "set it per region, as in jcs.region.Locks.cacheattributes.Mode=exact")
	case len(g.Auxiliaries) > 1:
		r.report(Error, line, "Mode=exact with the auxiliaries "+printable(b.value), "an exact region has one lateral auxiliary, no disk and no remote tier", "list only that auxiliary in "+printable(b.head)+"=")
	case g.MaxBytes > MaxExactBytes:
		r.report(Error, line, fmt.Sprintf("Mode=exact with MaxBytes=%d", g.MaxBytes), "an exact region holds at most 512M", "write a smaller size, or use several regions")
	case g.Founders < 0:
		r.report(Error, line, fmt.Sprint("Mode=exact with Founders=", g.Founders), "the number of processes cannot be negative", "remove the line, or write the number of processes that hold the region")
	case g.Witness && g.Founders != 0 && g.Founders < 3:
		r.report(Error, line, fmt.Sprint("Witness=true with Founders=", g.Founders), "a witness is a third process, and counts among the founders", "remove Founders, or set it to the number of all processes in each of them")
	case g.Witness:
		r.report(Note, line, "Witness=true", "this process votes, but has no copy of the region and refuses its commands", "set it on one process only, on a separate host")
	case g.Founders == 0:
		r.exactWithoutFounders = append(r.exactWithoutFounders, exactLine{g.Name, line})
	case g.Founders == 1:
		r.report(Note, line, "Founders=1", "each process that starts without a link founds its own group and grants the same locks", "use it only where one process holds the region")
	case g.Founders == 2:
		r.report(Note, line, "Founders=2", "if one of two processes fails, the other has no quorum", "run a third process on another host and set Founders=3; with Witness=true it holds no data")
	default:
		r.report(Note, line, "Mode=exact", fmt.Sprintf("commands are refused until %d processes with this region have met; on three hosts it survives the loss of one, on two it may not", g.Founders),
			"if you run a different number of processes, set Founders to that number")
	}
}

// An exactLine is the line that sets Mode=exact for a region.
type exactLine struct {
	region string
	entry
}

// noteFounding adds a note for each exact region without Founders, which explains when the region
// starts to accept commands. A standalone node needs no note, because its regions work at once.
func (r *reader) noteFounding() {
	for _, line := range r.exactWithoutFounders {
		g, _ := r.c.Region(line.region)
		if slices.ContainsFunc(g.Auxiliaries, r.isStandalone) {
			continue
		}
		r.report(Note, line.entry, "Mode=exact", "commands are refused until two hosts or three processes with this region have met; three hosts survive the loss of one, but one of two hosts has no quorum alone",
			"with two hosts, run a third process anywhere, with Witness=true and no data; for a single process set Founders=1")
	}
}

func (r *reader) isStandalone(auxiliary string) bool {
	a, _ := r.c.Auxiliary(auxiliary)
	return a.Lateral != nil && a.Lateral.Standalone
}

// checkExactEndpoints rejects an exact region on an endpoint with ListenOnly=true or Receive=false,
// because all members must be able to link with each other.
func (r *reader) checkExactEndpoints() {
	for _, g := range r.c.Regions {
		if g.Mode != ModeExact || len(g.Auxiliaries) != 1 {
			continue
		}
		if a, _ := r.c.Auxiliary(g.Auxiliaries[0]); a.Lateral != nil && (a.Lateral.ListenOnly || !a.Lateral.Receive) {
			r.fs.add(Error, g.Where, "jcs.region."+g.Name, "Mode=exact on an endpoint with ListenOnly=true or Receive=false", "every member of an exact region sends and receives", "use another lateral auxiliary")
		}
	}
}

// inheritWitness sets Witness on the exact regions whose endpoint has Witness=true.
func (r *reader) inheritWitness() {
	for i, g := range r.c.Regions {
		if g.Mode != ModeExact || len(g.Auxiliaries) != 1 || g.Witness {
			continue
		}
		a, _ := r.c.Auxiliary(g.Auxiliaries[0])
		if a.Lateral == nil || !a.Lateral.Witness {
			continue
		}
		r.c.Regions[i].Witness = true
		if g.Founders == 1 || g.Founders == 2 {
			r.fs.add(Error, g.Where, "jcs.region."+g.Name, fmt.Sprint("Witness=true with Founders=", g.Founders),
				"a witness is a third process, and counts among the founders", "remove Founders, or set it to the number of all processes in each of them")
		}
	}
}
