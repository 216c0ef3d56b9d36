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
	b, el := c.blocksOf(region)
	k := byName(scopeCache, attribute)
	if k == nil {
		b, k = el, byName(scopeElement, attribute)
	}
	if b == nil || (strings.HasPrefix(b.prefix, "jcs.default.") && strings.HasPrefix(region, DatabasePrefix) && c.isIgnoredByDatabases(k)) {
		return Pos{}
	}
	st, _ := b.get(k)
	return st.pos
}

// blocksOf returns the cacheattributes and elementattributes of a region, or those of jcs.default if no
// file declares the region. Both are nil in a Config that was not parsed.
func (c *Config) blocksOf(region string) (b, el *block) {
	if len(c.blocks) == 0 {
		return nil, nil
	}
	// c.blocks has two blocks for each region, starting with the two of jcs.default.
	i := max(slices.IndexFunc(c.blocks, func(b *block) bool { return b.head == "jcs.system."+region || b.head == "jcs.region."+region }), 0)
	return c.blocks[i], c.blocks[i+1]
}

// A Database maps a Redis database or key prefix to a region.
type Database struct {
	Name   string // a number, or a prefix that ends in *
	Region string
	Where  string // file:line or the flag; "" if the database has a region of its own by default
}
