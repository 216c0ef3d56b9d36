// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math/rand/v2"
	"slices"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

var setCommands = []Command{
	{Name: "SADD", Arity: -3, Flags: Write | DenyOOM | Series | Stepwise, Keys: oneKey, Run: runSAdd, Member: lastArgument,
		Usage: "key member [member …]", Summary: "adds members"},
	{Name: "SREM", Arity: -3, Flags: Write | Series | Stepwise, Keys: oneKey, Run: removeMembers(collection.Set, "srem"), Member: lastArgument,
		Usage: "key member [member …]", Summary: "removes members"},
	{Name: "SCARD", Arity: 2, Flags: ReadOnly | Determined, Keys: oneKey, Run: cardinality(collection.Set),
		Usage: "key", Summary: "returns the number of members"},
	{Name: "SMEMBERS", Arity: 2, Flags: ReadOnly | Determined, Keys: oneKey, Run: runSMembers,
		Usage: "key", Summary: "returns all members"},
	{Name: "SISMEMBER", Arity: 3, Flags: ReadOnly | Determined, Keys: oneKey, Run: runSIsMember,
		Usage: "key member", Summary: "reports whether a member is in a set"},
	{Name: "SMISMEMBER", Arity: -3, Flags: ReadOnly | Determined, Keys: oneKey, Run: runSMIsMember,
		Usage: "key member [member …]", Summary: "reports whether each member is in a set"},
	{Name: "SRANDMEMBER", Arity: -2, Flags: ReadOnly, Keys: oneKey, Run: randomMembers(collection.Set, ""),
		Usage: "key [count]", Summary: "returns random members"},
	{Name: "SPOP", Arity: -2, Flags: Write | Series, Keys: oneKey, Run: runSPop,
		Usage: "key [count]", Summary: "removes and returns random members"},
	{Name: "SMOVE", Arity: 4, Flags: Write | Atomic, Keys: twoKeys, Run: runSMove,
		Usage: "source destination member", Summary: "moves a member from one set to another"},
	{Name: "SSCAN", Arity: -3, Flags: ReadOnly | Determined, Keys: oneKey, Run: scanMembers(collection.Set, ""),
		Usage: "key cursor [MATCH pattern] [COUNT n]", Summary: "iterates over the members"},
}

func addToSet(ks *keyspace.Session, key []byte, all [][]byte) (added int, err error) {
	adder := ks.Adder(key)
	return ks.EditEach(key, collection.Set, "sadd", all, 1, func(e *collection.Edit, names [][]byte) int {
		e.Expect(len(names))
		before := e.Len()
		for _, name := range names {
			adder.Add(e, text(name), "")
		}
		return e.Len() - before
	})
}

func runSAdd(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	added, err := addToSet(ks, args[1], args[2:])
	w.Int(int64(added))
	return err
}

func runSMembers(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	set, err := ks.Members(args[1], collection.Set)
	if err != nil {
		return err
	}
	w.Set(set.Len())
	if set.Len() > keyspace.FewMembers || w.WouldStream(set.Size()) {
		return writeEach(w, set.Size(), keyspace.EachListed(set), writeName)
	}
	// A small set is sorted for each reply. Sorting only its names needs no heap memory.
	names := make([]string, 0, keyspace.FewMembers)
	for m := range set.All() {
		names = append(names, m.Name)
	}
	keyspace.SortNamesIfFew(names)
	from := len(w.B)
	for _, name := range names {
		w.Bulk(name)
		if err := w.CheckSize(from); err != nil {
			return err
		}
	}
	return nil
}

func runSIsMember(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	return ks.View(args[1], collection.Set, func(set *collection.Collection) { w.IntOf(set.Has(text(args[2]))) })
}

func runSMIsMember(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	set, err := ks.Members(args[1], collection.Set)
	if err != nil {
		return err
	}
	w.Array(len(args) - 2)
	for _, name := range args[2:] {
		w.IntOf(set.Has(text(name)))
	}
	return nil
}

func runSPop(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if len(args) == 2 {
		return popRandom(ks, w, args[1])
	}
	n, err := parseOptionalCount(args)
	if err != nil {
		return err
	}
	var taken poppedMembers
	err = ks.Edit(args[1], collection.Set, "spop", func(e *collection.Edit) (err error) {
		// Popping all members of a large set needs no random choice.
		if n >= e.Len() && e.Len() > keyspace.FewMembers {
			taken, err = popMany(ks, w, e, collection.Head, e.Len())
		} else {
			taken, err = popPicked(ks, w, e, min(n, e.Len()))
		}
		return err
	})
	if err != nil {
		return err
	}
	w.Set(taken.count)
	for m := range taken.members {
		w.Bulk(m.Name)
	}
	return nil
}

// popRandom implements SPOP without a count.
func popRandom(ks *keyspace.Session, w *wire.Writer, key []byte) error {
	name, found := "", false
	err := ks.Edit(key, collection.Set, "spop", func(e *collection.Edit) error {
		found = e.Len() > 0
		if found {
			name = e.RemoveAt(rand.IntN(e.Len())).Name
		}
		return w.Deliverable(len(name))
	})
	w.BulkOrNull(name, found)
	return err
}

// popPicked removes count random members from a set. It fails if there is not enough memory, or if
// the reply would be too large.
func popPicked(ks *keyspace.Session, w *wire.Writer, e *collection.Edit, count int) (poppedMembers, error) {
	if e.Defer(count) {
		return poppedMembers{}, nil
	}
	if err := reserveForPops(ks, e.Base(), count); err != nil {
		return poppedMembers{}, err
	}
	picked := pickRandom(e.Base(), count)
	for i, m := range picked {
		picked[i] = e.PopMember(m)
	}
	taken := poppedMembers{len(picked), slices.Values(picked)}
	return taken, taken.check(w, collection.Set)
}

// runSMove implements SMOVE. It adds the member to the destination before removing it from the
// source, so that a failed write loses no data.
func runSMove(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	source, destination := args[1], args[2]
	name := text(args[3])
	set, err := ks.Members(source, collection.Set)
	if err != nil {
		return err
	}
	if set.Len() > 0 { // as in Redis, the destination's type matters only if the source exists
		if _, err := ks.Members(destination, collection.Set); err != nil {
			return err
		}
	}
	w.IntOf(set.Has(name))
	if !set.Has(name) || ks.Key(source) == ks.Key(destination) {
		return nil
	}
	if _, err := addToSet(ks, destination, args[3:]); err != nil {
		return err
	}
	return ks.Edit(source, collection.Set, "srem", func(e *collection.Edit) error {
		e.Remove(name)
		return nil
	})
}
