// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// A short key is an attribute without its prefix, such as MaxBytes. It stands for the corresponding
// key of jcs.default, of a built-in auxiliary or of the process. JCS ignores such lines, so a short
// key applies only in files that are written for Lateral, and only if no ${} uses its name as a
// variable.

// shortScopes are the scopes in which a short key is looked up, in this order.
var shortScopes = []scope{scopeProcess, scopeCache, scopeElement, scopeLateral, scopeDisk, scopeIndexed}

// lookUpShort resolves a short key, in any letter case. It returns the table key and the full key
// with its prefix, or nil and "" if text is not a short key.
func lookUpShort(text string) (k *key, full string) {
	name := unquote(asUTF8(text))
	if strings.Contains(name, ".") {
		return nil, ""
	}
	k, sp := (&block{scopes: shortScopes, native: true}).findOwn(name)
	// Size and RespMap make no sense in jcs.default.
	if k == nil || k.unneededReason != "" || k.name() == "Size" || k.name() == "RespMap" {
		return nil, ""
	}
	// Both regions and endpoints have a key named Witness. Use the endpoint's, because the region's
	// would go to jcs.default, where it has no effect: it applies only to exact regions.
	if k.name() == "Witness" {
		k = must(scopeLateral, "Witness")
	}
	return k, scopeTexts[k.scope].prefix + sp.name
}

// A prescan holds the facts that decide whether short keys apply. They are collected from all files
// before the files are merged.
type prescan struct {
	variables map[string]bool // names in the ${} of other lines
	// written holds the lines that use the full key for a setting that also has a short key.
	written map[*key]entry

	jcsKeys     bool // some key has a JCS prefix
	jcsEndpoint bool // a class defines a lateral auxiliary, which Java nodes may share
	classes     bool // some value is a class of JCS
	mode        bool // some full key sets a Mode
}

func prescanFiles(files [][]entry, overrides []entry) *prescan {
	v := &prescan{variables: map[string]bool{}, written: map[*key]entry{}}
	for _, e := range append(slices.Concat(files...), overrides...) {
		for _, m := range variable.FindAllStringSubmatch(e.value, -1) {
			if m[1] != e.key {
				v.variables[m[1]] = true
			}
		}
		p := classifyKey(e.key)
		// Skip unknown keys and overrides. An override can replace a short key, but must not change
		// how other lines are read.
		if p.part == partOther || e.pos.Line == 0 {
			continue
		}
		g, below := genOf(javaTrim(e.value))
		m := findFactory(g, below)
		v.jcsKeys = v.jcsKeys || p.part != partProcess
		v.classes = v.classes || g != 0
		v.jcsEndpoint = v.jcsEndpoint || (m != nil && m.kind == cache.Lateral)
		v.mode = v.mode || (p.part == partCache && strings.EqualFold(p.attr, "Mode"))
		if k, full := lookUpShort(p.attr); k != nil && classifyKey(full).prefix == p.prefix {
			v.written[k] = e
		}
	}
	return v
}

// short resolves the key of e as a short key. It returns nil and "" if it is not one, or if another
// line uses it as a variable.
func (v *prescan) short(e entry) (k *key, full string) {
	if v.variables[e.key] {
		return nil, ""
	}
	return lookUpShort(e.key)
}

// allowsShortKeys reports whether the files are written for Lateral, so that short keys apply.
// first holds the entries of the first file. In a file for JCS, a line such as mode=production is
// just an unused variable.
func (v *prescan) allowsShortKeys(first []entry) bool {
	switch {
	case v.jcsEndpoint:
		return false
	case v.mode, !v.jcsKeys:
		return true
	}
	return !v.classes && slices.ContainsFunc(first, func(e entry) bool {
		k, _ := v.short(e)
		return k == must(scopeCache, "Mode") && isMode(e.value)
	})
}

func isMode(value string) bool {
	k := must(scopeCache, "Mode")
	_, bad := readOwn(k, &k.spell[0], value)
	return bad == nil || strings.Contains(value, "${")
}

// expandShortKeys adds the prefix to the short keys in a file's entries. If the full key is set
// too, it takes precedence.
func (s *mergedFiles) expandShortKeys(list []entry, v *prescan) []entry {
	var kept []entry
	for _, e := range list {
		k, full := v.short(e)
		long, twice := v.written[k]
		switch {
		case k == nil:
		case twice:
			s.ignored = append(s.ignored, e)
			s.fs.add(Warning, e.pos, e.key, "the full key is set at "+long.pos.String(), "that line applies", "remove one of the two lines")
			continue
		// Alongside JCS keys, a line such as mode=production is an unused variable, so leave it
		// unchanged.
		case k.name() == "Mode" && v.jcsKeys && !isMode(e.value):
		default:
			e.key = full
			s.origins[e.pos], s.short[k] = origin{short: true}, true
		}
		kept = append(kept, e)
	}
	return kept
}

// addShortKeyDefaults adds the defaults for files that have only short keys. Regions are ordered
// unless a Mode is set. If the files set neither a Mode nor a key of the endpoint, the node is
// standalone, because a line about memory or TTLs must not open a port.
func (s *mergedFiles) addShortKeyDefaults(file string) {
	mode, endpoint := false, false
	for _, e := range s.entries {
		p := classifyKey(e.key)
		mode = mode || (p.isDefault() && p.attr == "Mode")
		endpoint = endpoint || (p.part == partAttributes && p.name == builtinName)
	}
	if !mode {
		s.put(entry{"jcs.default.cacheattributes.Mode", ModeOrdered, Pos{File: file}})
	}
	if !mode && !endpoint {
		s.put(entry{scopeTexts[scopeLateral].prefix + "Standalone", "true", Pos{File: file}})
	}
}

// shortAdvice returns the remedy for an unknown key that resembles a short one, or "".
func shortAdvice(text string) string {
	if _, full := lookUpShort(text); full != "" {
		return "write " + full
	}
	name, usual := textfmt.Trim(text), ""
	switch strings.ToLower(name) {
	case "respmap":
		return "write jcs.region.NAME.cacheattributes.RespMap"
	case "peers", "servers", "hosts":
		usual = "TcpServers"
	case "ttl", "lifetime":
		usual = "MaxLifeSeconds"
	}
	if strings.Contains(name, ".") {
		return ""
	}
	names := (&block{scopes: shortScopes, gen: g13}).names()
	if _, full := lookUpShort(cmp.Or(usual, Nearest(name, names))); full != "" {
		return "did you mean " + full + "?"
	}
	return ""
}
