// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// A Source is the element whose value is copied by a put such as COPY. The log then refers to the
// source instead of repeating its value, and a copied collection shares its tree leaves with the
// original. In a database, no other write may run between reading the source and the put.
type Source struct {
	From    *Dataset
	Element cache.Element
}

// Value wraps the source as the value of a put, with the form changelog.FormCopy.
func (s *Source) Value() cache.Value { return cache.Value{Held: s, Form: changelog.FormCopy} }

// Copy returns the value to store at the destination key, which is written with the given stamp.
func (s *Source) Copy(stamp cache.Stamp) cache.Value {
	members, ok := s.Element.Value.Held.(*collection.Collection)
	if !ok {
		return s.Element.Value
	}
	members = members.ForkPlain()
	members.Restamp(stamp)
	return members.Value()
}

// Effect returns the log encoding of the copy (changelog.FormCopy): the source's dataset name, key
// and stamp.
func (s *Source) Effect() string {
	b := valuecodec.AppendText(valuecodec.AppendText(nil, s.From.Name), s.Element.Key)
	return string(valuecodec.AppendStamp(b, s.Element.Stamp))
}

// Copies lets the datasets of a node find each other, so that a COPY can be logged as a reference
// to its source key.
//
// That is a problem for an export, which may read the destination before the COPY, and the source
// after it has been overwritten. Neither the export nor the log would then have the copied value. A
// Pass therefore tracks the destinations, and reads them again at the end of the export.
type Copies struct {
	Dataset func(name string) *Dataset // returns nil if the node has no such dataset

	mu     sync.Mutex // taken before the lock of a shard
	passes []*Pass
}

// A Pass records the destination keys of all copies made during an export of several datasets.
type Pass struct {
	copies *Copies
	copied map[datasetKey]bool
}

type datasetKey struct {
	dataset *Dataset
	key     string
}

// find decodes the result of Source.Effect and returns the source, or nil if this node does not
// hold that exact version.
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

// NoteCopy records key as the destination of a COPY, so that any running export reads it again (see
// Pass). Call it after the put and before the source is written again, with no shard lock held.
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

// Begin starts a Pass. Call it before the exports, and call Pass.Close after them.
func (cs *Copies) Begin() *Pass {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	p := &Pass{cs, map[datasetKey]bool{}}
	cs.passes = append(cs.passes, p)
	return p
}

// Close ends the pass and returns the current elements of the recorded destinations, sorted by
// dataset and key. A second call returns nothing.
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
