// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

// A short key is an attribute without its prefix, such as MaxBytes. It stands for the key of
// jcs.default, of a built-in auxiliary or of the process. JCS ignores such a line, so it applies only
// in files that are written for Lateral, and only if no ${} uses it as a variable.

// shortScopes are searched in this order.
var shortScopes = []scope{scopeProcess, scopeCache, scopeElement, scopeLateral, scopeDisk, scopeIndexed}

// lookUpShort returns the attribute that a key names in any case, and its full key.
func lookUpShort(text string) (k *key, full string) {
	name := unquote(asUTF8(text))
	if strings.Contains(name, ".") {
		return nil, ""
	}
	k, sp := (&block{scopes: shortScopes, native: true}).findOwn(name)
	if k == nil || k.unneededReason != "" || k.name() == "Size" || k.name() == "RespMap" { // of no use in jcs.default
		return nil, ""
	}
	if k.name() == "Witness" { // the region's key is for exact regions, and jcs.default is none
		k = must(scopeLateral, "Witness")
	}
	return k, scopeTexts[k.scope].prefix + sp.name
}

// A prescan is what decides on short keys. It is taken of all files before they are merged.
type prescan struct {
	variables map[string]bool // names in the ${} of other lines
	written   map[*key]entry  // the full keys for which there is a short one

	jcsKeys     bool // some key is one of JCS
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
		if p.part == partOther || e.pos.Line == 0 { // an override replaces a short key, and changes no other line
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

// short is lookUpShort for a line that is no variable.
func (v *prescan) short(e entry) (k *key, full string) {
	if v.variables[e.key] {
		return nil, ""
	}
	return lookUpShort(e.key)
}

// allowsShortKeys reports whether the files are written for Lateral. Beside keys of JCS, a line such
// as mode=production is a variable that nothing uses.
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

// expandShortKeys gives the short keys of a file their prefix. A full key takes precedence.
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
		case k.name() == "Mode" && v.jcsKeys && !isMode(e.value): // a variable that nothing uses
		default:
			e.key = full
			s.origins[e.pos] = origin{short: true}
		}
		kept = append(kept, e)
	}
	return kept
}

// addShortKeyDefaults makes a configuration of files that have short keys only. Their regions are ordered.
// Unless they name a Mode or a key of the endpoint, the node stays alone: a line about memory or
// lifetimes must not open a port.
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
