// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"

	"lateral/cache"
	"lateral/internal/mutant"
)

// CheckName returns an error if no region can have that name.
func CheckName(name string) error {
	if name == "" || len(name) > cache.MaxRegion {
		return fmt.Errorf("region %.40q: a name has 1 to %d bytes", name, cache.MaxRegion)
	}
	return nil
}

// Check is Region.Check for a region that holds its elements outside this package.
func Check(region string, c cache.Command) error {
	if err := check(&c); err != nil {
		return fmt.Errorf("%s in region %s: %w", c.Op, region, err)
	}
	return nil
}

// New makes a region. The clock is shared by all regions of a node; digest is
// only used by a replicated region and may be nil for others.
func New(s Settings, clock *cache.Clock, digest Digest) (*Region, error) {
	if err := CheckName(s.Name); err != nil {
		return nil, err
	}
	s.Retention = s.TierRetention()
	if s.Quiet == 0 {
		s.Quiet = DefaultQuiet
	}
	r := &Region{settings: s, clock: clock, journal: s.Journal, digest: digest, seed: rand.Uint64(), interned: map[cache.Attributes]*cache.Attributes{}}
	r.attr = r.intern(&s.Attr)
	r.keptAttr = r.withRegionLife(r.attr)
	var laterals []Gates
	for _, b := range s.Auxiliaries {
		if b.Kind == cache.Lateral {
			laterals = append(laterals, b.Gates)
			r.filterByHash = r.filterByHash || b.FilterRemoveByHashCode
		}
		r.tiered = r.tiered || b.Kind != cache.Lateral
		r.tierMerges = r.tierMerges || b.MergesMembers
		r.hasRemote = r.hasRemote || b.Kind == cache.RemoteTier
		if b.Kind == cache.Disk {
			r.spills = s.MaxObjects >= 0 || s.MaxBytes > 0 || (s.Budget != nil && s.Budget.limit.Load() > 0)
		}
	}
	r.mode = ModeOf(&s.Attr, laterals)
	if r.mode.Replicated() && digest == nil {
		return nil, fmt.Errorf("region %s: a replicated region needs a digest", s.Name)
	}
	r.findsCollisions = r.mode.Replicated() && !s.Ordered
	r.versions.seed, r.versions.retention = r.seed, s.Retention
	if r.mode.Invalidated() && r.Asks() {
		r.invalid.counters() // what was removed before the first ticket counts for Quiet
	}
	r.openMemory()
	r.forwardTouches()
	if s.Budget != nil {
		r.mem.budget = s.Budget
		s.Budget.register(r)
	}
	return r, nil
}

func (r *Region) openMemory() {
	p := byAccess
	switch r.policyName() {
	case "tinylfu":
		p = byFrequency
	case "stamp":
		p = byStamp
		if mutant.Off(mutant.BoundKeepsLargestStamps) {
			p = byAccess
		}
	case "fifo":
		p = byArrival
	case "mru":
		p = byMRU
	}
	s := &r.settings
	r.mem = newTable(p, shardsFor(s.MaxObjects), s.MaxObjects, s.MaxBytes, r.seed, r.onEvict)
	r.mem.hasCopies = r.hasCopies()
	for i := range r.mem.shards {
		r.mem.shards[i].sparesPermanent = r.mem.sparesPermanent()
	}
	r.chooseInPlace(p)
	ignoresAccessTime := p == byStamp || (p == byFrequency && !s.UseShrinker)
	r.timeless = r.attr.Eternal && ignoresAccessTime
}
