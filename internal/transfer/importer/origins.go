// SPDX-License-Identifier: Apache-2.0

package importer

// partOrigins has the source's database for each part of the target that several databases see: a mapped prefix,
// or the other keys of a region. The writes of two databases to one part could not be kept apart.
type partOrigins map[sharedPart]int

type sharedPart struct{ region, prefix string }

// claim refuses a key if its part has keys of another database. With nil it accepts all.
func (o partOrigins) claim(t *target, p dbKey) error {
	if o == nil {
		return nil
	}
	region, prefix := t.regionOf(p)
	first, claimed := o[sharedPart{region, prefix}]
	if !claimed {
		o[sharedPart{region, prefix}] = p.database
	} else if first != p.database {
		return errorWithRemedy("change RespMap, or import with --once, which compares the keys",
			"%v belongs to region %s, which it would share with keys of database %d", p, region, first)
	}
	return nil
}

// isFrom reports whether a key that the target lists in a database has come from that one.
func (o partOrigins) isFrom(t *target, p dbKey) bool {
	region, prefix := t.regionOf(p)
	first, claimed := o[sharedPart{region, prefix}]
	return claimed && first == p.database
}
