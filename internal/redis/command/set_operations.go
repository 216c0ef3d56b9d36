// SPDX-License-Identifier: Apache-2.0

package command

import (
	"iter"
	"slices"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

var setOperationCommands = []Command{
	{Name: "SUNION", Arity: -2, Flags: ReadOnly | Determined, Keys: allKeys, Run: union.runOnSets,
		Usage: "key [key …]", Summary: "returns the union of sets"},
	{Name: "SUNIONSTORE", Arity: -3, Flags: Write | DenyOOM | Atomic, Keys: allKeys, Run: union.storeSets("sunionstore"),
		Usage: "destination key [key …]", Summary: "stores the union of sets"},
	{Name: "SINTER", Arity: -2, Flags: ReadOnly | Determined, Keys: allKeys, Run: intersection.runOnSets,
		Usage: "key [key …]", Summary: "returns the intersection of sets"},
	{Name: "SINTERSTORE", Arity: -3, Flags: Write | DenyOOM | Atomic, Keys: allKeys, Run: intersection.storeSets("sinterstore"),
		Usage: "destination key [key …]", Summary: "stores the intersection of sets"},
	{Name: "SDIFF", Arity: -2, Flags: ReadOnly | Determined, Keys: allKeys, Run: difference.runOnSets,
		Usage: "key [key …]", Summary: "returns the difference of sets"},
	{Name: "SDIFFSTORE", Arity: -3, Flags: Write | DenyOOM | Atomic, Keys: allKeys, Run: difference.storeSets("sdiffstore"),
		Usage: "destination key [key …]", Summary: "stores the difference of sets"},
	{Name: "SINTERCARD", Arity: -3, Flags: ReadOnly | Determined, Keys: Keys{NumKeys: 1}, Run: runSInterCard,
		Usage: "numkeys key [key …] [LIMIT n]", Summary: "returns the size of the intersection of sets"},
}

// A setOperation combines sets or sorted sets.
type setOperation uint8

const (
	union setOperation = iota
	intersection
	difference
)

// members yields each member of the operation's result once.
func (op setOperation) members(sets []*collection.Collection) iter.Seq[collection.Member] {
	return func(yield func(collection.Member) bool) {
		switch op {
		case union:
			eachOfUnion(sets, yield)
		case intersection:
			eachOfIntersection(sets, yield)
		case difference:
			eachOfDifference(sets, yield)
		}
	}
}

// fewSets is the most input sets for which each member is looked up in the other sets. That needs
// no memory, but takes time proportional to members times sets. With more sets, the names are
// collected in a map.
const fewSets = 8

// reserveForMerge reserves memory for the map of names that a union or difference of many sets
// needs. Call it before iterating over the result.
func (op setOperation) reserveForMerge(ks *keyspace.Session, sets []*collection.Collection) error {
	if op == intersection || len(sets) <= fewSets {
		return nil
	}
	names := 0
	for _, set := range sets {
		names += set.Len()
	}
	return ks.Reserve(names * mappedBytes)
}

func anyHas(sets []*collection.Collection, name string) bool {
	return slices.ContainsFunc(sets, func(s *collection.Collection) bool { return s.Has(name) })
}

func eachOfUnion(sets []*collection.Collection, yield func(collection.Member) bool) {
	seen := map[string]bool{}
	for i, set := range sets {
		for m := range set.All() {
			repeats := seen[m.Name] || (len(sets) <= fewSets && anyHas(sets[:i], m.Name))
			if repeats {
				continue
			}
			if len(sets) > fewSets {
				seen[m.Name] = true
			}
			if !yield(m) {
				return
			}
		}
	}
}

func eachOfIntersection(sets []*collection.Collection, yield func(collection.Member) bool) {
	smallest := slices.MinFunc(sets, func(a, b *collection.Collection) int { return a.Len() - b.Len() })
	for m := range smallest.All() {
		missing := slices.ContainsFunc(sets, func(s *collection.Collection) bool { return s != smallest && !s.Has(m.Name) })
		if !missing && !yield(m) {
			return
		}
	}
}

func eachOfDifference(sets []*collection.Collection, yield func(collection.Member) bool) {
	// With many sets, one map lookup is faster than a lookup in each set. Put the names of the sets
	// that are smaller than the first set into a map, and look members up directly only in the
	// remaining sets.
	inSmaller := map[string]bool{}
	var larger []*collection.Collection
	for _, set := range sets[1:] {
		if set.Len() >= sets[0].Len() || len(sets) <= fewSets {
			larger = append(larger, set)
			continue
		}
		for m := range set.All() {
			inSmaller[m.Name] = true
		}
	}
	for m := range sets[0].All() {
		excluded := inSmaller[m.Name] || anyHas(larger, m.Name)
		if !excluded && !yield(m) {
			return
		}
	}
}

// maxListed is the largest result that is collected in the first pass. A larger result is computed
// twice: once to count it, and once to produce the reply.
const maxListed = 4096

// runOnSets implements SUNION, SINTER and SDIFF.
func (op setOperation) runOnSets(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	sets, err := membersOfAll(ks, args[1:], collection.Set)
	if err != nil {
		return err
	}
	if err := op.reserveForMerge(ks, sets); err != nil {
		return err
	}
	var listed []collection.Member
	count, size := 0, 0
	for m := range op.members(sets) {
		count, size = count+1, size+len(m.Name)
		if count <= maxListed {
			listed = append(listed, m)
		}
	}
	if count <= maxListed {
		return writeSet(w, keyspace.SortIfFew(listed))
	}
	w.Set(count)
	return writeEach(w, size, op.members(sets), writeName)
}

// storeSets returns the implementation of SUNIONSTORE, SINTERSTORE or SDIFFSTORE.
func (op setOperation) storeSets(event string) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		sets, err := membersOfAll(ks, args[2:], collection.Set)
		if err != nil {
			return err
		}
		if err := op.reserveForMerge(ks, sets); err != nil {
			return err
		}
		return storeResult(ks, w, args[1], collection.Set, event, sets, op.members(sets))
	}
}

func runSInterCard(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	n, err := parseCount(args[1], 1, errNumKeys)
	if err != nil {
		return err
	}
	if n > len(args)-2 {
		return errTooManyKeys
	}
	limit, err := parseIntersectionLimit(args[2+n:])
	if err != nil {
		return err
	}
	sets, err := membersOfAll(ks, args[2:2+n], collection.Set)
	if err != nil {
		return err
	}
	w.Int(countIntersection(sets, limit))
	return nil
}

// parseIntersectionLimit parses [LIMIT n]. A limit of 0 means no limit.
func parseIntersectionLimit(options [][]byte) (limit int, err error) {
	for ; len(options) > 0; options = options[2:] {
		if len(options) < 2 || !isWord(options[0], "limit") {
			return 0, ErrSyntax
		}
		limit, err = parseCount(options[1], 0, wire.Error("ERR LIMIT can't be negative"))
		if err != nil {
			return 0, err
		}
	}
	return limit, nil
}

func countIntersection(sets []*collection.Collection, limit int) (n int64) {
	for range intersection.members(sets) {
		n++
		if n == int64(limit) {
			break
		}
	}
	return n
}
