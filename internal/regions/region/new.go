// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"slices"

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
		r.tiered = r.tiered || b.Kind != cache.Lateral
		r.aux.bindings = append(r.aux.bindings, &b)
	}
	r.mode = ModeOf(&s.Attr, laterals)
	if r.mode.Replicated() && digest == nil {
		return nil, fmt.Errorf("region %s: a replicated region needs a digest", s.Name)
	}
	r.aux.region, r.aux.mode, r.aux.defaults = s.Name, r.mode, &r.settings.Attr
	r.policy = store.PolicyName(s.Policy, r.mode.Replicated(), s.MaxObjects, s.MaxBytes)
	r.versions.Seed, r.versions.Retention = rand.Uint64(), s.Retention
	if r.mode.Invalidated() && r.Asks() {
		// Allocate the invalidation counters now instead of at the first load. Settings.Quiet needs
		// the time of every removal, including those before that load.
		r.invalidations.StartCounting()
	}
	table := s.Borrowed
	if table == nil {
		table = store.New(r.tableConfig())
	}
	r.open(table, digest)
	return r, nil
}

func (r *Region) tableConfig() store.Config {
	s := &r.settings
	return store.Config{
		Policy: store.PolicyOf(r.policy), MaxObjects: s.MaxObjects, MaxBytes: s.MaxBytes, Seed: r.versions.Seed, Attr: s.Attr,
		Budget: s.Budget, Session: s.Session, HasCopies: r.aux.hasCopies(), Marker: store.ImportMarker,
		Hooks: store.Hooks{
			Expire: r.onExpiry, Evicted: r.onEvict, Chosen: r.aux.sendEvictionNotice, Touched: r.forwardTouches(),
			Spared: func() { r.Merge().NoteUnequalEviction() },
		},
	}
}

// open creates the components that depend on the table.
func (r *Region) open(table *store.Table, digest merge.Digest) {
	s := &r.settings
	r.mem = table
	r.attrs, r.watchers = r.mem.Attributes(), r.mem.Watchers()
	r.dataset = journal.Dataset{Name: s.Name, Table: r.mem, Clock: r.clock, Shared: r.mode.Replicated(),
		HasJournal: s.Journal != nil, Copies: s.Copies, History: journalHistory{r}}
	if r.mode.Replicated() && s.Borrowed == nil {
		r.collisions = merge.NewCollisions(r.mem, r.clock.Node)
		// In-place writes require that the peers' log is the only auxiliary.
		if len(s.Auxiliaries) == 1 {
			r.log, _ = s.Auxiliaries[0].Aux.(changeLog)
		}
	}
	if r.mode.Replicated() {
		r.layer = r.newLayer(digest)
	}
	if s.Journal != nil {
		r.journal = &journalWriter{to: s.Journal, region: s.Name, node: r.clock.Node, merge: r.layer}
	}
}

func (r *Region) newLayer(digest merge.Digest) *merge.Layer {
	s := &r.settings
	bounded := s.MaxObjects >= 0 || s.MaxBytes > 0 || r.mem.Budget().Limited()
	hasDisk := slices.ContainsFunc(s.Auxiliaries, func(b Binding) bool { return b.Kind == cache.Disk })
	return merge.New(merge.Config{
		Region: s.Name, Table: r.mem, Clock: r.clock, Digest: digest, Peers: s.Peers, Refusals: &r.refusals, Collisions: r.collisions,
		Join: s.Join, Retention: s.Retention, Spills: bounded && hasDisk, TierMerges: r.tierMerges, OnDemand: s.Borrowed != nil,
	})
}
