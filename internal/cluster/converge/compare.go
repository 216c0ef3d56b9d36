// SPDX-License-Identifier: Apache-2.0

package converge

import "lateral/internal/base/cache"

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

// Settle reports whether to request an entry that the other replica has offered. The entry is
// wanted if it is missing here or the local version is older.
//
// toSend holds the entries that this replica plans to send. Settle deletes the key from toSend if
// the other replica's version is newer.
func Settle(r Replica, toSend map[string]cache.Stamp, theirs Entry) (want bool) {
	e, ok := r.Shared(theirs.Key)
	// Collections and hashes are exchanged in both directions regardless of stamps, because the
	// older version may have members that the newer one lacks.
	merges := ok && (e.Value.Form == cache.FormCollection || e.Value.Form == cache.FormHash)
	if merges {
		return true
	}
	if s, ok := toSend[theirs.Key]; ok {
		// Both sides found this key to differ although the stamps are equal, so the TTLs must
		// differ (see cache.Element.Version). Exchange both versions, and let the merge pick the
		// later TTL.
		if s == theirs.Stamp {
			return true
		}
		if s.Before(theirs.Stamp) {
			delete(toSend, theirs.Key)
		}
	}
	return !ok || e.Stamp.Before(theirs.Stamp)
}
