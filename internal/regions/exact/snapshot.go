// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"encoding/binary"
	"runtime"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/regions/exact/consensus"
	"lateral/internal/storage/collection"
)

// A snapshot consists of state.lastStamp, followed by effects that rebuild the state. A large
// collection, such as a job queue, is split into several effects, so that no single piece of the
// snapshot has to hold all of it.

// A snapshotCursor encodes a clone of the state piece by piece, and remembers how far it has got.
type snapshotCursor struct {
	state   *state
	begun   bool
	at      indexEntry // the next element to encode
	member  int        // position of the next member within the element, if it is a collection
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

// appendElement appends the effect that stores e. For a collection it appends only the next slice,
// of about maxBytes, and advances c.member.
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

// A snapshotLoader builds a new state from a snapshot. Commit replaces the region's state with it.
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
	if err := l.state.apply(effects, l.r.c.Attr, nil); err != nil || l.r.c.CheckFreeMemory == nil {
		return err
	}
	return l.r.c.CheckFreeMemory(l.state.weight - l.r.Memory())
}

func (l *snapshotLoader) Commit() {
	l.state.previous = nil
	l.r.mu.Lock()
	defer l.r.mu.Unlock()
	l.r.reportGrowth(l.state.weight - l.r.state.weight)
	l.r.state = l.state
	l.r.notifyLocked(cache.Event{Kind: cache.Missed})
}

// diskState adapts a Region to consensus.Stored, for the snapshots in its files. Reading and
// writing files produces no garbage, so the gcPacer is turned off.
type diskState struct{ m stateMachine }

func (s diskState) Snapshot() consensus.Source {
	return (&snapshotCursor{state: s.m.clone(), garbage: gcPacer{off: true}}).appendPiece
}

func (s diskState) Load() consensus.Loader {
	l := s.m.Load().(*snapshotLoader)
	l.garbage.off = true
	return l
}

// elementOverhead is the approximate size of an element in a snapshot, not counting its key and
// value.
const elementOverhead = 16

func (s diskState) Size() int64 {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return s.m.state.bytes + elementOverhead*int64(s.m.state.byHash.Len())
}

// A gcPacer triggers early garbage collections during a snapshot transfer. A link leaves a copy of
// each frame as garbage, and the runtime would otherwise let that garbage grow as large as the live
// heap.
type gcPacer struct {
	bytes int64
	off   bool
}

// minGarbage is the minimum number of bytes transferred between two forced collections, so small
// regions cause none.
const minGarbage = 4 << 20

// add counts transferred bytes, and starts a collection each time 1/32 of the state's size has been
// transferred. The fraction is small because the bytes are copied more than once, and because on a
// busy machine the transfer outruns the collector, so several times that amount of garbage can
// accumulate.
func (p *gcPacer) add(bytes int, stateBytes int64) {
	p.bytes += int64(bytes)
	if !p.off && p.bytes >= max(minGarbage, stateBytes/32) {
		p.bytes = 0
		go runtime.GC()
	}
}
