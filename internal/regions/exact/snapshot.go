// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"encoding/binary"
	"runtime"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/regions/exact/consensus"
	"lateral/internal/storage/collection"
)

// A snapshot is state.last and then effects that build the state. A large collection, such as a
// job queue, takes several effects, so that no piece has to hold it.

// A cursor is a position in a state that no longer changes.
type cursor struct {
	state   *state
	begun   bool
	at      entry // the next element
	member  int   // the position in it, if it is a collection
	scratch []byte
	garbage pacer
}

func (m machine) Snapshot() consensus.Source { return (&cursor{state: m.clone()}).appendPiece }

func (c *cursor) appendPiece(b []byte) (_ []byte, more bool) {
	start, end := len(b), len(b)+consensus.PieceBytes
	if !c.begun {
		b, c.begun = binary.AppendUvarint(b, c.state.last), true
	}
	c.state.byHash.Ascend(c.at, func(e entry) bool {
		c.at, more = e, len(b) >= end
		if !more {
			b = c.appendElement(b, *e.Element, end-len(b))
			more = c.member != 0
		}
		return !more
	})
	c.garbage.add(len(b)-start, c.state.bytes)
	return b, more
}

// appendElement appends an element, or about room bytes of a collection.
func (c *cursor) appendElement(b []byte, e cache.Element, room int) []byte {
	held, ok := e.Value.Held.(*collection.Collection)
	if !ok {
		return appendEffect(b, effectPlain, cache.Put, e)
	}
	kind := uint64(effectDelta)
	if c.member == 0 {
		kind = effectPlain
	}
	var slice *collection.Delta
	slice, c.member = held.Slice(c.member, room)
	c.scratch = slice.Append(c.scratch[:0])
	e.Value = cache.Value{Bytes: borrow.String(c.scratch), Form: cache.FormCollection}
	return appendEffect(b, kind, cache.Put, e)
}

// A loader builds the state that replaces that of a region.
type loader struct {
	r       *Region
	state   *state
	begun   bool
	garbage pacer
}

func (m machine) Load() consensus.Loader {
	s := newState()
	s.former, s.weigh = m.clone(), m.c.Weigh
	return &loader{r: m.Region, state: s}
}

func (l *loader) Add(pieces []byte) error {
	l.garbage.add(len(pieces), l.state.bytes)
	effects := borrow.String(pieces)
	if !l.begun {
		r := valuecodec.Reader{Rest: effects}
		l.state.last = r.Uvarint64()
		effects = r.Rest
		l.begun = true
	}
	if err := l.state.apply(effects, l.r.c.Attr, nil); err != nil || l.r.c.Room == nil {
		return err
	}
	return l.r.c.Room(l.state.weight - l.r.Memory())
}

func (l *loader) Commit() {
	l.state.former = nil
	l.r.mu.Lock()
	defer l.r.mu.Unlock()
	l.r.grown(l.state.weight - l.r.state.weight)
	l.r.state = l.state
	l.r.notifyLocked(cache.Event{Kind: cache.Missed})
}

// stored is a Region as its files use it. They leave no garbage behind, and so need no pacer.
type stored struct{ m machine }

func (s stored) Snapshot() consensus.Source {
	return (&cursor{state: s.m.clone(), garbage: pacer{off: true}}).appendPiece
}

func (s stored) Load() consensus.Loader {
	l := s.m.Load().(*loader)
	l.garbage.off = true
	return l
}

// elementOverhead is about what an element takes in a snapshot beside its key and value.
const elementOverhead = 16

func (s stored) Size() int64 {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return s.m.state.bytes + elementOverhead*int64(s.m.state.byHash.Len())
}

// A pacer collects the garbage of a transfer early. A link leaves a copy of each frame behind, and
// the runtime would let these grow to the size of the heap.
type pacer struct {
	bytes int64
	off   bool
}

// minGarbage spares small regions any extra collection.
const minGarbage = 4 << 20

// add counts transferred bytes, and starts a collection for each 32nd of the state, as a leaf is one more copy.
// On a busy machine the transfer outruns a collection, so several times that may gather.
func (p *pacer) add(bytes int, stateBytes int64) {
	p.bytes += int64(bytes)
	if !p.off && p.bytes >= max(minGarbage, stateBytes/32) {
		p.bytes = 0
		go runtime.GC()
	}
}
