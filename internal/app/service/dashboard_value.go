// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/collection"
)

// maxShown bounds the fields or members that are shown.
const maxShown = 1000

// valueTree renders a Java object, a collection or a hash as text. It reports false for other
// values.
func valueTree(v cache.Value) (text string, ok bool) {
	switch v.Form {
	case cache.FormJava:
		return jcs.Tree(v), true
	case cache.FormCollection:
		return collectionTree(v), true
	case cache.FormHash:
		h, err := fields.Decode(v.Bytes, cache.Stamp{})
		if err != nil {
			return "not readable: " + err.Error(), true
		}
		var b strings.Builder
		fmt.Fprintf(&b, "hash of %d fields\n", h.Len())
		n := 0
		for name, value := range h.All() {
			if n++; n > maxShown {
				b.WriteString("  …\n")
				break
			}
			fmt.Fprintf(&b, "  %q: %q\n", name, value)
		}
		return b.String(), true
	}
	return "", false
}

func collectionTree(v cache.Value) string {
	c, err := collection.Of(v, cache.Stamp{})
	if err != nil {
		return "not readable: " + err.Error()
	}
	// A stream stores its metadata before its entries. Skip the metadata.
	first := 0
	if c.Kind() == collection.Stream {
		first = c.Len() - c.Entries()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s of %s\n", c.Kind(), console.Count(c.Len()-first, "member"))
	for m := range c.Range(first, first+maxShown, false) {
		switch c.Kind() {
		case collection.Set:
			fmt.Fprintf(&b, "  %q\n", m.Name)
		case collection.SortedSet:
			fmt.Fprintf(&b, "  %q: %v\n", m.Name, collection.ParseScore(m.Value))
		case collection.List:
			fmt.Fprintf(&b, "  %q\n", m.Value)
		case collection.Stream:
			id, words := m.Entry()
			fmt.Fprintf(&b, "  %s: %q\n", id, words)
		default:
			fmt.Fprintf(&b, "  %q: %q\n", m.Name, m.Value)
		}
	}
	if c.Len() > first+maxShown {
		b.WriteString("  …\n")
	}
	return b.String()
}
