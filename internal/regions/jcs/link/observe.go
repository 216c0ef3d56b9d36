// SPDX-License-Identifier: Apache-2.0

package link

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// Limits on the statistics that a listen-only endpoint keeps.
const (
	// maxSources is the number of Java nodes tracked. A restarted process counts as a new node.
	maxSources = 512
	// maxTallies is the number of (node, region) pairs with their own counters, which take about 2
	// MB. Further regions are counted under the region name "".
	maxTallies = 1 << 14
)

// rateTime is the time over which a rate is averaged.
const rateTime = time.Minute

// errObserver rejects a connection from a Lateral node that mistakes this observer for a mesh
// member.
var errObserver = errors.New("it opens the mesh's protocol, and this endpoint only listens to Java nodes (ListenOnly): it is not a member")

// An observer records what Java nodes send to a listen-only endpoint (Config.ListenOnly). It is
// safe for concurrent use.
type observer struct {
	mu      sync.Mutex // guards what follows
	sources map[int64]*observedNode
	tallies int // total number of regionTally values in sources
	keys    keyTable
}

// An observedNode holds the statistics of one Java node, which is identified by its requester ID.
type observedNode struct {
	id      int64
	gen     *jcs.Generation
	from    string // address of its last message
	since   time.Time
	latest  time.Time
	regions map[string]*regionTally // by region
}

// A regionTally counts the messages that one node has sent for one region.
type regionTally struct {
	puts, removes, clears, questions, bytes uint64
	rate                                    rateMeter
	last                                    time.Time
}

// A rateMeter measures an exponentially weighted event rate over about rateTime, like a load
// average.
type rateMeter struct {
	// sum is the decayed event count at the time m.at. Each event contributes exp(-age/rateTime).
	sum   float64
	at    time.Time
	since time.Time
}

func (m *rateMeter) tick(now time.Time) {
	if m.since.IsZero() {
		m.since, m.at = now, now
	}
	m.sum = m.sum*math.Exp(-float64(now.Sub(m.at))/float64(rateTime)) + 1
	m.at = now
}

// perSecond returns the rate. A meter younger than a second counts as one second old.
func (m *rateMeter) perSecond(now time.Time) float64 {
	if m.since.IsZero() {
		return 0
	}
	age := max(now.Sub(m.since), time.Second)
	sum := m.sum * math.Exp(-float64(now.Sub(m.at))/float64(rateTime))
	return sum / (rateTime.Seconds() * (1 - math.Exp(-float64(age)/float64(rateTime))))
}

// record counts a message from the given remote address. A request may not identify its sender, so
// the argument id gives the sender's ID from earlier messages on the same connection.
func (o *observer) record(m *jcs.Message, from string, id int64) {
	if m.Requester != 0 {
		id = m.Requester
	}
	if id == 0 {
		return // the node has sent only requests so far, so its ID is unknown
	}
	w, key := parseChange(m) // decodes the value, so do it before locking
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.sourceLocked(id, now)
	s.gen, s.from, s.latest = m.Gen, from, now
	t := o.tallyLocked(s, m.Region)
	t.last = now
	t.rate.tick(now)
	w.source, w.at = id, now
	switch {
	case m.Op.IsRequest():
		t.questions++
	case m.Op == jcs.Update:
		t.puts++
		t.bytes += w.size
	case m.Op == jcs.RemoveAll:
		t.clears++
	default:
		t.removes++
	}
	if w.scope != scopeNone {
		o.keys.note(m.Region, key, w)
	}
}

// sourceLocked returns the record for a requester ID, creating it if needed. If the table is full,
// it evicts the node that has been silent the longest.
func (o *observer) sourceLocked(id int64, now time.Time) *observedNode {
	s := o.sources[id]
	if s != nil {
		return s
	}
	if len(o.sources) >= maxSources {
		var oldest *observedNode
		for _, x := range o.sources {
			if oldest == nil || x.latest.Before(oldest.latest) {
				oldest = x
			}
		}
		o.tallies -= len(oldest.regions)
		delete(o.sources, oldest.id)
	}
	s = &observedNode{id: id, since: now, regions: map[string]*regionTally{}}
	o.sources[id] = s
	return s
}

func (o *observer) tallyLocked(s *observedNode, region string) *regionTally {
	if len(region) > cache.MaxRegion {
		region = ""
	}
	t := s.regions[region]
	if t == nil && o.tallies >= maxTallies {
		if region = ""; s.regions[region] != nil {
			return s.regions[region]
		}
	}
	if t == nil {
		t = &regionTally{}
		s.regions[region] = t
		o.tallies++
	}
	return t
}

// status returns a summary of what was recorded. addr supplies the address to display for each
// node.
func (o *observer) status(addr func(id int64, from string) string) *cache.Observed {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	out := &cache.Observed{Nodes: []cache.ObservedNode{}}
	for _, s := range o.sources {
		n := cache.ObservedNode{ID: requesterText(s.id), Addr: addr(s.id, s.from), Generation: s.gen.Family, Lateral: jcs.IsLateral(s.id), Since: s.since, Regions: []cache.ObservedRegion{}}
		for name, t := range s.regions {
			n.Regions = append(n.Regions, cache.ObservedRegion{Region: name, Puts: t.puts, Removes: t.removes, Clears: t.clears, Questions: t.questions,
				Bytes: t.bytes, PerSecond: t.rate.perSecond(now), Last: t.last})
		}
		slices.SortFunc(n.Regions, func(a, b cache.ObservedRegion) int { return cmp.Compare(a.Region, b.Region) })
		out.Nodes = append(out.Nodes, n)
	}
	slices.SortFunc(out.Nodes, func(a, b cache.ObservedNode) int { return cmp.Or(cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.ID, b.ID)) })
	o.keys.count(now, out, o.namedLocked(addr))
	return out
}

// crossings returns how often conflicting writes to a key overlapped in transit. It returns 0 if o
// is nil.
func (o *observer) crossings() int64 {
	if o == nil {
		return 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.keys.crossings
}

// requesterText formats a requester id.
func requesterText(id int64) string { return fmt.Sprintf("%016x", uint64(id)) }

// Observed returns statistics on what Java nodes have sent, or nil without ListenOnly.
func (l *Links) Observed() *cache.Observed {
	if l.observer == nil {
		return nil
	}
	return l.observer.status(l.namer())
}

// Disputes returns the keys of a region to which Java nodes wrote different values. An empty region
// selects all regions.
//
// Keys whose writes overlapped in transit ("crossed") come first, then keys that were written one
// after the other ("in turn"), each newest first. The list has at most cache.MaxDifferences
// entries, but crossed and inTurn count all such keys.
func (l *Links) Disputes(region string) (list []cache.Dispute, crossed, inTurn int) {
	if l.observer == nil {
		return nil, 0, 0
	}
	name := l.namer()
	l.observer.mu.Lock()
	defer l.observer.mu.Unlock()
	return l.observer.keys.list(time.Now(), region, l.observer.namedLocked(name))
}

// namedLocked returns a function that maps a requester ID to the node's address, or to the
// formatted ID if the node has been evicted. The function must be called with o.mu held.
func (o *observer) namedLocked(addr func(id int64, from string) string) func(id int64) string {
	return func(id int64) string {
		if s := o.sources[id]; s != nil {
			return addr(id, s.from)
		}
		return requesterText(id)
	}
}

// namer returns a function that chooses the address to display for a Java node. It prefers the
// listening address from the node's discovery datagrams, and falls back to the remote address of
// the node's connection. JCS 1.3 nodes get the fallback, because the ID in their datagrams differs
// from the ID on their connections.
func (l *Links) namer() func(id int64, from string) string {
	at := map[int64]string{}
	for _, p := range l.list() {
		at[p.id()] = p.addr
	}
	return func(id int64, from string) string { return cmp.Or(at[id], from) }
}
