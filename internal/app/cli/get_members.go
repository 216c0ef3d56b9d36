// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"strconv"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

func isCollection(v cache.Value) bool {
	return v.Form == cache.FormHash || v.Form == cache.FormCollection
}

// membersText formats a collection with one line per member and tabs between a member's parts.
// Control characters are escaped even if the output is not a terminal, because they could be
// mistaken for these separators.
func membersText(e *cache.Element) (kind, text string, err error) {
	c, err := collection.Of(e.Value, e.Stamp)
	if err != nil {
		return "", "", fmt.Errorf("the collection cannot be read, --raw prints its bytes: %w", err)
	}
	first := 0
	// A stream stores its metadata before its entries. Skip the metadata.
	if c.Kind() == collection.Stream {
		first = c.Len() - c.Entries()
	}
	var b strings.Builder
	for m := range c.Range(first, c.Len(), false) {
		for i, part := range memberParts(c.Kind(), m) {
			if i > 0 {
				b.WriteByte('\t')
			}
			b.WriteString(console.Escape(part))
		}
		b.WriteByte('\n')
	}
	return c.Kind().String(), b.String(), nil
}

func memberParts(kind collection.Kind, m collection.Member) []string {
	switch kind {
	case collection.Set:
		return []string{m.Name}
	case collection.List:
		return []string{m.Value}
	case collection.SortedSet:
		return []string{m.Name, strconv.FormatFloat(collection.ParseScore(m.Value), 'f', -1, 64)}
	case collection.Stream:
		id, words := m.Entry()
		return append([]string{id.String()}, words...)
	}
	return []string{m.Name, m.Value}
}
