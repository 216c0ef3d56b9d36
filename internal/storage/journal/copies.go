// SPDX-License-Identifier: Apache-2.0

package journal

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
// its leaves. In a database no other write may run between the read and the put.
type Source struct {
	From    *Dataset
	Element cache.Element
}

// Value returns the source as the value of a Put.
func (s *Source) Value() cache.Value { return cache.Value{Held: s, Form: changelog.FormCopy} }

// Copy returns the value for the destination, which is written at a stamp.
func (s *Source) Copy(stamp cache.Stamp) cache.Value {
	members, ok := s.Element.Value.Held.(*collection.Collection)
	if !ok {
		return s.Element.Value
	}
	members = members.ForkPlain()
	members.Restamp(stamp)
	return members.Value()
}

// Effect returns the bytes of changelog.FormCopy.
func (s *Source) Effect() string {
	b := valuecodec.AppendText(valuecodec.AppendText(nil, s.From.Name), s.Element.Key)
	return string(valuecodec.AppendStamp(b, s.Element.Stamp))
}

// SourceOf returns the element whose value a record copies, if it does.
func SourceOf(c *cache.Change) (region, key string, copies bool) {
	if c.Op != cache.Put || c.Element.Value.Form != changelog.FormCopy {
		return "", "", false
	}
	in := valuecodec.Reader{Rest: c.Element.Value.Bytes}
	return in.Text(), in.Text(), true
}

// Copies connects the datasets of a node, for the puts that have a Source.
//
// An export may see the destination before such a put and the source after its next write. The log could then not
// repeat the put. So a Pass ends by reading those destinations again.
type Copies struct {
	Dataset func(name string) *Dataset // nil if the node has none with the name

	mu     sync.Mutex // taken before the lock of a shard
	passes []*Pass
}

// A Pass is an export of several datasets. It has the destinations of the copies since its beginning.
type Pass struct {
	copies *Copies
	copied map[datasetKey]bool
}

type datasetKey struct {
	dataset *Dataset
	key     string
}

// find returns the source that an effect names, or nil if this node lacks that version.
func (cs *Copies) find(effect string) *Source {
	in := valuecodec.Reader{Rest: effect}
	name, key, stamp := in.Text(), in.Text(), in.Stamp()
	if cs == nil || in.Bad != "" {
		return nil
	}
	d := cs.Dataset(name)
	if d == nil {
		return nil
	}
	rec, found := d.Table.Lookup(key)
	if !found {
		rec.Element, found = d.History.OnDisk(key)
	}
	var err error
	rec.Value, err = Decoded(&rec.Element)
	if !found || err != nil || rec.State != cache.Live || rec.Stamp != stamp {
		return nil
	}
	return &Source{d, rec.Element}
}

// NoteCopy follows a put with a Source, under no lock, before the next write of the source.
func (d *Dataset) NoteCopy(key string) {
	cs := d.Copies
	if cs == nil {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, p := range cs.passes {
		p.copied[datasetKey{d, strings.Clone(key)}] = true
	}
}

// Begin precedes the exports of a pass. Close must follow.
func (cs *Copies) Begin() *Pass {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	p := &Pass{cs, map[datasetKey]bool{}}
	cs.passes = append(cs.passes, p)
	return p
}

// Close returns what the destinations hold, by dataset. A second call returns nothing.
func (p *Pass) Close() (copied []Source) {
	p.copies.mu.Lock()
	defer p.copies.mu.Unlock()
	p.copies.passes = slices.DeleteFunc(p.copies.passes, func(other *Pass) bool { return other == p })
	for at := range p.copied {
		rec, found := at.dataset.Table.Lookup(at.key)
		if found && rec.State == cache.Live && rec.Shared == at.dataset.Shared {
			copied = append(copied, Source{at.dataset, rec.Element})
		}
	}
	clear(p.copied)
	slices.SortFunc(copied, func(a, b Source) int {
		return cmp.Or(strings.Compare(a.From.Name, b.From.Name), strings.Compare(a.Element.Key, b.Element.Key))
	})
	return copied
}
