// SPDX-License-Identifier: Apache-2.0

package collection

// foldEvery is how many changes Fold lets gather.
const foldEvery = 1024

// Fold may follow each Add or Push to a replacement. It moves the changes to the plain collection that will be the
// result, because a change takes several times the memory of a short member. Only Size, AppendOperations and Result
// know of that collection, so any other use of the edit must follow Unfold.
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

// Unfold undoes Fold.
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
	const framing = 5 // of a member below 16 KiB
	changes := len(e.changes)
	if e.folded != nil {
		changes = e.len
	}
	return e.Size() - changes*(memberOverhead-framing) + framing
}
