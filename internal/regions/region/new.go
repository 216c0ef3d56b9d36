// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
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
	if err := store.Check(&c); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(region), err)
	}
	return nil
}

// New makes a region. The clock is shared by all regions of a node; digest is
// only used by a replicated region and may be nil for others.
func New(s Settings, clock *cache.Clock, digest merge.Digest) (*Region, error) {
	if err := CheckName(s.Name); err != nil {
		return nil, err
	}
	s.Retention = s.TierRetention()
	if s.Quiet == 0 {
		s.Quiet = DefaultQuiet
	}
	r := &Region{settings: s, clock: clock}
	var laterals []Filters
	for _, b := range s.Auxiliaries {
		if b.Kind == cache.Lateral {
			laterals = append(laterals, b.Filters)
			r.filterByHash = r.filterByHash || b.FilterRemoveByHashCode
		}
		r.tierMerges = r.tierMerges || b.MergesMembers
		r.hasRemote = r.hasRemote || b.Kind == cache.RemoteTier
	}
	r.mode = ModeOf(&s.Attr, laterals)
	if r.mode.Replicated() && digest == nil {
		return nil, fmt.Errorf("region %s: a replicated region needs a digest", s.Name)
	}
	r.aux = auxiliaries{region: s.Name, mode: r.mode, defaults: &r.settings.Attr, takesNotices: s.TakesNotices}
	r.tiers = auxiliaries{region: s.Name, mode: r.mode, defaults: &r.settings.Attr}
	r.bind()
	r.versions.seed, r.versions.retention = rand.Uint64(), s.Retention
	if r.mode.Invalidated() && r.Asks() {
		r.invalidations.counters() // what was removed before the first ticket counts for Quiet
	}
	r.open(r.tableConfig(), digest)
	return r, nil
}

func (r *Region) tableConfig() store.Config {
	p := store.ByAccess
	switch r.policyName() {
	case "tinylfu":
		p = store.ByFrequency
	case "stamp":
		p = store.ByStamp
	case "fifo":
		p = store.ByArrival
	case "mru":
		p = store.ByMRU
	}
	s := &r.settings
	c := store.Config{
		Policy: p, MaxObjects: s.MaxObjects, MaxBytes: s.MaxBytes, Seed: r.versions.seed, Attr: s.Attr,
		Budget: s.Budget, Session: s.Session, HasCopies: r.aux.hasCopies(), Marker: store.ImportMarker,
		Hooks: store.Hooks{
			Expire: r.onExpiry, Evicted: r.onEvict, Chosen: r.aux.sendEvictionNotice, Touched: r.forwardTouches(), Pinned: s.Pinned,
			Spared: func() { r.Merge().NoteUnequalEviction() },
		},
	}
	if s.RegionAdapter != nil {
		s.RegionAdapter(&c)
	}
	return c
}

// open makes the table, and the parts that stand on it.
func (r *Region) open(c store.Config, digest merge.Digest) {
	s := &r.settings
	r.mem = store.New(c)
	r.attrs, r.watchers = r.mem.Attributes(), r.mem.Watchers()
	r.dataset = journal.Dataset{Name: s.Name, Table: r.mem, Clock: r.clock, Shared: r.mode.Replicated(),
		Parts: s.RegionAdapter != nil && !r.tiered.Load(), Kept: s.Journal != nil, Copies: s.Copies, History: journalHistory{r}}
	if r.mode.Replicated() {
		r.buildLayer = sync.OnceValue(func() *merge.Layer { return r.newLayer(digest) })
	}
	if r.mode.Replicated() && s.RegionAdapter == nil {
		r.collisions = merge.NewCollisions(r.mem, r.clock.Node)
		r.buildLayer()
	}
	if s.Journal != nil {
		r.journal = &journalWriter{to: s.Journal, region: s.Name, node: r.clock.Node, merge: r.Merge}
	}
	if r.mode.Replicated() && len(s.Auxiliaries) == 1 && s.RegionAdapter == nil {
		r.log, _ = s.Auxiliaries[0].Aux.(changeLog)
	}
	ignoresAccessTime := c.Policy == store.ByStamp || (c.Policy == store.ByFrequency && !s.UseShrinker)
	r.timeless = s.Attr.Eternal && ignoresAccessTime
}

// newLayer may run under the lock of a shard. A mirror needs no pass over its table, since its digest is made on demand.
func (r *Region) newLayer(digest merge.Digest) *merge.Layer {
	s := &r.settings
	bounded := s.MaxObjects >= 0 || s.MaxBytes > 0 || r.mem.Budget().Limited()
	hasDisk := slices.ContainsFunc(s.Auxiliaries, func(b Binding) bool { return b.Kind == cache.Disk })
	l := merge.New(merge.Config{
		Region: s.Name, Table: r.mem, Clock: r.clock, Digest: digest, Peers: s.Peers, Refusals: &r.refusals, Collisions: r.collisions,
		Join: s.Join, Retention: s.Retention, Spills: bounded && hasDisk, TierMerges: r.tierMerges, OnDemand: s.RegionAdapter != nil,
	})
	if stamp := r.flushed.Load(); stamp != nil {
		l.AddRange(cache.RemoveAll, "", *stamp)
	}
	r.layer.Store(l)
	return l
}
