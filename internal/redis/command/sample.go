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

// Scans and random members of hashes, sets and sorted sets.

// scanMembers returns HSCAN, SSCAN or ZSCAN. namesOnly is the option that leaves values out.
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
		if err != nil && all.Len() > 0 { // as Redis, which checks the options last
			return err
		}
		if err := ks.Reserve(min(o.count, all.Len()) * 2 * listedBytes); err != nil { // the members, and their words
			return err
		}
		var found []collection.Member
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

// cutOption removes a single word from among options of two words each.
func cutOption(options [][]byte, word string) (rest [][]byte, found bool) {
	for i := 0; i < len(options); i += 2 {
		if isWord(options[i], word) {
			return slices.Concat(options[:i], options[i+1:]), true
		}
	}
	return options, false
}

// maxRandom limits how many members may be asked for with repetition.
const maxRandom = 1 << 20

// randomMembers returns HRANDFIELD, SRANDMEMBER or ZRANDMEMBER: one member without a count; with
// a positive count up to so many different ones; with a negative one exactly so many.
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

// pickRandom draws n different members, or -n with repetition.
func pickRandom(all *collection.Collection, n int) (picked []collection.Member) {
	size := all.Len()
	if n >= size || size == 0 {
		return keyspace.Listed(all)
	}
	picked = make([]collection.Member, 0, max(n, -n))
	moved := map[int]int{} // a Fisher-Yates shuffle of the ranks that stores only what it swaps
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
