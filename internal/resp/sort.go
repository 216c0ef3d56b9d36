// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/collection"
)

type sortOptions struct {
	by, store     []byte
	get           [][]byte
	offset, count int64
	desc, alpha   bool
	unsorted      bool // BY a pattern without *
}

func (o *sortOptions) parse(c *client, args [][]byte) (ok bool) {
	o.count, ok = -1, true
	for i := 2; ok && i < len(args); i++ {
		switch word, more := args[i], len(args)-1-i; {
		case isWord(word, "asc"), isWord(word, "desc"):
			o.desc = isWord(word, "desc")
		case isWord(word, "alpha"):
			o.alpha = true
		case more > 1 && isWord(word, "limit"):
			o.offset, o.count, ok = c.integers(args[i+1], args[i+2])
			i += 2
		case more > 0 && isWord(word, "store") && isWord(args[0], "sort"):
			o.store, i = args[i+1], i+1
		case more > 0 && isWord(word, "by"):
			o.by, i = args[i+1], i+1
			o.unsorted = o.unsorted || !bytes.ContainsRune(o.by, '*')
		case more > 0 && isWord(word, "get"):
			o.get, i = append(o.get, args[i+1]), i+1
		default:
			ok = c.valid(errSyntax)
		}
	}
	if len(o.get) == 0 {
		o.get = [][]byte{[]byte("#")}
	}
	return ok
}

// A sortItem is a member with what it is compared by.
type sortItem struct {
	text, word string
	number     float64
}

// runSort is SORT and SORT_RO.
func (c *client) runSort(args [][]byte) {
	var o sortOptions
	if !o.parse(c, args) {
		return
	}
	all, ok := c.members(args[1], collection.List, collection.Set, collection.SortedSet)
	if !ok {
		return
	}
	if o.unsorted && all.Kind() == collection.Set && (o.store != nil || c.script != nil) {
		o.unsorted, o.alpha, o.by = false, true, nil // as Redis, where the order must be reproducible
	}
	items, ok := c.sorted(all, &o)
	if !ok {
		return
	}
	skip, n := page(o.offset, o.count, len(items))
	if items = items[skip : skip+n]; o.store != nil {
		c.storeSortResult(items, &o)
		return
	}
	from := len(c.out.B)
	c.out.Array(n * len(o.get))
	for _, it := range items {
		for _, pattern := range o.get {
			if c.bulkOrNull(c.lookUp(pattern, it.text)); c.tooLong(from) {
				return
			}
		}
	}
}

func (c *client) storeSortResult(items []sortItem, o *sortOptions) {
	list := collection.Replace(collection.List)
	for i := 0; i < len(items)*len(o.get) && !list.TooLarge(); i++ {
		value, _ := c.lookUp(o.get[i%len(o.get)], items[i/len(o.get)].text)
		list.Push(collection.Tail, value)
	}
	c.store(o.store, "sortstore", list)
}

func (c *client) sorted(all *collection.Collection, o *sortOptions) (items []sortItem, ok bool) {
	for _, m := range listed(all) {
		it := sortItem{text: m.Name}
		if all.Kind() == collection.List {
			it.text = m.Value
		}
		weight := it.text
		if o.by != nil {
			weight, _ = c.lookUp(o.by, it.text)
		}
		if o.alpha || o.unsorted || weight == "" {
			it.word = weight
		} else if it.number, ok = parseScore(strings.TrimLeft(weight, " ")); !ok {
			return nil, c.valid("ERR One or more scores can't be converted into double")
		}
		items = append(items, it)
	}
	if !o.unsorted {
		slices.SortFunc(items, func(a, b sortItem) int {
			return cmp.Or(cmp.Compare(a.number, b.number), strings.Compare(a.word, b.word), strings.Compare(a.text, b.text))
		})
	}
	if o.desc {
		slices.Reverse(items)
	}
	return items, true
}

// lookUp resolves a pattern of BY or GET for a member: # is the member, key* a string, and
// key*->name a field of a hash.
func (c *client) lookUp(pattern []byte, member string) (value string, ok bool) {
	before, after, ok := strings.Cut(text(pattern), "*")
	if !ok {
		if before == "#" {
			return member, true
		}
		return "", false
	}
	suffix, field, _ := strings.Cut(after, "->")
	if field == "" {
		suffix = after
	}
	e, found := c.get(c.at([]byte(before + member + suffix)))
	switch kind := collection.KindOf(&e.Value); {
	case found && field == "" && kind == collection.None:
		return textOf(&e), true
	case found && field != "" && e.Value.Form == cache.FormHash:
		return hash{flat: e.Value.Bytes}.get([]byte(field))
	case found && field != "" && kind == collection.Hash:
		if all, err := collection.Of(e.Value, e.Stamp); err == nil {
			return all.Get(field)
		}
	}
	return "", false
}
