// SPDX-License-Identifier: Apache-2.0

package command

// MatchGlob reports whether text matches a Redis glob pattern, which may contain *, ?, [a-z], [^a]
// and \x (Redis's stringmatchlen). It examines each byte of the pattern at most once per byte of
// the text, so the cost is at most the product of the two lengths.
func MatchGlob(pattern, text string) bool {
	if text == "" {
		return pattern == "" // in Redis not even * matches the empty string
	}
	p, t := 0, 0
	// For backtracking, star is the pattern position after the most recent *, and mark is the text
	// position from which the rest of the pattern was last tried.
	star, mark := -1, 0
	for t < len(text) {
		if p < len(pattern) && pattern[p] == '*' {
			p++
			if p == len(pattern) { // a trailing * matches the rest of the text
				return true
			}
			star, mark = p, t
			continue
		}
		if p < len(pattern) {
			if ok, next := matchOne(pattern, p, text[t]); ok {
				p, t = next, t+1
				continue
			}
		}
		// On a mismatch, let the most recent * consume one more byte, and try again.
		if star < 0 {
			return false
		}
		mark++
		p, t = star, mark
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// matchOne reports whether c matches the pattern element at p, and returns the position after that
// element.
func matchOne(pattern string, p int, c byte) (ok bool, next int) {
	switch pattern[p] {
	case '?':
		return true, p + 1
	case '[':
		return matchClass(pattern, p+1, c)
	case '\\':
		if p+1 < len(pattern) {
			p++
		}
	}
	return pattern[p] == c, p + 1
}

// matchClass reports whether c matches a bracketed class whose contents start at p, and returns the
// position after the class. As in Redis, an unclosed class extends to the end of the pattern.
func matchClass(pattern string, p int, c byte) (ok bool, next int) {
	not := p < len(pattern) && pattern[p] == '^'
	if not {
		p++
	}
	for ; p < len(pattern) && pattern[p] != ']'; p++ {
		switch {
		case pattern[p] == '\\' && p+1 < len(pattern):
			p++
			ok = ok || pattern[p] == c
		case p+2 < len(pattern) && pattern[p+1] == '-':
			lo, hi := pattern[p], pattern[p+2]
			if lo > hi {
				lo, hi = hi, lo
			}
			ok = ok || (lo <= c && c <= hi)
			p += 2
		default:
			ok = ok || pattern[p] == c
		}
	}
	return ok != not, min(p+1, len(pattern))
}
