// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"strings"

	"github.com/hbollon/go-edlib"
)

// Nearest returns the candidate that word is probably a misspelling of, or "" if there is none. A
// candidate qualifies if it differs only in case or by a few letters, or if it is the only one that
// begins or ends with word.
func Nearest(word string, among []string) string {
	best, bestAt := "", 1+min(3, len(word)/3)
	longer, howMany := "", 0
	if len(word) > 100 {
		return ""
	}
	for _, w := range among[:min(len(among), 1000)] {
		if w == "" || w == word || len(w) > 100 {
			continue
		}
		d := distance(strings.ToLower(word), strings.ToLower(w))
		if d < bestAt {
			best, bestAt = w, d
		}
		if isPrefixOrSuffix(strings.ToLower(word), strings.ToLower(w)) {
			longer, howMany = w, howMany+1
		}
	}
	if best == "" && howMany == 1 {
		return longer
	}
	return best
}

// isPrefixOrSuffix reports whether word has at least four bytes, and w begins or ends with it.
func isPrefixOrSuffix(word, w string) bool {
	return len(word) >= 4 && (strings.HasPrefix(w, word) || strings.HasSuffix(w, word))
}

// didYouMean returns a "did you mean …?" suggestion for word. If no candidate is similar, it
// returns fallback.
func didYouMean(word string, candidates []string, fallback string) string {
	if w := Nearest(word, candidates); w != "" {
		return "did you mean " + printable(w) + "?"
	}
	return fallback
}

// distance returns the number of insertions, deletions, replacements and swaps of adjacent
// characters that turn a into b.
func distance(a, b string) int { return edlib.OSADamerauLevenshteinDistance(a, b) }
