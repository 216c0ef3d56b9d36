// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A reader builds a Config from the merged files, and collects the findings.
type reader struct {
	fs     *findings
	files  *mergedFiles
	c      *Config
	gen    gen                   // the JCS generation of the files as a whole
	groups map[string]*lineGroup // by prefix
	paths  []keyPath             // the path of each entry in files.entries

	anyMode    bool              // some line sets a Mode
	mapped     map[string]string // RespMap item → region
	laterals   []string          // names of the lateral auxiliaries that the files define
	builtin    Pos               // position of the first Mode that needs the built-in endpoint
	remoteLine entry             // the FailoverServers of the built-in remote tier, if there is one
	diskLine   entry             // the DiskPath of the built-in disk tier, if there is one
	diskAll    bool              // no region lists the built-in disk tier, so regions get it by default

	stored  map[string]bool // the full keys of the lines that were accepted as setting an attribute
	guarded []entry         // the lines in effect that set a guard (a security key) of an endpoint

}

func (r *reader) report(s Severity, e entry, saw, why, do string) {
	r.fs.add(s, e.pos, e.key, saw, why, do)
}

func (o Options) parse(fs *findings, files []Source) (*Config, error) {
	r := &reader{fs: fs, files: o.read(fs, files), c: &Config{}, groups: map[string]*lineGroup{}, mapped: map[string]string{},
		stored: map[string]bool{}}
	for _, f := range files {
		r.c.Files = append(r.c.Files, f.Name)
	}
	// Classify the lines first, because the generation and the built-in tiers affect how regions
	// are read.
	r.groupLines()
	r.gen = r.generation()
	r.findBuiltinDisk()
	r.findBuiltinRemote()
	// Regions inherit from jcs.default, and only the auxiliaries that regions use are read.
	r.readDefault()
	r.readRegions()
	r.readAuxiliaries()
	// These steps need both the regions and the auxiliaries.
	r.checkOrderedTiers()
	r.readDatabases()
	r.applyRegionWitness()
	r.c.keepLightInMemory()
	r.checkOrderedEndpoints()
	r.checkSharing()
	r.checkNamesOfRegions()
	r.readProcess()
	r.readPools()
	// Report the lines without effect last, when it is known which lines were used.
	if r.checkSkeleton() {
		r.reportUnusedLines()
		r.checkGuards()
	}
	for _, b := range r.c.blocks {
		b.origins = r.files.origins
	}
	r.c.errs, r.c.Findings = fs.split(r.c.Files)
	if len(r.c.errs) > 0 {
		return r.c, r.c.errs
	}
	return r.c, nil
}

// groupLines classifies each entry, and puts each attribute line into its lineGroup.
func (r *reader) groupLines() {
	r.paths = make([]keyPath, len(r.files.entries))
	for i, e := range r.files.entries {
		p := classifyKey(e.key)
		r.paths[i] = p
		r.anyMode = r.anyMode || p.part == partCache && strings.EqualFold(p.attr, "Mode")
		if p.part == partAuxiliary && r.isLateral(p.name) {
			r.laterals = append(r.laterals, p.name)
		}
		switch p.part {
		case partOther, partDefault, partRegion, partHidden, partAuxiliary:
			continue
		}
		l := r.groups[p.prefix]
		if l == nil {
			l = &lineGroup{keyPath: p}
			r.groups[p.prefix] = l
		}
		if p.attr == "" {
			l.class = &r.files.entries[i]
		} else {
			l.lines = append(l.lines, e)
		}
	}
}

// generation determines which JCS generation the files are for, from the Java package of their
// class names. The classes of auxiliaries take precedence, because they determine the wire format.
func (r *reader) generation() gen {
	var found gen
	var first entry
	for _, parts := range [][]part{{partAuxiliary}, {partAttributes}, {partCache, partElement}} {
		for i, e := range r.files.entries {
			p := r.paths[i]
			class := p.attr == "" || p.attr == "MemoryCacheName"
			if !class || !slices.Contains(parts, p.part) {
				continue
			}
			g, _ := genOf(javaTrim(e.value))
			switch {
			case g == 0 || g == found:
			case found == 0:
				found, first = g, e
			default:
				r.report(Warning, e, fmt.Sprintf("a class of JCS %s together with a class of JCS %s at %s", g, found, first.pos),
					"no JVM has both: JCS skips what it cannot load", "write "+found.root()+" throughout")
			}
		}
	}
	if found == 0 {
		return r.generationBySpelling()
	}
	return found
}

// generationBySpelling returns, for files without class names, the oldest
// generation that understands most of the region attributes.
func (r *reader) generationBySpelling() gen {
	if r.anyMode {
		return g13 // regions with a Mode accept every spelling
	}
	best, most := g13, 0
	for _, v := range generations {
		n := 0
		for i, p := range r.paths {
			if p.part != partCache && p.part != partElement {
				continue
			}
			_, isISO := parseISO(javaTrim(r.files.entries[i].value))
			for _, k := range slices.Concat(cacheKeys, elementKeys) {
				matches := func(sp spelling) bool {
					return sp.gens&v.gen != 0 && strings.EqualFold(sp.name, p.attr) && isISO == (sp.typ == tISO)
				}
				if slices.ContainsFunc(k.spell, matches) || slices.ContainsFunc(k.aliases, matches) {
					n++
				}
			}
		}
		if n > most {
			best, most = v.gen, n
		}
	}
	return best
}

// checkSkeleton reports files without settings or without jcs.default. It returns false if the
// files do not look like a cache configuration at all.
func (r *reader) checkSkeleton() bool {
	if len(r.c.Files) == 0 || r.files.firstUnreadable {
		return true
	}
	whole := Pos{File: r.c.Files[0]}
	switch {
	case len(r.paths) == 0:
		r.fs.add(Warning, whole, "", "nothing is set in this file", "all regions are memory only, with 100 elements", "check that it is the right file, and that its lines are not commented out")
	case !slices.ContainsFunc(r.paths, func(p keyPath) bool { return p.part != partOther }):
		first := r.files.entries[0]
		r.report(Error, first, "no key in this file is a short key or starts with jcs.default, jcs.region or jcs.auxiliary", "this is not a cache.ccf",
			cmp.Or(shortAdvice(first.key), "check that this is the right file; keys are case-sensitive and have no quotes"))
		return false
	case !r.files.has("jcs.default") && !r.anyMode && !r.diskAll:
		r.fs.add(Warning, whole, "jcs.default", "missing", "regions that are not declared are memory only", "add the line jcs.default= to confirm that")
	}
	return true
}

// unknownKey reports a key outside JCS's namespaces. Warnings are given once for each prefix.
func (r *reader) unknownKey(e entry) {
	start := keyPrefix(e.key)
	do := didYouMean(start, knownPrefixes, "remove the line, or see lateral config reference")
	name, inJCS := strings.CutPrefix(start, "jcs.")
	switch {
	case strings.HasPrefix(e.key, "//") || strings.HasPrefix(e.key, ";"):
		start, do = "comment", "start a comment with #"
	case resemblesMaxMemory(e.key):
		start, do = e.key, maxMemoryHint
	case !inJCS && shortAdvice(e.key) != "":
		do = shortAdvice(e.key)
	case !inJCS || slices.Contains(knownPrefixes, start) || Nearest(start, knownPrefixes) != "":
	case strings.HasSuffix(javaTrim(e.value), "Factory") || segment(e.key, 2) == "attributes":
		do = "did you mean jcs.auxiliary." + printable(name) + "?"
	case e.key == start || strings.HasSuffix(segment(e.key, 2), "attributes"):
		start, do = "region", "did you mean jcs.region."+printable(name)+"?"
	}
	// If the files have only short keys (no JCS prefixes), an unknown key is an error. Such a file
	// may belong to another program, and have security settings that would be ignored.
	if r.files.shortOnly && start != "comment" {
		r.report(Error, e, "unknown key", "nothing reads it", do)
		return
	}
	r.fs.warnOnce("key "+start, e, "unknown key", "nothing reads it", do)
}

// classGen returns the generation of a group's class line. Without a JCS class there, it returns
// the generation of the files.
func (r *reader) classGen(l *lineGroup) gen {
	if l != nil && l.class != nil {
		if g, _ := genOf(javaTrim(l.class.value)); g != 0 {
			return g
		}
	}
	return r.gen
}

// readPools checks the keys of thread pools, scheduler pools and the JCS remote cache server.
// Lateral does not need them, and reports each group with one note.
func (r *reader) readPools() {
	for _, prefix := range slices.Sorted(maps.Keys(r.groups)) {
		l := r.groups[prefix]
		b := &block{prefix: prefix, gen: r.gen, quiet: true, set: map[*key]setting{}}
		switch l.keyPath.part {
		case partPool:
			b.scopes, b.doc = []scope{scopePool}, poolReason
		case partScheduler:
			b.scopes, b.doc = []scope{scopeScheduler}, poolReason
		case partServer:
			b.scopes, b.doc = []scope{scopeServerAttributes}, serverReason
			if prefix == "" {
				b.scopes = []scope{scopeServer}
			}
		default:
			continue
		}
		if b.doc != "" && len(l.lines) > 0 {
			r.report(Note, entry{key: prefix, pos: l.lines[0].pos}, "accepted, not needed", b.doc, "leave it for JCS, or remove it")
		}
		r.fill(b, l)
		r.checkPool(b)
		r.c.blocks = append(r.c.blocks, b)
	}
}

// checkPool warns if startUpSize exceeds maximumPoolSize. JCS 2 and later start that many threads
// at once, so they cannot create such a pool.
func (r *reader) checkPool(b *block) {
	if !slices.Contains(b.scopes, scopePool) || !b.written(scopePool, "startUpSize") || b.gen == g13 {
		return
	}
	if start, most := b.num(scopePool, "startUpSize"), b.num(scopePool, "maximumPoolSize"); start > most {
		r.fs.add(Warning, b.set[must(scopePool, "startUpSize")].pos, b.prefix+".startUpSize", fmt.Sprintf("%d, of at most %d threads", start, most),
			"JCS "+b.gen.String()+" cannot make such a pool", "write at most maximumPoolSize")
	}
}

// reportUnusedLines warns about lines that have no effect.
func (r *reader) reportUnusedLines() {
	for i, e := range r.files.entries {
		p := r.paths[i]
		if r.fs.full() {
			r.fs.dropped++
			continue
		}
		switch {
		case p.part == partHidden && p.prefix == "jcs.default":
			r.report(Warning, e, "neither cacheattributes nor elementattributes", "nothing reads the line",
				didYouMean("jcs.default."+segment(e.key, 2), []string{"jcs.default.cacheattributes", "jcs.default.elementattributes"}, "write jcs.default.cacheattributes.X or jcs.default.elementattributes.X"))
		case p.part == partHidden:
			r.report(Warning, e, `a region key that contains "attributes"`, "JCS does not see a region there, and reads no attribute from it",
				"choose another name, or write .cacheattributes.X or .elementattributes.X")
		case p.part == partOther && !r.files.usedVariables[e.key] && strings.Trim(e.key, " ") != "":
			r.unknownKey(e)
		}
	}
}

// knownPrefixes are the prefixes with which a JCS key can start.
var knownPrefixes = []string{"jcs.default", "jcs.region", "jcs.system", "jcs.auxiliary", "thread_pool", "scheduler_pool"}

// segment returns the n-th part of a key between dots, or "".
func segment(key string, n int) string {
	if parts := strings.SplitN(key, ".", n+2); len(parts) > n {
		return parts[n]
	}
	return ""
}

// keyPrefix returns the part of a key that is comparable with knownPrefixes: its first two
// segments, or only the first for a pool.
func keyPrefix(key string) string {
	parts := strings.SplitN(key, ".", 3)
	if len(parts) > 1 && !strings.Contains(parts[0], "pool") {
		return parts[0] + "." + parts[1]
	}
	return parts[0]
}
