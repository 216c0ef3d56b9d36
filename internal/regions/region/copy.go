// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// A Source is an element whose value a put copies. The log then names the element, and a collection shares
// its leaves. In an ordered region no other write may run between the read and the put.
type Source struct {
	Region  *Region
	Element cache.Element
}

// CopiesFrom reports whether a put in the region may have a Source with a value of another.
func (r *Region) CopiesFrom(other *Region, v *cache.Value) bool {
	size := v.Size()
	if size < minPatched || v.Form == cache.FormHash || r.settings.Copies != other.settings.Copies {
		return false
	}
	return r.SequentialFor(size) && other.SequentialFor(size) && r.mode == other.mode
}

// Shares reports whether all copies of the region hold what this one has under a key.
func (r *Region) Shares(key string) bool {
	rec, found := r.mem.Lookup(key)
	return found && rec.Shared == r.mode.Replicated()
}

// Value returns the source as the value of a Put.
func (s *Source) Value() cache.Value { return cache.Value{Held: s, Form: changelog.FormCopy} }

func (s *Source) value() cache.Value {
	if members, ok := s.Element.Value.Held.(*collection.Collection); ok {
		return members.ForkPlain().Value()
	}
	return s.Element.Value
}

func (s *Source) effect(to *Region) effect {
	b := valuecodec.AppendText(valuecodec.AppendText(nil, s.Region.Name()), s.Element.Key)
	b = valuecodec.AppendStamp(b, s.Element.Stamp)
	return effect{form: changelog.FormCopy, bytes: string(b), standalone: to.settings.Copies == nil || s.Region.journal == nil}
}

// SourceOf returns the element whose value a record copies, if it does.
func SourceOf(c *cache.Change) (region, key string, copies bool) {
	if c.Op != cache.Put || c.Element.Value.Form != changelog.FormCopy {
		return "", "", false
	}
	in := valuecodec.Reader{Rest: c.Element.Value.Bytes}
	return in.Text(), in.Text(), true
}

// Copies connects the regions of a node, for the puts that have a Source.
//
// A pass over the keys, for a snapshot or a refill, may see the destination before such a put and the source
// after its next write. The log could then not repeat the put. So a pass ends by reading those destinations again.
type Copies struct {
	Region func(name string) *Region // nil if the node has none with the name

	mu     sync.Mutex // taken before the lock of a shard
	passes []*Pass
}

// A Pass has the destinations of the copies since its beginning.
type Pass struct {
	of     *Copies
	copied map[location]bool
}

type location struct {
	region *Region
	key    string
}

// find returns the source that an effect names, or nil if this node lacks that version.
func (cs *Copies) find(effect string) *Source {
	in := valuecodec.Reader{Rest: effect}
	name, key, stamp := in.Text(), in.Text(), in.Stamp()
	if cs == nil || in.Bad != "" {
		return nil
	}
	r := cs.Region(name)
	if r == nil {
		return nil
	}
	rec, found := r.mem.Lookup(key)
	if !found {
		rec.Element, found = r.diskCopy(key)
	}
	var err error
	rec.Value, err = decoded(&rec.Element)
	if !found || err != nil || rec.State != cache.Live || rec.Stamp != stamp {
		return nil
	}
	return &Source{r, rec.Element}
}

// note follows a put with a Source, under no lock, before the next write of the source.
func (cs *Copies) note(r *Region, key string) {
	if cs == nil {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, p := range cs.passes {
		p.copied[location{r, strings.Clone(key)}] = true
	}
}

// Begin precedes a pass over all regions. End must follow.
func (cs *Copies) Begin() *Pass {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	p := &Pass{cs, map[location]bool{}}
	cs.passes = append(cs.passes, p)
	return p
}

// End returns what the destinations hold, by region. A second call returns nothing.
func (p *Pass) End() (copied []Source) {
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	p.of.passes = slices.DeleteFunc(p.of.passes, func(other *Pass) bool { return other == p })
	for at := range p.copied {
		rec, found := at.region.mem.Lookup(at.key)
		if found && rec.State == cache.Live && rec.Shared == at.region.mode.Replicated() {
			copied = append(copied, Source{at.region, rec.Element})
		}
	}
	clear(p.copied)
	slices.SortFunc(copied, func(a, b Source) int {
		return cmp.Or(strings.Compare(a.Region.Name(), b.Region.Name()), strings.Compare(a.Element.Key, b.Element.Key))
	})
	return copied
}

// AppendTo is Region.Snapshot for one element.
func (s *Source) AppendTo(to Journal, flush func() error) error {
	return s.Region.appendElement(to, s.Element, flush)
}

// secureCopy journals the value of a copy if its source has been written meanwhile, perhaps before it in the journal.
// Only the other APIs of a local region can do that.
func (r *Region) secureCopy(s *Source, key string) {
	if r.journal == nil || r.settings.Ordered {
		return
	}
	if source, _ := s.Region.mem.Lookup(s.Element.Key); source.Stamp == s.Element.Stamp {
		return
	}
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	if rec, found := r.mem.Peek(key, hash); found {
		r.journalWhole(rec.Element)
	}
}

func (r *Region) journalWhole(e cache.Element) {
	r.parts.sending.Lock()
	defer r.parts.sending.Unlock()
	r.appendElement(r.journal.to, e, noFlush)
}
