// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/textfmt"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/store"
)

// A OriginKeyspace is the Keyspace of another member, as the primary makes it from an Export. Its ordered regions are the
// primary's own. The others are excerpts, which only a Transaction may use. All is guarded by the exclusive gate.
type OriginKeyspace struct {
	*Keyspace
	// Unordered says that the primary has Mode=replicate for one of the member's ordered regions. The mesh then
	// carries its writes, and a commit does not wait for them.
	Unordered bool

	described map[string]*Region // the regions that the member has open; nil for an ordered one

	// Of the current request.
	elements map[keyLocation]readResult
	names    map[string][]string // by region
	missing  map[keyLocation]bool
	writes   []byte
}

// A keyLocation is a Key by the name of its region.
type keyLocation struct{ region, name string }

// maxOriginKeyspaceRegions bounds the regions that are open although the node's map does not name them.
const maxOriginKeyspaceRegions = 256

var errIncomplete = errors.New("the request needs further keys of its origin")

// OriginKeyspace decodes a result of Export.Encode, of which it keeps parts until EndRequest.
func (k *Keyspace) OriginKeyspace(export string) (*OriginKeyspace, error) {
	g := &OriginKeyspace{described: map[string]*Region{}}
	g.EndRequest()
	in, c := valuecodec.Reader{Rest: export}, k.config
	c.Map, c.OnDemand = readMap(&in)
	c.Exists = func(name string) bool {
		_, open := g.described[name]
		return open || k.config.Exists(name)
	}
	g.Keyspace = &Keyspace{common: k.common, config: c, originKeyspace: g, mapSum: sumOfMap(c.Map, c.OnDemand)}
	for n := in.Uvarint(); n > 0 && in.Bad == ""; n-- {
		name, r := g.readSettings(&in)
		g.described[name] = r
	}
	for in.Rest != "" {
		g.readContent(&in)
	}
	if err := commandcodec.ReadError(&in); err != nil {
		return nil, err
	}
	return g, g.openMap()
}

// Visit moves a session that runs forwarded commands to the Keyspace of a Guest, or back.
func (k *Keyspace) Visit(s *Session) {
	if s.space != k {
		s.space = k
		s.Reset()
	}
}

// EndRequest drops the keys of the member. The map can serve its further requests for ordered regions.
func (g *OriginKeyspace) EndRequest() {
	g.elements, g.names = map[keyLocation]readResult{}, map[string][]string{}
	g.missing, g.writes = map[keyLocation]bool{}, nil
}

// Incomplete reports whether a transaction was discarded because the Export lacks a key. The Guest may be nil.
func (g *OriginKeyspace) Incomplete() bool { return g != nil && len(g.missing) > 0 }

// Missing returns the argument of Export.AddMissing.
func (g *OriginKeyspace) Missing() (b []byte) {
	for at := range g.missing {
		b = valuecodec.AppendText(valuecodec.AppendText(b, at.region), at.name)
	}
	return b
}

// Writes returns the argument of Export.Commit.
func (g *OriginKeyspace) Writes() []byte { return g.writes }

func (g *OriginKeyspace) region(name string) (*Region, error) {
	r, described := g.described[name]
	if r != nil {
		return r, nil
	}
	if described && g.config.CreateOrdered != nil {
		g.config.CreateOrdered(name)
	}
	r, err := g.home.openForOriginKeyspace(name)
	if err != nil || r.Ordered {
		return r, err
	}
	if described && r.replicated && !r.Forwarded {
		g.Unordered = true
		return r, nil
	}
	x := g.newExportedRegion(name, string(coherence.Local))
	x.undescribed = !described
	if described {
		x.conflict = fmt.Errorf("%s has Mode=%s on the primary; give all hosts the same mode", textfmt.Region(name), r.Mode())
	}
	return newRegion(Backend{Store: x}, 0), nil
}

func (k *Keyspace) openForOriginKeyspace(name string) (*Region, error) {
	k.opening.Lock()
	defer k.opening.Unlock()
	open := k.open.Load()
	if r := open.all.named(name); r != nil {
		return r, nil
	}
	if len(open.all)-len(open.regions) == maxOriginKeyspaceRegions {
		return nil, fmt.Errorf("other hosts map more than %d regions that the primary does not", maxOriginKeyspaceRegions)
	}
	open = open.clone()
	r, err := k.openStore(open, name)
	if err != nil {
		return nil, err
	}
	return r, k.publish(open)
}

// An exportedRegion is the keys that an Export has of a region. Any other key counts as absent, and as missing, so that
// one run finds many of them.
type exportedRegion struct {
	Store          // one of the primary, for its clock and its memory
	originKeyspace *OriginKeyspace
	name, mode     string
	defaults       *cache.Attributes
	outdated       string

	putRefusal, refusal error // of the member's region, for puts and for other writes
	undescribed         bool  // the member has yet to open it
	conflict            error // the member has it as ordered, and the primary has no copy of that
}

func (g *OriginKeyspace) newExportedRegion(name, mode string) *exportedRegion {
	return &exportedRegion{Store: g.home.Database(0).Base.Store, originKeyspace: g, name: name, mode: mode, defaults: &cache.DefaultAttributes}
}

// Conflict returns why the primary cannot stand in for an ordered region of a Guest, or nil.
func (r *Region) Conflict() error {
	if x, ok := r.Store.(*exportedRegion); ok {
		return x.conflict
	}
	return nil
}

func (x *exportedRegion) Name() string                  { return x.name }
func (x *exportedRegion) Mode() string                  { return x.mode }
func (x *exportedRegion) Attributes() *cache.Attributes { return x.defaults }
func (x *exportedRegion) Outdated() string              { return x.outdated }
func (x *exportedRegion) Ahead() int64                  { return x.originKeyspace.home.Database(0).Base.Ahead() }
func (x *exportedRegion) Acks() bool                    { return false }
func (x *exportedRegion) Asks() bool                    { return false }
func (x *exportedRegion) Waits() bool                   { return false }
func (x *exportedRegion) Loaded(int64) bool             { return true }
func (x *exportedRegion) Removals(string) uint64        { return 0 }
func (x *exportedRegion) Len() int                      { return len(x.Sample(0, 0)) }

func (x *exportedRegion) Get(_ int64, name string) (cache.Element, bool) {
	r, exported := x.originKeyspace.elements[keyLocation{x.name, name}]
	if !exported && len(name) <= cache.MaxKey {
		x.originKeyspace.missing[keyLocation{x.name, strings.Clone(name)}] = true
	}
	return r.element, r.found
}

func (x *exportedRegion) Sample(uint64, int) []string {
	names, exported := x.originKeyspace.names[x.name]
	if !exported {
		x.originKeyspace.missing[keyLocation{region: x.name}] = true
	}
	return slices.Clone(names)
}

// Scan returns all keys at once, which SCAN may do from any cursor.
func (x *exportedRegion) Scan(uint64, int) ([]string, uint64) { return x.Sample(0, 0), 0 }

func (x *exportedRegion) Check(c cache.Command) error {
	if x.undescribed {
		x.Get(0, escape)
	}
	if c.Op == cache.Put {
		return cmp.Or(store.Check(&c), x.conflict, x.putRefusal)
	}
	return cmp.Or(store.Check(&c), x.conflict, x.refusal)
}

// Do and Put refuse what has bypassed the draft.
func (x *exportedRegion) Do(context.Context, cache.Command) (cache.Reply, error) {
	return cache.Reply{}, errors.ErrUnsupported
}

func (x *exportedRegion) Put(context.Context, string, int, *cache.Attributes, uint64, bool) error {
	return errors.ErrUnsupported
}
