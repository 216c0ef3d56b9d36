// SPDX-License-Identifier: Apache-2.0

package store

import "lateral/cache"

// A Config is what a Table is made from.
type Config struct {
	Policy        Policy
	MaxObjects    int              // 0 keeps none, < 0 is unbounded
	MaxBytes      int64            // of keys and values; ≤ 0 is unbounded
	MaxTombstones int64            // 0 is the default
	Shards        int              // a power of two up to MaxShards; 0 chooses by MaxObjects
	Seed          uint64           // of the hashes of keys
	Attr          cache.Attributes // of an element that is given none

	Budget    *Budget // may be nil
	Order     Order   // may be nil
	Session   bool    // the Budget evicts from other tables first
	HasCopies bool    // an eviction loses nothing, so it may take elements without a lifetime
	Marker    string  // the key that Marked reports

	Hooks Hooks
}

// Hooks report to the owner of a table what happens to elements without a write. They run under the
// lock of the element's shard. Expire and Evicted are required.
type Hooks struct {
	// Expire must remove the element of a key, or up to so many of its fields, as far as they are due at a time.
	Expire func(now int64, key string, hash uint64, fields int)

	// Evicted gets every element or tombstone that leaves memory, or never gets in, because there is no
	// room. It reports whether to leave a marker for EvictedNewer.
	Evicted func(rec Record) (leavesMarker bool)

	// Lost, if set, takes the place of Evicted while the table has a role in a log. No older version can follow there,
	// so no marker is left. The record may lack its value; version is the SharedVersion that it has with it. Its key is lent.
	Lost func(rec Record, version cache.Stamp)

	// Chosen precedes Evicted for a shared element that the Budget has chosen, by that heat.
	Chosen func(key string, stamp cache.Stamp, heat int64)

	// Pinned, if set, is asked in a table with copies. It reports whether an element has to stay, since it would get none.
	Pinned func(key string, attr *cache.Attributes) bool

	// Spared is called if EvictOlder keeps an element.
	Spared func()

	// Touched gets a few of the reads of a shared element (touch.go).
	Touched func(key string, at int64)

	// LogTime returns the time before which no write is still to come. nil is always now. It also runs
	// under no lock.
	LogTime func(now int64) int64
}
