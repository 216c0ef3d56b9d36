// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"slices"
	"strings"
	"unicode"
)

// A guard is a security key: a setting that keeps other nodes or clients out, such as
// ClusterSecret. A line that tries to set a guard but has no effect is an error, because the
// service would start unprotected.
type guard struct {
	name  string
	typos int      // maximum edit distance at which a key counts as a misspelling of name
	words []string // other names that people use for the key, in lower case
}

var guards = []guard{
	{"ClusterSecretFile", 3, []string{"secretfile", "secretpath", "clusterkeyfile"}},
	{"ClusterSecret", 2, []string{"secret", "sharedsecret", "clusterkey", "clusterpassword"}},
	{"ClusterName", 2, []string{"cluster", "clusterid"}},
	{"CertFile", 1, []string{"certificate", "certificatefile", "tlscertfile"}},
	{"KeyFile", 1, []string{"tlskeyfile"}},
	{"CAFile", 1, []string{"cacertfile", "tlscacertfile"}},
	{clientPassword, 1, nil},
}

// clientPassword is the redis.conf key for the client password. It has no equivalent in a ccf file.
const clientPassword = "requirepass"

// letters returns the letters of a text in lower case.
func letters(text string) string {
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII || !unicode.IsLetter(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, text)
}

// guardOf returns the guard that a key sets or resembles, whatever its prefix, or nil.
func guardOf(key string) *guard {
	// The author meant the line as a comment.
	if strings.HasPrefix(key, "//") || strings.HasPrefix(key, ";") {
		return nil
	}
	prefix, name := "", strings.TrimRight(key, ".")
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		prefix, name = letters(name[:i]), name[i+1:]
	}
	name = letters(name)
	ours := prefix == "" || strings.HasPrefix(prefix, "jcs") || strings.HasPrefix(prefix, processPrefix)
	for i, g := range guards {
		want := strings.ToLower(g.name)
		// Match forms such as cluster.secret.file, in which the name is spread over several
		// segments.
		spreadOut := strings.HasPrefix(want, "cluster") && strings.HasSuffix(prefix+name, want)
		misspelt := len(name) <= len(want)+g.typos && len(name) >= len(want)-g.typos && distance(name, want) <= g.typos
		if spreadOut || misspelt || (ours && slices.Contains(g.words, name)) {
			return &guards[i]
		}
	}
	return nil
}

// checkGuards reports an error for each line that tries to set a security key (see guard) but has
// no effect.
func (r *reader) checkGuards() {
	for _, e := range r.files.ignored {
		r.checkGuard(e, true)
	}
	for i, e := range r.files.entries {
		switch {
		case r.stored[e.key], r.declares(e, r.paths[i]):
		case r.paths[i].part == partOther && r.files.usedVariables[e.key]:
			r.checkGuardVariable(e)
		default:
			r.checkGuard(e, false)
		}
	}
}

// declares reports whether a line declares a region or an auxiliary, which may have any name.
func (r *reader) declares(e entry, p keyPath) bool {
	switch p.part {
	case partAuxiliary:
		return strings.HasSuffix(javaTrim(e.value), "Factory")
	case partRegion:
		return !slices.ContainsFunc(readList(e.value), func(name string) bool {
			return !r.files.has("jcs.auxiliary."+name) && name != builtinName && name != builtinDiskName && name != builtinRemoteName
		})
	}
	return false
}

// checkGuard reports an error if line e, which has no effect, tries to set a security key such as
// ClusterSecret. superseded means that another line overrides e.
func (r *reader) checkGuard(e entry, superseded bool) {
	g := guardOf(e.key)
	if g == nil || (javaTrim(e.value) == "" && !r.files.incomplete[e.key]) {
		return
	}
	p := classifyKey(e.key)
	definition, defined := r.files.get("jcs.auxiliary." + p.name)
	wellPlaced := p.part == partAttributes && p.attr == g.name
	isRemote := (defined && javaTrim(definition.value) == valkeyFactory) || (p.name == builtinRemoteName && r.remoteLine.key != "")
	if wellPlaced && isRemote && byName(scopeValkey, g.name) != nil {
		return // a certificate for a remote tier
	}
	// The line is harmless if all endpoints are protected anyway, and it belongs to an unused
	// endpoint, repeats a line that applies, or is replaced later in its file.
	ofOtherEndpoint := wellPlaced && !superseded && r.isLateral(p.name)
	// A ClusterSecret on an unused endpoint may come from an invitation, and ignoring it would keep
	// the node out of the cluster that it should join. Tolerate it only if another security key is
	// in effect.
	spare := ofOtherEndpoint && (g.name != "ClusterSecret" || len(r.guarded) > 0)
	if r.allProtected(g) && (spare || r.repeatsGuard(e, g) || r.replacedInFile(e)) {
		return
	}
	saw, do := "this line has no effect", "write "+r.endpointPrefix()+g.name
	switch {
	case g.name == clientPassword:
		do = "pass --requirepass or --resp-password-file to lateral run"
	case superseded && e.pos.Line > 0:
		saw, do = "another line or an earlier file sets this key, so this line has no effect", "keep one of the lines"
	case ofOtherEndpoint:
		saw = "no region uses " + printable(p.name) + ", so this line has no effect"
		do = "list that auxiliary in jcs.default or give the regions a Mode; or " + do
	}
	r.fs.refuse(e, saw, "the service refuses to start if a security setting in its files has no effect", do)
}

// allProtected reports whether every endpoint already has the protection that the security key g
// would give. A secret or a certificate counts as sufficient for any key.
func (r *reader) allProtected(g *guard) bool {
	return !slices.ContainsFunc(r.c.Auxiliaries, func(a Auxiliary) bool {
		if a.Lateral == nil || a.Lateral.Secured() {
			return false
		}
		return g.name != "ClusterName" || a.Lateral.ClusterName == ""
	})
}

// repeatsGuard reports whether a line that is in effect gives the security key g the same value as
// line e does. That happens when a backup copy of a file is loaded along with the original.
func (r *reader) repeatsGuard(e entry, g *guard) bool {
	return slices.ContainsFunc(r.guarded, func(other entry) bool {
		return guardOf(other.key) == g && (javaTrim(other.value) == javaTrim(e.value) || r.files.raw[other.key] == e.value)
	})
}

// replacedInFile reports whether a later line of the same file sets the same key.
func (r *reader) replacedInFile(e entry) bool {
	return slices.ContainsFunc(r.guarded, func(other entry) bool {
		return strings.EqualFold(other.key, e.key) && other.pos.File == e.pos.File
	})
}

// checkGuardVariable warns about a line such as ClusterSecret=… that only defines a variable,
// because another line refers to it with ${}. There is no warning if the endpoints have that
// protection anyway.
func (r *reader) checkGuardVariable(e entry) {
	k, _ := lookUpShort(e.key)
	g := guardOf(e.key)
	if k != nil && g != nil && strings.HasPrefix(g.name, "Cluster") && !r.allProtected(g) {
		r.report(Warning, e, "a variable, as another line has ${"+printable(e.key)+"}", "it does not set "+g.name,
			"if it should, add "+r.endpointPrefix()+g.name+"=${"+printable(e.key)+"}")
	}
}

// endpointPrefix returns the prefix of the first endpoint's keys, or the default prefix if there is
// no endpoint.
func (r *reader) endpointPrefix() string {
	for _, a := range r.c.Auxiliaries {
		if a.Lateral != nil {
			return "jcs.auxiliary." + printable(a.Name) + ".attributes."
		}
	}
	return scopeTexts[scopeLateral].prefix
}
