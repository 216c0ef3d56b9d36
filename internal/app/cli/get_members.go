// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/storage/collection"
)

func isCollection(v cache.Value) bool {
	return v.Form == cache.FormHash || v.Form == cache.FormCollection
}

// membersText returns a line for each member of a collection, with tabs between its parts. Control
// characters are escaped on every output, or they could be taken for those.
func membersText(e *cache.Element) (kind, text string, err error) {
	c, err := collection.Of(e.Value, e.Stamp)
	if err != nil {
		return "", "", fmt.Errorf("the collection cannot be read, --raw prints its bytes: %w", err)
	}
	first := 0
	if c.Kind() == collection.Stream { // its entries follow its own state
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
