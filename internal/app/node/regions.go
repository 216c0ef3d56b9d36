// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// regions holds the node's regions: the ones declared in the cache.ccf, and the ones created from
// jcs.default on first use. A region is never removed.
type regions struct {
	n     *Node
	mu    sync.Mutex                  // held while a region is created
	table atomic.Pointer[regionTable] // never nil after Open has begun

	onDemand map[string]bool // the names in ccf.Config.OnDemand
	// the region of each database and key prefix; all statuses share this map
	byDatabase map[string]string

	wasReady atomic.Bool // Ready has returned nil

	expiryWake chan struct{} // wakes expire; has a buffer of one
	sweepWake  chan struct{} // wakes sweepExpired; has a buffer of one
}

// A regionTable is immutable, and its list is sorted by name.
type regionTable struct {
	byName map[string]*Region
	all    []*Region
}

// maxRegions bounds the number of regions, since a peer can create one just by referring to it.
const maxRegions = 4096

// all returns the regions. The caller must not modify the slice.
func (rs *regions) all() []*Region { return rs.table.Load().all }

// lookup returns a region, or nil if it has not been created.
func (rs *regions) lookup(name string) *Region { return rs.table.Load().byName[name] }

// get returns a region, and creates it from its configured settings or from jcs.default if
// necessary.
func (rs *regions) get(name string) (*Region, error) {
	if r := rs.lookup(name); r != nil {
		return r, nil
	}
	settings, _ := rs.n.local.CCF.Region(name)
	return rs.getWith(name, settings)
}

// getWith returns a region, and creates it with the given settings if it does not exist.
func (rs *regions) getWith(name string, settings ccf.Region) (*Region, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.lookup(name); r != nil {
		return r, nil
	}
	if count := len(rs.all()); count >= maxRegions {
		return nil, fmt.Errorf("%w: %q would be number %d; is a key used as a region's name?", cache.ErrNoRegion, name, count+1)
	}
	return rs.create(&settings)
}

// create opens a region and adds it to the table. The caller must hold mu.
func (rs *regions) create(c *ccf.Region) (*Region, error) {
	m, err := rs.n.openRegion(c)
	if err != nil {
		return nil, err
	}
	if m.Replicator != nil {
		rs.n.dbs.Add(m.Local)
	}
	old := rs.table.Load()
	i, _ := slices.BinarySearchFunc(old.all, c.Name, func(r *Region, name string) int { return strings.Compare(r.Name(), name) })
	next := &regionTable{byName: maps.Clone(old.byName), all: slices.Concat(old.all[:i], []*Region{m}, old.all[i:])}
	next.byName[c.Name] = m
	rs.table.Store(next)
	if rs.onDemand[c.Name] {
		rs.n.countOnDemandRegion()
	}
	rs.n.applyEviction(m)
	for _, e := range m.endpoints {
		e.mesh.RegionsChanged()
		e.Net.Discoverer.Announce() // Java nodes learn of regions from announcements
	}
	return m, nil
}

func (n *Node) openRegions() error {
	for _, r := range n.local.CCF.Regions {
		if _, err := n.regions.get(r.Name); err != nil {
			return fmt.Errorf("%s: %w", r.Where, err)
		}
	}
	return nil
}

// Region returns a region. If no configuration file declares it, it is created from jcs.default.
func (n *Node) Region(name string) (*Region, error) { return n.regions.get(name) }

// HasRegion reports whether a region has been created.
func (n *Node) HasRegion(name string) bool { return n.regions.lookup(name) != nil }

// onDemand reports whether a region is configured, but created only on first use
// (ccf.Config.OnDemand).
func (n *Node) onDemand(name string) bool { return n.regions.onDemand[name] }

// indexConfig prepares the lookups in the configuration, which may list thousands of databases.
func (rs *regions) indexConfig(c *ccf.Config) {
	rs.onDemand = make(map[string]bool, len(c.OnDemand))
	for i := range c.OnDemand {
		rs.onDemand[c.OnDemand[i].Name] = true
	}
	rs.byDatabase = databaseRegions(c)
}

// CountRegions returns the number of regions that have been created.
func (n *Node) CountRegions() int { return len(n.regions.all()) }

// BeforeFirstChange sets a function that this node calls before the next change of a database that
// does not come from a Redis client: a change from the primary's log, or a write through the Go or
// HTTP API. The function is called at least once for each such database, and may run under the
// command lock.
func (n *Node) BeforeFirstChange(f func(region string)) { n.dbs.BeforeFirstChange.Store(&f) }

// Attributes returns a region's default attributes, for elements that are put without their own.
func (n *Node) Attributes(name string) (cache.Attributes, error) {
	r, err := n.regions.get(name)
	if err != nil {
		return cache.Attributes{}, err
	}
	return *r.Attributes(), nil
}

// Do runs a command on the region c.Region.
func (n *Node) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if n.local.Closed.Load() { // do not create a region on a closed node
		return cache.Reply{}, cache.ErrClosed
	}
	r, err := n.regions.get(c.Region)
	if err != nil {
		return cache.Reply{}, err
	}
	return r.Do(ctx, c)
}

// WatchRegion returns a watcher of the named region. room is the capacity of the watcher's event
// queue.
func (n *Node) WatchRegion(name string, room int) (*store.Watcher, error) {
	r, err := n.regions.get(name)
	if err != nil {
		return nil, err
	}
	return r.Watch(room)
}

func (rs *regions) caches() (list []*cached.Region) {
	for _, m := range rs.all() {
		if m.Cache != nil {
			list = append(list, m.Cache)
		}
	}
	return list
}

// copySource returns the dataset of the named region, or nil. It implements journal.Copies.Dataset.
func (n *Node) copySource(name string) *journal.Dataset {
	if m := n.regions.lookup(name); m != nil {
		return m.Keys
	}
	return nil
}
