// SPDX-License-Identifier: Apache-2.0

package script

import "slices"

// This file keeps the variables of a library between calls.
//
// The variables exist once, on the primary. A function that can reach a variable which any call may
// change must therefore run there, even if it only reads the variable. All other functions see only
// what the top level has built, and run on any host.
//
// A transaction may be discarded and repeated, for example after a key was fetched from a tier. A
// journal undoes the changes of the discarded run, so that each call takes effect once.

// A variableUse records what the functions that have captured a local variable do with it.
type variableUse struct {
	assigned bool
	// exposed is true if a function uses the value for more than reading its fields or its length.
	// If the value is a table, some code may then write to it.
	exposed bool
}

// reachVariables reports for each callback whether it can reach a variable or table that a call may
// change. It errs towards true: a table within another table, or with a metatable, always counts as
// changeable.
func reachVariables(callbacks []value) []bool {
	// Walk all objects that the callbacks can reach, and note who refers to each.
	referrers := map[*object][]*object{}
	var pending []value
	var changeable []*object
	refer := func(from *object, v value, exposed bool) {
		if v.table() == nil && v.function() == nil {
			return
		}
		if referrers[v.ref] == nil {
			pending = append(pending, v)
		}
		referrers[v.ref] = append(referrers[v.ref], from)
		if t := v.table(); t != nil && (exposed || t.meta != nil) {
			changeable = append(changeable, v.ref)
		}
	}
	for _, callback := range callbacks {
		refer(callback.ref, callback, false)
	}
	for i := 0; i < len(pending); i++ {
		from := pending[i].ref
		if t := pending[i].table(); t != nil {
			t.eachReference(func(v value) { refer(from, v, true) })
			continue
		}
		for slot, u := range from.function.upvalues {
			use := from.function.proto.upvalues[slot].use
			refer(from, u.closed, use.exposed)
			if use.assigned {
				changeable = append(changeable, from)
			}
		}
	}
	// Follow the references backwards from the changeable objects.
	reaches := map[*object]bool{}
	for i := 0; i < len(changeable); i++ {
		if o := changeable[i]; !reaches[o] {
			reaches[o], changeable = true, append(changeable, referrers[o]...)
		}
	}
	result := make([]bool, len(callbacks))
	for i, callback := range callbacks {
		result[i] = reaches[callback.ref]
	}
	return result
}

// eachReference calls visit with the table's keys, values and metatable.
func (t *table) eachReference(visit func(value)) {
	for key, v := range t.all {
		visit(key)
		visit(v)
	}
	if t.meta != nil {
		visit(t.meta.value())
	}
}

// libraryVariables is the one instance of a library that calls may change. Host.UseVariables grants
// exclusive access to it.
type libraryVariables struct {
	instance *libraryInstance // nil before the first call
	epoch    uint64           // the result of Host.UseVariables when instance was built
	journal  *journal
}

// callbackWithVariables returns the run's function in the instance whose variables are kept.
func (r *Run) callbackWithVariables() (value, *luaError) {
	l, kept := r.state, &r.s.library.variables
	epoch, err := r.host.UseVariables(func(keep bool) { kept.journal.end(keep) })
	if err != nil {
		l.meter.abortErr = err
		return value{}, new(luaError)
	}
	// Another host may have been the primary since the last call, and has then made changes that
	// this instance lacks. Start over, as every new primary does.
	if kept.instance == nil || kept.epoch != epoch {
		fresh, thrown := l.instantiate(r.s.library, discardLog)
		if thrown != nil {
			return value{}, thrown
		}
		*kept = libraryVariables{instance: fresh, epoch: epoch, journal: new(journal)}
		kept.journal.watch(slices.Clone(fresh.callbacks))
	}
	// Any object of this run, including its arguments, may end up in a variable.
	l.keepsObjects = true
	l.stopRecycling()
	return kept.instance.callbacks[r.s.index], nil
}

// A journal holds the values that the running transaction has overwritten in a library's variables.
// It watches the tables and upvalues that existed before that transaction. Newer objects need no
// journal, because a rollback makes them unreachable.
type journal struct {
	fields     map[tableField]value
	metatables map[*table]*table
	upvalues   map[*upvalue]value
}

type tableField struct {
	table *table
	key   value
}

// keepFirst stores old under key, unless the journal already has an earlier value.
func keepFirst[K comparable, V any](m *map[K]V, key K, old V) {
	if *m == nil {
		*m = map[K]V{}
	}
	if _, known := (*m)[key]; !known {
		(*m)[key] = old
	}
}

// beforeWrite must be called before t[key] changes.
func (t *table) beforeWrite(key value) {
	t.changed = true
	if t.journal != nil {
		keepFirst(&t.journal.fields, tableField{t, key}, t.get(key))
	}
}

// beforeShift must be called before the items from first to last change places.
func (t *table) beforeShift(first, last int) {
	for i := first; t.journal != nil && i <= last; i++ {
		t.beforeWrite(number(i))
	}
}

// end finishes a transaction. If keep is true, it starts to watch the objects that the transaction
// has stored in variables. Otherwise it restores the overwritten values. A nil journal does nothing.
func (j *journal) end(keep bool) {
	if j == nil {
		return
	}
	var stored []value
	for field, old := range j.fields {
		if !keep {
			field.table.set(field.key, old)
		}
		stored = append(stored, field.key, field.table.get(field.key))
	}
	for t, old := range j.metatables {
		if !keep {
			t.meta = old
		}
		if t.meta != nil {
			stored = append(stored, t.meta.value())
		}
	}
	for u, old := range j.upvalues {
		if !keep {
			u.closed = old
		}
		stored = append(stored, u.closed)
	}
	*j = journal{}
	j.watch(stored)
}

// watch makes the journal record the writes to all objects that the pending values can reach.
func (j *journal) watch(pending []value) {
	visit := func(v value) {
		if v.table() != nil || v.function() != nil {
			pending = append(pending, v)
		}
	}
	for i := 0; i < len(pending); i++ {
		if t := pending[i].table(); t != nil && t.journal != j {
			t.journal = j
			t.eachReference(visit)
		}
		if f := pending[i].function(); f != nil {
			for _, u := range f.upvalues {
				if u.journal != j {
					u.journal = j
					visit(u.closed)
				}
			}
		}
	}
}
