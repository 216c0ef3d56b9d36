// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// effectiveMode returns a region's Mode. For a region without one, it returns the mode that its JCS
// keys are equivalent to.
func (c *Config) effectiveMode(r Region) string {
	if r.Mode != "" {
		return r.Mode
	}
	mode := ModeLocal
	for _, name := range r.Auxiliaries {
		a, _ := c.Auxiliary(name)
		if a.Lateral == nil {
			continue
		}
		sendsValues := a.Lateral.AllowPut && !a.Lateral.IssueRemoveOnPut
		if sendsValues && r.UseLateral && r.Attr.Lateral {
			return ModeReplicate
		}
		mode = ModeInvalidate
	}
	return mode
}

// regionKey returns the key that declares a region or jcs.default.
func regionKey(r Region) string {
	if r.Name == "" {
		return "jcs.default"
	}
	return "jcs.region." + r.Name
}

// Unlinked returns a finding, and true, if no region has an endpoint, so that the node shares
// nothing. The finding is a note, since a file may intend that, or a warning if there is no file at
// all.
func (c *Config) Unlinked() (f Finding, ok bool) {
	if len(c.errs) > 0 || slices.ContainsFunc(c.Auxiliaries, func(a Auxiliary) bool { return a.Lateral != nil }) {
		return f, false
	}
	f = Finding{Severity: Note, Saw: "no region is shared", Why: "this node connects to no peer, so its data is not replicated",
		Do: "to share regions, write jcs.default.cacheattributes.Mode=ordered in a cache.ccf"}
	if len(c.Files) == 0 {
		f.Severity, f.Saw = Warning, "there is no configuration, so no region is shared"
		return f, true
	}
	f.File = c.Files[0]
	return f, true
}

// ownLine returns the line that sets one of a region's cacheattributes directly. It ignores lines
// inherited from jcs.default, unless g is jcs.default itself.
func (r *reader) ownLine(g Region, name string) (entry, bool) {
	heads := []string{regionKey(g), "jcs.system." + g.Name}
	for _, head := range heads {
		l := r.groups[head+".cacheattributes"]
		if l == nil {
			continue
		}
		for _, e := range slices.Backward(l.lines) {
			if r.stored[e.key] && strings.EqualFold(classifyKey(e.key).attr, name) {
				return e, true
			}
		}
	}
	return entry{}, false
}

// checkSharing reports region settings that cannot work with the region's auxiliaries, such as Acks
// without peers.
func (r *reader) checkSharing() {
	endpoints := Service{Config: r.c}.laterals()
	for i, a := range endpoints {
		for _, b := range endpoints[:i] {
			checkReconnectPorts(r.fs, a, b)
			checkReconnectPorts(r.fs, b, a)
		}
	}
	// Acks in jcs.default is fine if a replicated region may be inheriting it.
	inherited := slices.ContainsFunc(r.c.Regions, func(g Region) bool {
		return g.Acks != 0 && g.Acks == r.c.Default.Acks && r.c.effectiveMode(g) == ModeReplicate
	})
	for _, g := range slices.Concat([]Region{r.c.Default}, r.c.Regions) {
		r.checkKeepsNothing(g)
		if g.Name != "" || !inherited {
			r.checkAcks(g)
		}
	}
}

func (r *reader) checkAcks(g Region) {
	e, ok := r.ownLine(g, "Acks")
	if !ok {
		return
	}
	k := must(scopeCache, "Acks")
	acks, _ := readOwn(k, &k.spell[0], e.value)
	if acks == nil || acks == int64(0) {
		return
	}
	demanded := acks != int64(cache.LinkedAcks)
	switch mode := r.c.effectiveMode(g); {
	case mode == ModeOrdered && demanded:
		r.report(Note, e, "Acks with Mode=ordered", "a write waits for all nodes that are ready, and also succeeds if no other node is ready",
			"remove the line, or write Mode=replicate to refuse writes without a peer")
	case (mode == ModeInvalidate || mode == ModeLocal) && demanded:
		r.report(Error, e, "Acks in a region that sends no values to peers", "no peer can acknowledge a write",
			"remove the line, or write Mode=replicate")
	}
}

// checkKeepsNothing warns about MaxObjects=0 in a region without a tier, which then stores nothing.
// The mistake is easy to make, because 0 means no limit for MaxBytes and in Redis.
func (r *reader) checkKeepsNothing(g Region) {
	e, ok := r.ownLine(g, "MaxObjects")
	// A negative value gets its own warning in checkRegion.
	if !ok || g.MaxObjects != 0 || strings.HasPrefix(javaTrim(e.value), "-") {
		return
	}
	tiered := slices.ContainsFunc(g.Auxiliaries, func(name string) bool {
		a, _ := r.c.Auxiliary(name)
		return a.Disk != nil || a.Remote != nil
	})
	if !tiered {
		r.report(Warning, e, "MaxObjects=0 without a disk or remote tier", "the region keeps nothing: 0 does not mean unlimited",
			"write the maximum number of elements")
	}
}

// checkNamesOfRegions warns about a region name that differs only in letter case from another
// region's or a Redis database's name.
func (r *reader) checkNamesOfRegions() {
	const databases = 16
	seen := map[string]string{}
	for i := range databases {
		name := fmt.Sprint(DatabasePrefix, i)
		seen[strings.ToLower(name)] = name
	}
	for _, g := range r.c.Regions {
		folded := strings.ToLower(g.Name)
		first := cmp.Or(seen[folded], g.Name)
		seen[folded] = first
		if first != g.Name {
			r.fs.add(Warning, g.Where, regionKey(g), "region "+printable(g.Name)+" differs from "+printable(first)+" only by case",
				"they are two regions, each with its own settings and keys", "use the same spelling, or choose another name")
		}
	}
}
