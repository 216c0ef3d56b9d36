// SPDX-License-Identifier: Apache-2.0

package command

// MatchGlob reports whether text fits a Redis pattern: * ? [a-z] [^a] \x (stringmatchlen). It
// looks at each byte of the pattern at most once per byte of the text, so no pattern costs
// more than the product of both lengths.
func MatchGlob(pattern, text string) bool {
	if text == "" {
		return pattern == "" // in Redis not even * matches it
	}
	p, t := 0, 0
	star, mark := -1, 0 // after the last *, and where in the text it was tried
	for t < len(text) {
		if p < len(pattern) && pattern[p] == '*' {
			p++
			if p == len(pattern) { // the last * takes the rest, which need not be read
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

// matchOne compares one byte with the pattern at p, and returns the position after it.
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

// matchClass compares a byte with a class in brackets. One that is not closed ends with the
// pattern, as in Redis.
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
