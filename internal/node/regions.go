// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/ccf"
)

// regions are the node's regions by name: those of the ccf, and those made from jcs.default
// when they are first named.
type regions struct {
	n      *Node
	make   func(ccf.Region) (*Region, error)
	mu     sync.Mutex // held to make one
	byName atomic.Pointer[map[string]*Region]

	// awake is when housekeeping last ran (ms), unless it had not run for long
	// before that: a process that was stopped, or whose machine was suspended, has not
	// yet noticed which links have gone meanwhile.
	awake atomic.Int64

	wasReady atomic.Bool // Ready has returned nil

	watched chan struct{} // has room for one: see expire
}

// maxRegions bounds what peers can have us make by naming regions.
const maxRegions = 4096

func (rs *regions) all() []*Region {
	m := *rs.byName.Load()
	out := make([]*Region, 0, len(m))
	for _, b := range m {
		out = append(out, b)
	}
	slices.SortFunc(out, func(a, b *Region) int { return strings.Compare(a.Name(), b.Name()) })
	return out
}

// get returns a region, making it from jcs.default if need be.
func (rs *regions) get(name string) (*Region, error) {
	if b := (*rs.byName.Load())[name]; b != nil {
		return b, nil
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	old := *rs.byName.Load()
	if b := old[name]; b != nil {
		return b, nil
	}
	if len(old) >= maxRegions {
		return nil, fmt.Errorf("%w: %q would be number %d; is a key used as a region's name?", cache.ErrNoRegion, name, len(old)+1)
	}
	settings, _ := rs.n.ccf.Region(name)
	b, err := rs.make(settings)
	if err != nil {
		return nil, err
	}
	b.starting.Store(b.digest != nil)
	m := make(map[string]*Region, len(old)+1)
	for k, v := range old {
		m[k] = v
	}
	m[name] = b
	rs.byName.Store(&m)
	for _, e := range b.endpoints {
		e.mesh.RegionsChanged()
		e.disc.Announce() // Java nodes know regions by name
	}
	return b, nil
}

// Region returns a region. One that no ccf file declares is made from jcs.default.
func (n *Node) Region(name string) (*Region, error) { return n.regions.get(name) }

// HasRegion reports whether a region has been created.
func (n *Node) HasRegion(name string) bool { return (*n.regions.byName.Load())[name] != nil }

// onDemand reports whether a region is one of ccf.Config.OnDemand.
func (n *Node) onDemand(name string) bool {
	return slices.ContainsFunc(n.ccf.OnDemand, func(r ccf.Region) bool { return r.Name == name })
}

// foreignDatabase reports whether an undeclared region is a peer's RESP database that this
// node does not use. With the size and lifetime of jcs.default it would be a poor replica.
func (n *Node) foreignDatabase(name string) bool {
	return strings.HasPrefix(name, ccf.DatabasePrefix) && !n.HasRegion(name)
}

// Attributes returns those that a region gives elements put without their own.
func (n *Node) Attributes(region string) (cache.Attributes, error) {
	b, err := n.regions.get(region)
	if err != nil {
		return cache.Attributes{}, err
	}
	return *b.attr, nil
}
