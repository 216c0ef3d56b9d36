// SPDX-License-Identifier: Apache-2.0

package ccf

import "strings"

// A part classifies a key by the kind of setting that it belongs to.
type part uint8

const (
	partOther   part = iota // nothing JCS reads
	partDefault             // jcs.default
	partRegion              // jcs.region.NAME, jcs.system.NAME
	partCache               // ….cacheattributes[.X] of a region or of jcs.default
	partElement             // ….elementattributes[.X]
	// partHidden is a key under jcs.region or jcs.default that JCS reads as neither a region nor an
	// attribute.
	partHidden
	partAuxiliary  // jcs.auxiliary.NAME
	partAttributes // jcs.auxiliary.NAME.attributes[.X]
	partSerializer // ….serializer[.attributes.X]
	partLogger     // ….cacheeventlogger[.attributes.X]
	partMatcher    // ….keymatcher[.attributes.X]
	partPool       // thread_pool.NAME.X
	partScheduler  // scheduler_pool.NAME.X
	partServer     // keys of the remote cache server
	partProcess    // lateral.MaxMemory
)

// A keyPath is a key split into its components. For example,
// jcs.region.Users.cacheattributes.MaxObjects has the part partCache, the name "Users", the prefix
// "jcs.region.Users.cacheattributes" and the attr "MaxObjects".
type keyPath struct {
	part   part
	name   string // the name of the region, auxiliary or pool; "" for jcs.default
	prefix string
	attr   string // "" for a class line or a declaration
}

func (p keyPath) isDefault() bool {
	return (p.part == partCache || p.part == partElement) && p.prefix[:len("jcs.d")] == "jcs.d"
}

func (p keyPath) ofRegion() bool {
	return !p.isDefault() && (p.part == partRegion || p.part == partCache || p.part == partElement)
}

// auxParts are the sub-blocks of an auxiliary.
var auxParts = []struct {
	text string
	part part
}{
	{".attributes", partAttributes}, {".serializer", partSerializer},
	{".cacheeventlogger", partLogger}, {".keymatcher", partMatcher},
}

// classifyKey splits a key into a keyPath, using only its text, as JCS does. In JCS 1.3 to 4, every
// jcs.region.… key without "attributes" declares a region, even if the name contains dots
// (CompositeCacheConfigurator.parseRegions).
func classifyKey(key string) keyPath {
	if rest, ok := strings.CutPrefix(key, "jcs.default"); ok && (rest == "" || rest[0] == '.') {
		if rest == "" {
			return keyPath{part: partDefault, prefix: key}
		}
		return regionPath(key, "jcs.default", 0)
	}
	for _, p := range []string{"jcs.region.", "jcs.system."} {
		if strings.HasPrefix(key, p) {
			return regionPath(key, p, len(p))
		}
	}
	if rest, ok := strings.CutPrefix(key, "jcs.auxiliary."); ok {
		return auxPath(key, rest)
	}
	for _, p := range []struct {
		text string
		part part
	}{{"thread_pool.", partPool}, {"scheduler_pool.", partScheduler}} {
		if rest, ok := strings.CutPrefix(key, p.text); ok {
			if name, attr, ok := strings.Cut(rest, "."); ok {
				return keyPath{p.part, name, p.text + name, attr}
			}
		}
	}
	if p, ok := processPath(key); ok {
		return p
	}
	if k := byName(scopeServer, key); k != nil {
		return keyPath{part: partServer, attr: key}
	}
	if attr, ok := strings.CutPrefix(key, "jcs.remotecache.serverattributes."); ok {
		return keyPath{part: partServer, prefix: "jcs.remotecache.serverattributes", attr: attr}
	}
	return keyPath{part: partOther}
}

// regionPath classifies a key that starts with prefix. The parameter from is the offset of the
// region's name in key, or 0 for jcs.default, which has no name.
func regionPath(key, prefix string, from int) keyPath {
	for _, a := range []struct {
		text string
		part part
	}{{".cacheattributes", partCache}, {".elementattributes", partElement}} {
		i := strings.Index(key, a.text)
		if i < 0 {
			continue
		}
		end := i + len(a.text)
		name := ""
		if from > 0 {
			if i < from {
				continue
			}
			name = key[from:i]
		} else if i != len(prefix) {
			continue
		}
		if end == len(key) {
			return keyPath{a.part, name, key, ""}
		}
		if key[end] == '.' {
			return keyPath{a.part, name, key[:end], key[end+1:]}
		}
	}
	// The key is not an attribute. It declares a region, unless it is under jcs.default or contains
	// "attributes".
	if from == 0 || strings.Contains(key, "attributes") {
		return keyPath{part: partHidden, prefix: prefix}
	}
	return keyPath{part: partRegion, name: key[from:], prefix: key}
}

func auxPath(key, rest string) keyPath {
	for i := 0; i < len(rest); i++ {
		for _, a := range auxParts {
			tail, ok := strings.CutPrefix(rest[i:], a.text)
			if !ok || tail != "" && tail[0] != '.' {
				continue
			}
			s := keyPath{a.part, rest[:i], strings.TrimSuffix(key, tail), strings.TrimPrefix(tail, ".")}
			if a.part != partAttributes && s.attr != "" {
				s.attr, ok = strings.CutPrefix(s.attr, "attributes.")
				if !ok {
					return keyPath{part: partOther}
				}
			}
			return s
		}
	}
	return keyPath{part: partAuxiliary, name: rest, prefix: key}
}
