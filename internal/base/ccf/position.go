// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"slices"
	"strings"
)

// Position returns the position of the line that sets an attribute of a region, such as
// "MaxObjects" or "IsLateral". That may be a line of jcs.default. If no line sets the attribute, it
// returns the zero Pos. An undeclared region uses the lines of jcs.default, and an undeclared Redis
// database only the lines that it inherits.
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

// databasePosition returns the position of the jcs.default line that sets an attribute, or the zero
// Pos if databases do not inherit that line.
func (c *Config) databasePosition(attribute string) Pos {
	at := c.Position("", attribute)
	if slices.ContainsFunc(c.inherit(nil).skipped, func(l skippedLine) bool { return l.pos == at }) {
		return Pos{}
	}
	return at
}

// A Database maps a Redis database or key prefix to a region.
type Database struct {
	Name   string // a number, or a prefix that ends in *
	Region string
	Where  string // file:line or the flag; "" if the database has a region of its own by default
}
