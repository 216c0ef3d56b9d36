// SPDX-License-Identifier: Apache-2.0

package store

import "lateral/internal/base/cache"

// Config holds the parameters for New.
type Config struct {
	Policy        Policy
	MaxObjects    int              // maximum number of elements; 0 keeps none, < 0 is unbounded
	MaxBytes      int64            // maximum total size of keys and values; ≤ 0 is unbounded
	MaxTombstones int64            // 0 selects the default
	Shards        int              // a power of two up to MaxShards; 0 derives it from MaxObjects
	Seed          uint64           // seed for hashing keys
	Attr          cache.Attributes // default attributes, for elements stored without any

	Budget  *Budget // may be nil
	Order   Order   // the table's replication log; may be nil
	Session bool    // the table holds sessions, so the Budget evicts from other tables first
	// HasCopies is true if evicted elements survive elsewhere, such as on disk. Elements without a
	// TTL may then be evicted too.
	HasCopies bool
	Marker    string // the key whose presence Table.Marked reports

	Hooks Hooks
}

// Hooks tell the table's owner about expiry, eviction and reads. They run under the lock of the
// element's shard. For Touched that may be the read lock, so its calls can overlap.
// Expire and Evicted are required.
type Hooks struct {
	// Expire must remove the element under key if it has expired at time now. If only some fields
	// of a hash have expired, it must remove those fields. The last argument limits how many.
	Expire func(now int64, key string, hash uint64, fields int)

	// Evicted is called for every element or tombstone that is evicted, or that is too large to be
	// stored at all, unless Lost is called instead. It reports whether the table should keep an
	// eviction marker: a placeholder with the evicted stamp, by which older versions of the key can
	// be rejected (see Table.EvictedNewer). The table keeps no marker for a tombstone or an
	// oversized element, or once half of the tombstone limit is in use.
	Evicted func(rec Record) (leavesMarker bool)

	// Lost, if set, is called instead of Evicted while the table's Role is Primary or Replica. No
	// placeholder is kept for the evicted key, because the replication log is ordered and cannot
	// deliver an older version afterwards.
	//
	// rec may come without its value, and rec.Key is valid only during the call. version is the
	// result of Record.SharedVersion for the complete record.
	Lost func(rec Record, version cache.Stamp)

	// Chosen, if set, is called just before a sampled element that peers also hold is evicted. heat
	// is the element's eviction rank (lower is evicted sooner). Peers repeat the eviction by
	// calling Table.EvictOlder.
	Chosen func(key string, stamp cache.Stamp, heat int64)

	// Spared, if set, is called when Table.EvictOlder declines to evict an element.
	Spared func()

	// Touched, if set, is called for some of the reads of an element that peers also hold, so that
	// the owner can report those reads to the peers (touch.go).
	Touched func(key string, at int64)

	// LogTime returns a time such that no write with an earlier time can still arrive. If the hook
	// is nil, that time is now. Unlike the other hooks, LogTime may also be called without a lock.
	LogTime func(now int64) int64
}

// PolicyName returns the name of the eviction policy in effect, given the configured name, which may be
// "". The JCS policies "lhmlru" and "soft" are returned as configured, but behave as LRU: LHMLRU is LRU in
// another Java data structure, and Go has no soft references.
func PolicyName(configured string, replicated bool, maxObjects int, maxBytes int64) string {
	switch {
	case replicated:
		return "stamp"
	case configured != "":
		return configured
	case maxBytes > 0 || maxObjects == 0:
		// TinyLFU admission compares elements one for one and ignores their sizes.
		return "lru"
	}
	return "tinylfu"
}

// PolicyOf returns the Policy for a result of PolicyName.
func PolicyOf(name string) Policy {
	switch name {
	case "tinylfu":
		return ByFrequency
	case "stamp":
		return ByStamp
	case "fifo":
		return ByArrival
	case "mru":
		return ByMRU
	}
	return ByAccess
}

// ReadsNeedNoClock reports whether Borrow may be called with now=0. That saves reading the clock, which
// takes as long as the lookup itself. dropsIdle says whether the owner evicts idle elements.
func (t *Table) ReadsNeedNoClock(dropsIdle bool) bool {
	return t.attrs.Default.Eternal && (t.policy == ByStamp || (t.policy == ByFrequency && !dropsIdle))
}
