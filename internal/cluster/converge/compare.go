// SPDX-License-Identifier: Apache-2.0

package converge

import "lateral/cache"

// A Replica is one node's copy of a replicated region.
type Replica interface {
	// Each yields every element that is shared with peers, including tombstones and range
	// tombstones, until yield returns false.
	Each(yield func(cache.Element) bool)
	// Shared returns the version of a key that is shared with peers; ok reports whether there
	// is one.
	Shared(key string) (e cache.Element, ok bool)
}

// An Entry is a key with its stamp.
type Entry struct {
	Key   string
	Stamp cache.Stamp
}

// Settle decides whether to request an entry of another replica: yes, if it is missing here or
// older. mine has the elements that seem to exist only in this replica; an entry remains there
// only if the other replica lacks it or has an older version. If both have a key with the same
// stamp, the lifetimes differ (cache.Element.Version): each side then requests the other's
// version, and the merge takes the later lifetime. Collections and hashes go both ways
// whatever their stamps, since the older one may have members that the newer lacks.
func Settle(r Replica, mine map[string]cache.Stamp, theirs Entry) (want bool) {
	e, ok := r.Shared(theirs.Key)
	merges := ok && (e.Value.Form == cache.FormCollection || e.Value.Form == cache.FormHash)
	if merges {
		return true
	}
	if s, ok := mine[theirs.Key]; ok {
		if s == theirs.Stamp {
			return true
		}
		if s.Before(theirs.Stamp) {
			delete(mine, theirs.Key)
		}
	}
	return !ok || e.Stamp.Before(theirs.Stamp)
}
