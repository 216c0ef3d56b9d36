// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"encoding/binary"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/collection"
	"lateral/internal/consensus"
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
}

func (m machine) Snapshot() consensus.Source { return (&cursor{state: m.clone()}).appendPiece }

func (c *cursor) appendPiece(b []byte) (_ []byte, more bool) {
	end := len(b) + consensus.PieceBytes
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
	e.Value = cache.Value{Bytes: text(c.scratch), Form: cache.FormCollection}
	return appendEffect(b, kind, cache.Put, e)
}

// A loader builds the state that replaces that of a region.
type loader struct {
	r     *Region
	state *state
	begun bool
}

func (m machine) Load() consensus.Loader {
	s := newState()
	s.former = m.clone()
	return &loader{r: m.Region, state: s}
}

func (l *loader) Add(pieces []byte) error {
	effects := text(pieces)
	if !l.begun {
		l.state.last, effects, _ = changelog.Uvarint(effects)
		l.begun = true
	}
	return l.state.apply(effects, l.r.c.Attr, nil)
}

func (l *loader) Commit() {
	l.state.former = nil
	l.r.mu.Lock()
	defer l.r.mu.Unlock()
	l.r.state = l.state
	l.r.notifyLocked(cache.Event{Kind: cache.Missed})
}
