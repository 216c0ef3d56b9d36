// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"slices"
	"strings"
)

// Position returns the line that gives a region an attribute such as "MaxObjects" or
// "IsLateral", which may be a line of jcs.default. It is the zero Pos if no line does. A region
// that no file declares has the lines of jcs.default, and a database those that it takes.
func (c *Config) Position(region, attribute string) Pos {
	heads := []string{"jcs.system." + region, "jcs.region." + region}
	declared := slices.ContainsFunc(c.blocks, func(b *block) bool { return slices.Contains(heads, b.head) })
	if !declared && strings.HasPrefix(region, DatabasePrefix) {
		return c.databasePosition(attribute)
	}
	if !slices.ContainsFunc(c.Regions, func(r Region) bool { return r.Name == region }) {
		heads = []string{"jcs.default"}
	}
	s, group := scopeCache, ".cacheattributes"
	if byName(s, attribute) == nil {
		s, group = scopeElement, ".elementattributes"
	}
	for _, b := range c.blocks {
		if slices.ContainsFunc(heads, func(head string) bool { return b.prefix == head+group }) {
			st, _ := b.get(byName(s, attribute))
			return st.pos
		}
	}
	return Pos{}
}

// databasePosition returns the line of jcs.default that databases take for an attribute.
func (c *Config) databasePosition(attribute string) Pos {
	at := c.Position("", attribute)
	if slices.ContainsFunc(c.inherit(nil).skipped, func(l skippedLine) bool { return l.pos == at }) {
		return Pos{}
	}
	return at
}

// A Database says which region a database or a key prefix of Redis clients is.
type Database struct {
	Name   string // a number, or a prefix that ends in *
	Region string
	Where  string // file:line or the flag; "" if the database has a region of its own by default
}
