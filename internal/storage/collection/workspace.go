// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/slab"
)

// A Workspace has the memory for collections and edits that are soon thrown away, as those of a transaction are: its
// commit repeats the changes on the originals. Nothing that it has returned is valid after Reset.
type Workspace struct {
	edits       []*Edit // those in use; the others follow up to the capacity
	unpackers   slab.Slab[Unpacker]
	collections slab.Slab[Collection]
	nodes       slab.Slab[node]
	children    slab.Slab[child]
	bytes       slab.Slab[byte]
}

// NewWorkspace returns one for a few dozen commands. Further ones use the heap.
func NewWorkspace() *Workspace {
	const commands = 32
	w := &Workspace{
		edits:       make([]*Edit, commands),
		unpackers:   slab.Of[Unpacker](commands),
		collections: slab.Of[Collection](commands),
		nodes:       slab.Of[node](2 * commands),
		children:    slab.Of[child](commands * maxChildren / 2),
		bytes:       slab.Of[byte](8 * maxLeafBytes),
	}
	for i := range w.edits {
		w.edits[i] = new(Edit)
	}
	w.edits = w.edits[:0]
	return w
}

// Reset makes all its memory available again.
func (w *Workspace) Reset() {
	for _, e := range w.edits {
		changes := e.changes
		e.End()
		e.arena.reset()
		if cap(changes) <= fewChanges {
			clear(changes[:cap(changes)])
			e.changes = changes[:0]
		}
	}
	w.edits = w.edits[:0]
	w.unpackers.Reset()
	w.collections.Reset()
	w.nodes.Reset()
	w.children.Reset()
	borrow.Release(w.bytes.Rewind())
}

// Edit is Collection.Edit. The Workspace may be nil.
func (w *Workspace) Edit(c *Collection) *Edit {
	if w == nil || len(w.edits) == cap(w.edits) {
		return c.Edit()
	}
	w.edits = w.edits[:len(w.edits)+1]
	e := w.edits[len(w.edits)-1]
	e.base, e.len, e.bytes = c, c.Len(), c.bytes
	e.temporary = true
	return e
}

// Clone returns a copy of a text.
func (w *Workspace) Clone(text string) string {
	return view(append(w.bytes.Take(len(text))[:0], text...))
}

// Unpack is Unpacker.Read.
func (w *Workspace) Unpack(packed string, s cache.Stamp) *Collection {
	return w.unpackers.New().Read(packed, s)
}

// ForkPlain is Collection.ForkPlain.
func (w *Workspace) ForkPlain(c *Collection) *Collection {
	if !c.plain {
		return c.ForkPlain()
	}
	fork := w.collections.New()
	*fork = *c
	fork.owner = newOwner()
	fork.members.workspace, fork.index.workspace = w, w
	return fork
}

// copyOf returns a node that can be changed. A leaf has room for a short member.
func (w *Workspace) copyOf(n *node) *node {
	const room = 128
	own := w.nodes.New()
	*own = *n
	if n.children != nil {
		own.children = append(w.children.Take(len(n.children))[:0], n.children...)
		return own
	}
	own.data = append(w.bytes.Take(len(n.data) + room)[:0], n.data...)
	own.long, own.reused = slices.Clone(n.long), true
	return own
}
