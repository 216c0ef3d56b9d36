// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// Usage describes which keys use the memory of one node. Each list has the largest entries first.
type Usage struct {
	Host string `json:"-"` // display name of the node that was scanned
	// Notes is set if no host with all keys answered, and the result covers only this node's keys.
	Notes []string `json:"-"`

	Total Amount `json:"total"`
	// Scanned is the number of keys that were examined. If the node has more keys, all figures
	// except Largest are extrapolated.
	Scanned  int64      `json:"scanned"`
	Regions  []Category `json:"regions"`
	Types    []Category `json:"types"`
	Prefixes []Prefix   `json:"prefixes"`
	Largest  []LargeKey `json:"largest"`
}

// An Amount is a number of keys and the sum of their sizes, as MEMORY USAGE reports them.
type Amount struct {
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`

	LastingKeys  int64 `json:"lasting_keys"` // the keys without a TTL
	LastingBytes int64 `json:"lasting_bytes"`
}

// A Category is the memory usage of one region or one data type.
type Category struct {
	Amount
	Name string `json:"name"`
	// Size and Limit are set only for a region. Size is the memory that counts against the
	// region's limit, which includes overhead. Limit is the region's own limit, or 0.
	Size  int64 `json:"size,omitempty"`
	Limit int64 `json:"limit,omitempty"`
}

// A LargeKey is one of the largest keys.
type LargeKey struct {
	Key
	Type string `json:"type"`
	Size int64  `json:"size"`
}

// A Footprint is the type and size of one key. It mirrors store.Footprint.
type Footprint struct {
	Key     string
	Type    string
	Bytes   int64
	Expires bool
}

func (f *Footprint) amount() Amount {
	if f.Expires {
		return Amount{Keys: 1, Bytes: f.Bytes}
	}
	return Amount{1, f.Bytes, 1, f.Bytes}
}

func (a *Amount) add(b Amount) {
	a.Keys, a.Bytes = a.Keys+b.Keys, a.Bytes+b.Bytes
	a.LastingKeys, a.LastingBytes = a.LastingKeys+b.LastingKeys, a.LastingBytes+b.LastingBytes
}

func (a Amount) times(factor float64) Amount {
	scaled := func(n int64) int64 { return int64(float64(n)*factor + 0.5) }
	return Amount{scaled(a.Keys), scaled(a.Bytes), scaled(a.LastingKeys), scaled(a.LastingBytes)}
}

const (
	maxRanked  = 15      // entries per list
	maxScanned = 1 << 20 // keys, over all regions
	minScanned = 1000    // keys per region
	// the most peers that are asked in turn for their Usage, including the primary
	maxSources = 3
)

// lacksKeys reports whether a node does not hold a full replica of its databases, because it is a
// light host or forwards commands to the primary.
func lacksKeys(st *cache.Status) bool {
	return st.Order != nil && (st.Order.Relays || st.Order.Light != nil)
}

// Usage scans this node's keys in one region, or in all regions if region is "". If this node does
// not hold all keys, it asks a peer that does, and scans its own keys only if no peer answers.
func (m *Monitor) Usage(ctx context.Context, region string) (*Usage, error) {
	st := m.nodeStatus()
	q, nouns := m.newInquiry(topicUsage, &st, region), health.NounsOf(st)
	var notes []string
	if lacksKeys(&st) {
		u, peer, absent := m.usageOfPeer(ctx, &st, q)
		if u != nil {
			u.Host = nouns.Name(peer)
			return u, nil
		}
		notes = append(absent.notes(), "Neither the primary nor a replica responded, so this covers only the keys on this host.")
	}
	u, err := m.scan(ctx, m.regionsFor(q))
	if err != nil {
		return nil, err
	}
	u.Host, u.Notes = nouns.Name(m.name), notes
	return u, nil
}

// usageOfPeer asks in-sync replicas for their Usage one after another, and returns the first
// result. The primary is asked last, because it has the most work.
func (m *Monitor) usageOfPeer(ctx context.Context, st *cache.Status, q *inquiry) (u *Usage, source string, absent absences) {
	release, err := acquire(ctx, m.inquiring)
	if err != nil {
		return nil, "", nil
	}
	defer release()
	var copies, primary []peer
	for _, p := range m.peers() {
		switch h := memberListEntry(st, p.Peer); {
		case h.Primary:
			primary = append(primary, p)
		case h.State == cache.HostCurrent && !h.Witness:
			copies = append(copies, p)
		}
	}
	absent = absences{}
	for _, p := range slices.Concat(firstN(copies, maxSources-1), primary) {
		a := requireResults(askAll(ctx, []peer{p}, request{Inquiry: q}))[0]
		if a.err == nil && a.Insight.Usage != nil {
			return a.Insight.Usage.bounded(), p.Peer, nil
		}
		absent.add(p.Peer, a.err)
	}
	return nil, "", absent
}

// scan computes the Usage of the given regions on this node. Only one scan runs at a time.
func (m *Monitor) scan(ctx context.Context, regions []Region) (*Usage, error) {
	release, err := acquire(ctx, m.scanning)
	if err != nil {
		return nil, err
	}
	defer release()
	node, counters, all := m.nodeStatus(), make([]cache.RegionStatus, len(regions)), int64(0)
	for i, r := range regions {
		counters[i] = r.Counters()
		all += int64(counters[i].Elements)
	}
	u := new(Usage)
	var tops []outlineBranch
	// Divide the budget of maxScanned keys among the regions in proportion to their key counts.
	for i, r := range regions {
		if keys := int64(counters[i].Elements); keys > 0 {
			tops = largestBranches(append(tops, u.addRegion(ctx, r, keys, max(maxScanned*keys/all, minScanned))...))
			added := &u.Regions[len(u.Regions)-1]
			added.Size, added.Limit = health.SizeOf(&node, &counters[i])
		}
	}
	u.Prefixes = outline(tops)
	for _, list := range [][]Category{u.Regions, u.Types} {
		slices.SortFunc(list, func(a, b Category) int {
			return cmp.Or(cmp.Compare(b.Size, a.Size), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name))
		})
	}
	return u.bounded(), ctx.Err()
}

// addRegion scans at most limit keys of a region, adds the extrapolated totals to u, and returns
// the region's top-level prefixes. keys is the region's key count. The scan proceeds shard by
// shard, and a key's hash determines its shard, so the first keys are a representative sample.
func (u *Usage) addRegion(ctx context.Context, r Region, keys, limit int64) []outlineBranch {
	name, tree, types, factor := r.Name(), newPrefixTree(), []Category(nil), 1.0
	for f := range r.Footprints {
		if tree.root.Keys == limit || ctx.Err() != nil {
			factor = max(float64(keys)/float64(limit), 1)
			break
		}
		tree.add(cache.KeyText(f.Key), f.amount())
		types = addTo(types, f.Type, f.amount())
		u.rank(name, &f)
	}
	u.Scanned += tree.root.Keys
	u.Total.add(tree.root.times(factor))
	u.Regions = append(u.Regions, Category{Amount: tree.root.times(factor), Name: name})
	for _, t := range types {
		u.Types = addTo(u.Types, t.Name, t.times(factor))
	}
	return outlineBranch{node: tree.root, region: name, factor: factor}.below()
}

func addTo(list []Category, name string, a Amount) []Category {
	for i := range list {
		if list[i].Name == name {
			list[i].add(a)
			return list
		}
	}
	return append(list, Category{Amount: a, Name: name})
}

// rank inserts f into u.Largest if it is among the maxRanked largest keys so far.
func (u *Usage) rank(region string, f *Footprint) {
	if len(u.Largest) == maxRanked && f.Bytes <= u.Largest[maxRanked-1].Size {
		return
	}
	key := LargeKey{keyIn(region, f.Key), f.Type, f.Bytes}
	at, _ := slices.BinarySearchFunc(u.Largest, key, func(a, b LargeKey) int {
		return cmp.Or(cmp.Compare(b.Size, a.Size), bytes.Compare(a.Bytes, b.Bytes))
	})
	u.Largest = firstN(slices.Insert(u.Largest, at, key), maxRanked)
}

// bounded truncates u's lists to the lengths that are displayed, and returns u.
func (u *Usage) bounded() *Usage {
	u.Regions, u.Types, u.Largest = firstN(u.Regions, maxRanked), firstN(u.Types, maxRanked), firstN(u.Largest, maxRanked)
	u.Prefixes = firstN(u.Prefixes, maxPrefixes)
	return u
}
