// SPDX-License-Identifier: Apache-2.0

package collection

// foldEvery is how many changes accumulate before Fold moves them.
const foldEvery = 1024

// Fold saves memory while an edit builds a large new collection for a database. It may be called
// after each Add or Push. A pending change takes several times the memory of a short member, so
// Fold periodically moves the changes into the collection that will be the result.
//
// Only Size, AppendOperations and Result take the moved members into account. Call Unfold before
// using the edit in any other way.
func (e *Edit) Fold() {
	if len(e.changes) < foldEvery {
		return
	}
	if e.folded == nil {
		e.folded = Empty(e.Kind()).ForkPlain()
	}
	e.folded.Perform(e)
	clear(e.changes)
	e.changes = e.changes[:0]
}

// Unfold turns the members moved by Fold back into pending changes.
func (e *Edit) Unfold() {
	if e.folded == nil {
		return
	}
	changes := make([]memberChange, 0, e.len)
	for m := range e.folded.members.all {
		changes = append(changes, memberChange{Member: e.arena.member(m.Name, m.Value)})
	}
	e.changes, e.folded = append(changes, e.changes...), nil
}

// OperationsSize estimates the length of the edit's operations.
func (e *Edit) OperationsSize() int {
	const framing = 5 // encoding overhead of a member smaller than 16 KiB
	changes := len(e.changes)
	if e.folded != nil {
		changes = e.len
	}
	return e.Size() - changes*(memberOverhead-framing) + framing
}
