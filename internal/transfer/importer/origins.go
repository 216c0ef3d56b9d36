// SPDX-License-Identifier: Apache-2.0

package importer

// partOrigins records which source database has written to each part of the target's keyspace. A
// part is either the keys with one mapped prefix, or the remaining keys of a region. Several
// databases can map to the same part, and their writes could then not be told apart.
type partOrigins map[sharedPart]int

type sharedPart struct{ region, prefix string }

// claim records that p's database writes to the region and mapped prefix that store the key p. It
// returns an error if another database already writes there. A nil map accepts everything.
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

// isFrom reports whether the key p, as listed by the target, was imported from p's database.
func (o partOrigins) isFrom(t *target, p dbKey) bool {
	region, prefix := t.regionOf(p)
	first, claimed := o[sharedPart{region, prefix}]
	return claimed && first == p.database
}
