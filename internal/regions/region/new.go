// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// CheckName returns an error if name is not a valid region name.
func CheckName(name string) error {
	if name == "" || len(name) > cache.MaxRegion {
		return fmt.Errorf("region %.40q: a name has 1 to %d bytes", name, cache.MaxRegion)
	}
	return nil
}

// Check validates a command against the limits on keys and values, and includes the region's name
// in the error. It serves regions that are implemented outside this package.
func Check(region string, c cache.Command) error {
	if err := store.Check(&c); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(region), err)
	}
	return nil
}

// New creates a region. All regions of a node share the clock. digest is required for a replicated
// region, and may be nil otherwise.
func New(s Settings, clock *cache.Clock, digest merge.Digest) (*Region, error) {
	if err := CheckName(s.Name); err != nil {
		return nil, err
	}
	s.Retention = s.TierRetention()
	if s.Quiet == 0 {
		s.Quiet = DefaultQuiet
	}
	r := &Region{settings: s, clock: clock}
	// Derive the mode and other flags from the auxiliaries.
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
	r.aux = auxiliaries{region: s.Name, mode: r.mode, defaults: &r.settings.Attr}
	r.tiers = auxiliaries{region: s.Name, mode: r.mode, defaults: &r.settings.Attr}
	r.bind()
	r.versions.seed, r.versions.retention = rand.Uint64(), s.Retention
	if r.mode.Invalidated() && r.Asks() {
		// Allocate the invalidation counters now instead of at the first load. Settings.Quiet needs
		// the time of every removal, including those before that load.
		r.invalidations.counters()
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

// open creates the table and the components that depend on it.
func (r *Region) open(c store.Config, digest merge.Digest) {
	s := &r.settings
	r.mem = store.New(c)
	r.attrs, r.watchers = r.mem.Attributes(), r.mem.Watchers()
	r.dataset = journal.Dataset{Name: s.Name, Table: r.mem, Clock: r.clock, Shared: r.mode.Replicated(),
		SplitLongValues: s.RegionAdapter != nil && !r.tiered.Load(), HasJournal: s.Journal != nil, Copies: s.Copies, History: journalHistory{r}}
	if r.mode.Replicated() {
		r.buildLayer = sync.OnceValue(func() *merge.Layer { return r.newLayer(digest) })
	}
	// Build the merge layer now, except for a database (RegionAdapter), which builds it on first
	// use.
	if r.mode.Replicated() && s.RegionAdapter == nil {
		r.collisions = merge.NewCollisions(r.mem, r.clock.Node)
		r.buildLayer()
	}
	if s.Journal != nil {
		r.journal = &journalWriter{to: s.Journal, region: s.Name, node: r.clock.Node, merge: r.Merge}
	}
	// In-place writes require that the peers' log is the only auxiliary.
	if r.mode.Replicated() && len(s.Auxiliaries) == 1 && s.RegionAdapter == nil {
		r.log, _ = s.Auxiliaries[0].Aux.(changeLog)
	}
	ignoresAccessTime := c.Policy == store.ByStamp || (c.Policy == store.ByFrequency && !s.UseShrinker)
	r.timeless = s.Attr.Eternal && ignoresAccessTime
}

// newLayer builds the merge layer. It may run under a shard lock. It does not scan the table. A
// database (RegionAdapter) may already hold keys, but its digest is computed on demand.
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
