// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/db/localdb"
	"lateral/internal/storage/eviction"
)

// CheckMemory frees memory for a write that needs some, or fails with cache.ErrMemory, or with
// cache.ErrFull at an exact region's own limit. It is cheap enough to call for every command. Do calls
// it. A listener calls it itself, because only the listener knows whether a write adds data or just
// moves it.
func (r *Region) CheckMemory() error {
	if r.Local.IsRestoring() || r.Local.IsLight() { // the write goes to the primary, which checks it
		return nil
	}
	l := &r.Process.Limiter
	// Check the database's own limit first. A host that relays its commands to the primary may have
	// outdated data, so it does not refuse on that basis.
	full := !r.Keys.Table.Admit() || r.Local.IsTierFull()
	if full && (r.Replicator == nil || !r.Replicator.Reads.Relays()) {
		l.Refusals.Add(1)
		if r.Exact {
			return fmt.Errorf("%w: %s: %s", cache.ErrFull, r.Name(), r.whyExactFull())
		}
		return fmt.Errorf("%w of this database", cache.ErrMemory)
	}
	if r.Local.IsFullyBacked() && !l.Budget.OverCeiling(false) {
		// With an active backing tier, evict what can be evicted, but do not refuse the write. The
		// remaining keys become evictable as soon as they have been written to the tier.
		l.Budget.Admit()
		return nil
	}
	// Then check the memory limit of the whole node.
	if r.Replicator != nil {
		return l.CheckDatabaseWrite(r.Keys.Table.Role())
	}
	return l.Check(r.Mode().Replicated())
}

var errOnlyPermanent = fmt.Errorf("%w of keys without a TTL (MaxObjects, MaxBytes)", cache.ErrFull)

// checkCapacity returns an error if there is no memory for a put.
//
// If ofApplication is set, it calls CheckMemory. Otherwise the caller is a listener such as the
// Redis server, which has done that already. The put then fails only if the region is full of keys
// without a TTL, because the listener's clients expect an error rather than a key that is evicted
// at once.
func (r *Region) checkCapacity(c *cache.Command, ofApplication bool) error {
	if ofApplication {
		return r.CheckMemory()
	}
	if c.Origin == cache.Application && r.Keys.Table.NoRoomFor(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return errOnlyPermanent
	}
	return nil
}

// SetEviction applies the eviction settings to the region. A region that Redis clients do not use
// evicts at most its keys with a TTL. If it is ordered or replicated, its values may exist nowhere else,
// so it does that only if maxmemory-policy allows eviction.
func (r *Region) SetEviction(settings eviction.Settings) {
	var rule eviction.Rule
	switch databases, used := r.Process.DatabasesOf(r.Name()); {
	case r.Local.IsLight():
		rule = localdb.LightRule(settings.Rule(databases...))
	case r.Exact:
		rule = settings.Rule(databases...).ForExact()
	case used:
		rule = settings.Rule(databases...)
	case r.Mode().Replicated() && settings.Rule().Order == eviction.Never:
		rule = eviction.Settings{}.Rule()
	}
	r.Keys.Table.SetRule(rule)
	if b := r.Local.Backing(); b != nil {
		b.RuleChanged()
	}
}
