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

// A snapshot is state.lastStamp and then effects that build the state. A large collection, such as a
// job queue, takes several effects, so that no piece has to hold it.

// A snapshotCursor is a position in a state that no longer changes.
type snapshotCursor struct {
	state   *state
	begun   bool
	at      indexEntry // the next element
	member  int        // the position in it, if it is a collection
	scratch []byte
	garbage gcPacer
}

func (m stateMachine) Snapshot() consensus.Source {
	return (&snapshotCursor{state: m.clone()}).appendPiece
}

func (c *snapshotCursor) appendPiece(b []byte) (_ []byte, more bool) {
	start, end := len(b), len(b)+consensus.PieceBytes
	if !c.begun {
		b, c.begun = binary.AppendUvarint(b, c.state.lastStamp), true
	}
	c.state.byHash.Ascend(c.at, func(e indexEntry) bool {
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
func (c *snapshotCursor) appendElement(b []byte, e cache.Element, maxBytes int) []byte {
	held, ok := e.Value.Held.(*collection.Collection)
	if !ok {
		return appendEffect(b, effectPlain, cache.Put, e)
	}
	kind := uint64(effectDelta)
	if c.member == 0 {
		kind = effectPlain
	}
	var slice *collection.Delta
	slice, c.member = held.Slice(c.member, maxBytes)
	c.scratch = slice.Append(c.scratch[:0])
	e.Value = cache.Value{Bytes: borrow.String(c.scratch), Form: cache.FormCollection}
	return appendEffect(b, kind, cache.Put, e)
}

// A snapshotLoader builds the state that replaces that of a region.
type snapshotLoader struct {
	r       *Region
	state   *state
	begun   bool
	garbage gcPacer
}

func (m stateMachine) Load() consensus.Loader {
	s := newState()
	s.previous, s.weigh = m.clone(), m.c.Weigh
	return &snapshotLoader{r: m.Region, state: s}
}

func (l *snapshotLoader) Add(pieces []byte) error {
	l.garbage.add(len(pieces), l.state.bytes)
	effects := borrow.String(pieces)
	if !l.begun {
		r := valuecodec.Reader{Rest: effects}
		l.state.lastStamp = r.Uvarint64()
		effects = r.Rest
		l.begun = true
	}
	if err := l.state.apply(effects, l.r.c.Attr, nil); err != nil || l.r.c.Room == nil {
		return err
	}
	return l.r.c.Room(l.state.weight - l.r.Memory())
}

func (l *snapshotLoader) Commit() {
	l.state.previous = nil
	l.r.mu.Lock()
	defer l.r.mu.Unlock()
	l.r.reportGrowth(l.state.weight - l.r.state.weight)
	l.r.state = l.state
	l.r.notifyLocked(cache.Event{Kind: cache.Missed})
}

// diskState is a Region as its files use it. They leave no garbage behind, and so need no pacer.
type diskState struct{ m stateMachine }

func (s diskState) Snapshot() consensus.Source {
	return (&snapshotCursor{state: s.m.clone(), garbage: gcPacer{off: true}}).appendPiece
}

func (s diskState) Load() consensus.Loader {
	l := s.m.Load().(*snapshotLoader)
	l.garbage.off = true
	return l
}

// elementOverhead is about what an element takes in a snapshot beside its key and value.
const elementOverhead = 16

func (s diskState) Size() int64 {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return s.m.state.bytes + elementOverhead*int64(s.m.state.byHash.Len())
}

// A gcPacer collects the garbage of a transfer early. A link leaves a copy of each frame behind, and
// the runtime would let these grow to the size of the heap.
type gcPacer struct {
	bytes int64
	off   bool
}

// minGarbage spares small regions any extra collection.
const minGarbage = 4 << 20

// add counts transferred bytes, and starts a collection for each 32nd of the state, as a leaf is one more copy.
// On a busy machine the transfer outruns a collection, so several times that may gather.
func (p *gcPacer) add(bytes int, stateBytes int64) {
	p.bytes += int64(bytes)
	if !p.off && p.bytes >= max(minGarbage, stateBytes/32) {
		p.bytes = 0
		go runtime.GC()
	}
}
