// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"
	"math/rand/v2"
	"slices"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// This file implements scanning and random sampling of the members of hashes, sets and sorted sets.

// scanMembers returns the implementation of HSCAN, SSCAN or ZSCAN. namesOnly is the option that
// omits the values, such as "novalues".
func scanMembers(kind collection.Kind, namesOnly string) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		cursor, err := parseCursor(args[2])
		if err != nil {
			return err
		}
		all, err := ks.Members(args[1], kind)
		if err != nil {
			return err
		}
		options, values := args[3:], false
		if kind != collection.Set {
			rest, found := cutOption(options, namesOnly)
			options, values = rest, !found
		}
		o, err := parseScanOptions(options, false)
		if err != nil && all.Len() > 0 { // like Redis, ignore invalid options if the key is missing
			return err
		}
		// Reserve memory for two lists: the members, and the strings of the reply.
		if err := ks.Reserve(min(o.count, all.Len()) * 2 * listedBytes); err != nil {
			return err
		}
		var found []collection.Member
		// Return a small collection in a single call, as Redis does, because applications rely on
		// that.
		if cursor == 0 && all.Len() <= keyspace.FewMembers {
			found = keyspace.Listed(all)
		} else {
			found, cursor = all.Scan(cursor, o.count)
		}
		perMember := 1
		if values {
			perMember = 2
		}
		words := make([]string, 0, perMember*len(found))
		for _, m := range found {
			switch {
			case !o.matches(m.Name):
			case !values:
				words = append(words, m.Name)
			case kind == collection.SortedSet:
				words = append(words, m.Name, wire.FormatDouble(collection.ParseScore(m.Value)))
			default:
				words = append(words, m.Name, m.Value)
			}
		}
		writeScanned(w, cursor, words)
		return nil
	}
}

// cutOption removes a one-word option from a list of two-word options, and reports whether it was
// present.
func cutOption(options [][]byte, word string) (rest [][]byte, found bool) {
	for i := 0; i < len(options); i += 2 {
		if isWord(options[i], word) {
			return slices.Concat(options[:i], options[i+1:]), true
		}
	}
	return options, false
}

// maxRandom limits how many members a negative count may request. Members then repeat, so the
// collection's size does not bound the reply.
const maxRandom = 1 << 20

// randomMembers returns the implementation of HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. Without a
// count the command returns one member. A positive count n returns up to n distinct members, and a
// negative count returns exactly -n members, which may repeat.
func randomMembers(kind collection.Kind, withValues string) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		if kind == collection.Set && len(args) > 3 {
			return ErrSyntax
		}
		n, values, err := parseRandomOptions(args[2:], withValues)
		if err != nil {
			return err
		}
		all, err := ks.Members(args[1], kind)
		if err != nil {
			return err
		}
		if err := ks.Reserve(max(min(n, all.Len()), -n) * (listedBytes + mappedBytes/2)); err != nil {
			return err
		}
		picked := pickRandom(all, n)
		if len(args) == 2 {
			writeFirstName(w, picked)
			return nil
		}
		return writeMembers(w, kind, picked, values)
	}
}

func parseRandomOptions(options [][]byte, withValues string) (n int, values bool, err error) {
	if len(options) == 0 {
		return 1, false, nil
	}
	count, err := parseNegatable(options[0])
	if err != nil {
		return 0, false, err
	}
	values = len(options) == 2 && isWord(options[1], withValues)
	if len(options) > 1 && !values {
		return 0, false, ErrSyntax
	}
	if count < -maxRandom || (values && count > math.MaxInt64/2) {
		return 0, false, wire.Error("ERR value is out of range")
	}
	return int(min(count, math.MaxInt32)), values, nil
}

func writeFirstName(w *wire.Writer, members []collection.Member) {
	if len(members) == 0 {
		w.Null()
	} else {
		w.Bulk(members[0].Name)
	}
}

// pickRandom returns up to n distinct random members. If n is negative, it returns -n members,
// which may repeat.
func pickRandom(all *collection.Collection, n int) (picked []collection.Member) {
	size := all.Len()
	if n >= size || size == 0 {
		return keyspace.Listed(all)
	}
	picked = make([]collection.Member, 0, max(n, -n))
	// Run a Fisher-Yates shuffle over the ranks, storing only the positions that were swapped.
	moved := map[int]int{}
	rank := func(i int) int {
		if r, ok := moved[i]; ok {
			return r
		}
		return i
	}
	for range max(n, -n) {
		i := rand.IntN(size)
		picked = append(picked, all.At(rank(i)))
		if n > 1 {
			size--
			moved[i] = rank(size)
		}
	}
	return picked
}
