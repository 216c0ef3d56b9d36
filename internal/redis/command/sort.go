// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

const sortUsage = "key [BY pattern] [LIMIT offset count] [GET pattern …] [ASC|DESC] [ALPHA]"

var sortCommands = []Command{
	{Name: "SORT", Arity: -2, Flags: Write | DenyOOM | Atomic | Indirect, Keys: Keys{First: 1, Last: 1, Step: 1, Find: findSortDestination},
		Run:   sortRequest{mayStore: true}.run,
		Usage: sortUsage + " [STORE destination]", Summary: "sorts a list, a set or a sorted set"},
	{Name: "SORT_RO", Arity: -2, Flags: ReadOnly | Indirect, Keys: oneKey, Run: sortRequest{}.run,
		Usage: sortUsage, Summary: "SORT without STORE"},
}

func findSortDestination(args [][]byte) (first, last int) {
	for i := 2; i < len(args); i++ {
		switch {
		case isWord(args[i], "store"):
			i++
			first = i
		case isWord(args[i], "by"), isWord(args[i], "get"):
			i++
		}
	}
	return first, first
}

// A sortRequest holds the parsed options of SORT or SORT_RO.
type sortRequest struct {
	mayStore bool

	by, store     []byte   // the BY pattern and the STORE destination; nil if not given
	get           [][]byte // the GET patterns; parse sets "#" if there are none
	offset, count int64
	desc, alpha   bool
	unsorted      bool // BY has a pattern without *, which disables sorting
}

func (s *sortRequest) parse(args [][]byte) (err error) {
	s.count = -1
	for i := 0; i < len(args); i++ {
		switch word, more := args[i], len(args)-1-i; {
		case isWord(word, "asc"), isWord(word, "desc"):
			s.desc = isWord(word, "desc")
		case isWord(word, "alpha"):
			s.alpha = true
		case more > 1 && isWord(word, "limit"):
			s.offset, s.count, err = parseInts(args[i+1], args[i+2])
			i += 2
		case more > 0 && isWord(word, "store") && s.mayStore:
			i++
			s.store = args[i]
		case more > 0 && isWord(word, "by"):
			i++
			s.by = args[i]
			s.unsorted = s.unsorted || !bytes.ContainsRune(s.by, '*')
		case more > 0 && isWord(word, "get"):
			i++
			s.get = append(s.get, args[i])
		default:
			err = ErrSyntax
		}
		if err != nil {
			return err
		}
	}
	if len(s.get) == 0 {
		s.get = [][]byte{[]byte("#")}
	}
	return nil
}

// A sortItem is one member to be sorted. text is the member itself. Its sort key is in word with
// the option ALPHA, and in number otherwise.
type sortItem struct {
	text, word string
	number     float64
}

func (s sortRequest) run(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if err := s.parse(args[2:]); err != nil {
		return err
	}
	all, err := ks.Members(args[1], collection.List, collection.Set, collection.SortedSet)
	if err != nil {
		return err
	}
	reproducible := s.store != nil || ks.InScript()
	// A set is unordered. As in Redis, sort it by name if the result is stored or passed to a
	// script, so that the result is reproducible.
	if s.unsorted && all.Kind() == collection.Set && reproducible {
		s.unsorted = false
		s.alpha = true
		s.by = nil
	}
	skip, n := applyLimit(s.offset, s.count, all.Len())
	if err := ks.Reserve(s.estimateMemory(all, n)); err != nil {
		return err
	}
	items, err := s.sorted(ks, all, skip, n)
	if err != nil {
		return err
	}
	if s.store != nil {
		return s.storeResult(ks, w, items)
	}
	from := len(w.B)
	w.Array(n * len(s.get))
	for _, item := range items {
		for _, pattern := range s.get {
			w.BulkOrNull(resolvePattern(ks, pattern, item.text))
			if err := w.CheckSize(from); err != nil {
				return err
			}
		}
	}
	return nil
}

// estimateMemory estimates the memory needed for a result of n items. It does not account for GET
// patterns that replace the items with longer values.
func (s *sortRequest) estimateMemory(all *collection.Collection, n int) int {
	const itemBytes = 40
	listed := all.Len()
	if s.unsorted && listed > keyspace.FewMembers {
		listed = n
	}
	if s.store == nil {
		return listed * itemBytes
	}
	const placeBytes = 16
	return listed*itemBytes + storedBytes(collection.List, n, estimateTextBytes(all, n)+n*placeBytes)
}

// storeResult stores the result as a list at the STORE destination, and replies with its length.
func (s *sortRequest) storeResult(ks *keyspace.Session, w *wire.Writer, items []sortItem) error {
	list, size, claimed := collection.Replace(collection.List), 0, 0
	for i := range len(items) * len(s.get) {
		// Several GET patterns can make the result far larger than the source. Once it is very
		// large, apply the size limit of a reply to it.
		if list.TooLarge() {
			if err := w.Allows(list.ResultSize()); err != nil {
				return err
			}
		}
		value, _ := resolvePattern(ks, s.get[i%len(s.get)], items[i/len(s.get)].text)
		size += len(value)
		// The final size is not known in advance, so grow the reservation by an eighth at a time.
		if bytes := storedBytes(collection.List, i, size); bytes > claimed {
			claimed = bytes + bytes/8
			if err := ks.ReserveToStore(claimed, size); err != nil {
				return err
			}
		}
		list.Push(collection.Tail, value)
		ks.Fold(list)
	}
	w.Int(int64(list.Len()))
	return ks.Store(s.store, collection.List, "sortstore", list)
}

// sortedText returns the text by which SORT represents a member: the value of a list item, or the
// name of any other member.
func sortedText(kind collection.Kind, m collection.Member) string {
	if kind == collection.List {
		return m.Value
	}
	return m.Name
}

// sorted sorts the collection's members, skips the first skip of them, and returns the next n.
func (s *sortRequest) sorted(ks *keyspace.Session, all *collection.Collection, skip, n int) (items []sortItem, err error) {
	// Without sorting, the result follows the ranks, so only the requested range of a large
	// collection is read.
	if s.unsorted && all.Len() > keyspace.FewMembers {
		if s.desc {
			skip = all.Len() - skip - n
		}
		items = make([]sortItem, 0, n)
		for m := range all.Range(skip, skip+n, s.desc) {
			items = append(items, sortItem{text: sortedText(all.Kind(), m)})
		}
		return items, nil
	}
	items = make([]sortItem, 0, all.Len())
	for m := range keyspace.EachListed(all) {
		item, err := s.weigh(ks, sortedText(all.Kind(), m))
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	if !s.unsorted {
		slices.SortFunc(items, func(a, b sortItem) int {
			return cmp.Or(cmp.Compare(a.number, b.number), strings.Compare(a.word, b.word), strings.Compare(a.text, b.text))
		})
	}
	if s.desc {
		slices.Reverse(items)
	}
	return items[skip : skip+n], nil
}

// weigh returns a member with its sort key, which is the member itself or the value of the BY
// pattern.
func (s *sortRequest) weigh(ks *keyspace.Session, member string) (sortItem, error) {
	weight := member
	if s.by != nil {
		weight, _ = resolvePattern(ks, s.by, member)
	}
	if s.alpha || s.unsorted || weight == "" {
		return sortItem{text: member, word: weight}, nil
	}
	number, ok := parseScore(strings.TrimLeft(weight, cSpace))
	if !ok {
		return sortItem{}, wire.Error("ERR One or more scores can't be converted into double")
	}
	return sortItem{text: member, number: number}, nil
}

// resolvePattern evaluates a BY or GET pattern for a member. "#" gives the member itself. In other
// patterns the member replaces the first *: "key*" reads a string, and "key*->name" reads a hash
// field. A key of the wrong type counts as missing.
func resolvePattern(ks *keyspace.Session, pattern []byte, member string) (value string, found bool) {
	if text(pattern) == "#" {
		return member, true
	}
	before, after, ok := strings.Cut(text(pattern), "*")
	if !ok {
		return "", false
	}
	suffix, field, _ := strings.Cut(after, "->")
	if field == "" {
		v := ks.Get([]byte(before + member + after))
		value, err := v.Text()
		return value, v.Found() && err == nil
	}
	hash, err := hashOf(ks, []byte(before+member+suffix))
	if err != nil {
		return "", false
	}
	return hash.Get(field)
}
