// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"strings"

	"lateral/internal/base/borrow"
)

// This file implements the string functions that take Lua patterns. A pattern such as a*a*a*b can
// take hours on a text of a few kilobytes, so matching counts steps and can be aborted.

// Special values of capture.size: a capture whose closing parenthesis has not been reached, and a
// position capture, "()".
const (
	unfinished = -1
	position   = -2
)

const maxCaptures = 32

// A matcher matches a text s against a Lua 5.1 pattern p by backtracking.
type matcher struct {
	l        *state
	s, p     string
	captures []capture
	depth    int
}

type capture struct{ from, size int }

// match matches the pattern from offset p against the text at offset s. It returns the offset at
// which the match ends, or -1.
func (m *matcher) match(s, p int) int {
	if m.depth++; m.depth > maxLevels {
		m.l.fail("pattern too complex")
	}
	end := m.matchItems(s, p)
	m.depth--
	return end
}

// matchItems does the work of match. It loops over simple items, and recurses where it may have to
// backtrack.
func (m *matcher) matchItems(s, p int) int {
	for p < len(m.p) {
		m.l.step()
		// Handle captures, the end anchor, and %b, %f and back references.
		switch next := m.at(p + 1); {
		case m.p[p] == '(' && next == ')':
			return m.startCapture(s, p+2, position)
		case m.p[p] == '(':
			return m.startCapture(s, p+1, unfinished)
		case m.p[p] == ')':
			return m.endCapture(s, p+1)
		case m.p[p] == '$' && p+1 == len(m.p):
			if s == len(m.s) {
				return s
			}
			return -1
		case m.p[p] == '%' && (next == 'b' || next == 'f' || next >= '0' && next <= '9'):
			if s, p = m.special(s, p, next); s < 0 {
				return -1
			}
			continue
		}
		// Anything else matches a single character, and may be followed by a quantifier.
		end := m.itemEnd(p)
		fits := s < len(m.s) && m.matchesByte(m.s[s], p, end)
		switch m.at(end) {
		case '?':
			if fits {
				if e := m.match(s+1, end+1); e >= 0 {
					return e
				}
			}
			p = end + 1
			continue
		case '+':
			if !fits {
				return -1
			}
			return m.longest(s, p, end)
		case '*':
			return m.longest(s, p, end)
		case '-':
			return m.shortest(s, p, end)
		}
		if !fits {
			return -1
		}
		s, p = s+1, end
	}
	return s
}

// at returns the pattern byte at offset p, or 0 beyond the end of the pattern.
func (m *matcher) at(p int) byte {
	if p < len(m.p) {
		return m.p[p]
	}
	return 0
}

func (m *matcher) startCapture(s, p, size int) int {
	if len(m.captures) == maxCaptures {
		m.l.fail("too many captures")
	}
	m.captures = append(m.captures, capture{s, size})
	n := len(m.captures)
	end := m.match(s, p)
	if end < 0 {
		m.captures = m.captures[:n-1]
	}
	return end
}

func (m *matcher) endCapture(s, p int) int {
	for i := len(m.captures) - 1; i >= 0; i-- {
		if c := &m.captures[i]; c.size == unfinished {
			c.size = s - c.from
			end := m.match(s, p)
			if end < 0 {
				m.captures[i].size = unfinished
			}
			return end
		}
	}
	m.l.fail("invalid pattern capture")
	return -1
}

// special matches %b, %f, or a back reference such as %1. It returns the text and pattern offsets
// after the item; the text offset is -1 if the item does not match.
func (m *matcher) special(s, p int, kind byte) (int, int) {
	switch kind {
	case 'b':
		if p+3 >= len(m.p) {
			m.l.fail("unbalanced pattern")
		}
		return m.balanced(s, m.p[p+2], m.p[p+3]), p + 4
	case 'f':
		// A frontier matches where the previous character is outside the set, and the next
		// character is inside it.
		p += 2
		if m.at(p) != '[' {
			m.l.fail("%s", "missing '[' after '%f' in pattern")
		}
		end := m.itemEnd(p)
		var before, after byte
		if s > 0 {
			before = m.s[s-1]
		}
		if s < len(m.s) {
			after = m.s[s]
		}
		if m.matchesByte(before, p, end) || !m.matchesByte(after, p, end) {
			return -1, end
		}
		return s, end
	}
	i := int(kind) - '1'
	if i < 0 || i >= len(m.captures) || m.captures[i].size == unfinished {
		m.l.fail("invalid capture index")
	}
	c := m.captures[i]
	if c.size < 0 || !strings.HasPrefix(m.s[s:], m.s[c.from:c.from+c.size]) {
		return -1, p + 2
	}
	return s + c.size, p + 2
}

func (m *matcher) balanced(s int, open, shut byte) int {
	if s >= len(m.s) || m.s[s] != open {
		return -1
	}
	for level := 1; s+1 < len(m.s); {
		m.l.step()
		s++
		switch m.s[s] {
		case shut:
			if level--; level == 0 {
				return s + 1
			}
		case open:
			level++
		}
	}
	return -1
}

func (m *matcher) longest(s, p, end int) int {
	n := 0
	for s+n < len(m.s) && m.matchesByte(m.s[s+n], p, end) {
		m.l.step()
		n++
	}
	least := 0
	if m.at(end) == '+' {
		least = 1
	}
	for ; n >= least; n-- {
		if e := m.match(s+n, end+1); e >= 0 {
			return e
		}
	}
	return -1
}

func (m *matcher) shortest(s, p, end int) int {
	for {
		if e := m.match(s, end+1); e >= 0 {
			return e
		}
		if s >= len(m.s) || !m.matchesByte(m.s[s], p, end) {
			return -1
		}
		s++
	}
}

// itemEnd returns the pattern offset after the single-character item that starts at p.
func (m *matcher) itemEnd(p int) int {
	c := m.p[p]
	p++
	switch c {
	case '%':
		if p >= len(m.p) {
			m.l.fail("%s", "malformed pattern (ends with '%')")
		}
		return p + 1
	case '[':
		if m.at(p) == '^' {
			p++
		}
		for first := true; first || m.at(p) != ']'; first = false {
			if p >= len(m.p) {
				m.l.fail("malformed pattern (missing ']')")
			}
			if p++; m.p[p-1] == '%' && p < len(m.p) {
				p++
			}
		}
		return p + 1
	}
	return p
}

// matchesByte reports whether c matches the single-character item at the pattern offsets [p, end).
func (m *matcher) matchesByte(c byte, p, end int) bool {
	switch m.p[p] {
	case '.':
		return true
	case '%':
		return inClass(c, m.p[p+1])
	case '[':
		return inSet(c, m.p[p+1:end-1])
	}
	return m.p[p] == c
}

func inSet(c byte, set string) bool {
	in := true
	if strings.HasPrefix(set, "^") {
		in, set = false, set[1:]
	}
	for i := 0; i < len(set); i++ {
		switch {
		case set[i] == '%' && i+1 < len(set):
			if i++; inClass(c, set[i]) {
				return in
			}
		case i+2 < len(set) && set[i+1] == '-':
			if set[i] <= c && c <= set[i+2] {
				return in
			}
			i += 2
		case set[i] == c:
			return in
		}
	}
	return !in
}

// inClass reports whether c is in a character class such as %a. An upper-case class letter means
// the complement.
func inClass(c, class byte) bool {
	letter := c|0x20 >= 'a' && c|0x20 <= 'z'
	digit := c >= '0' && c <= '9'
	var in bool
	switch class | 0x20 {
	case 'a':
		in = letter
	case 'c':
		in = c < ' ' || c == 0x7f
	case 'd':
		in = digit
	case 'l':
		in = letter && c >= 'a'
	case 'p':
		in = c > ' ' && c < 0x7f && !letter && !digit
	case 's':
		in = c == ' ' || c >= '\t' && c <= '\r'
	case 'u':
		in = letter && c < 'a'
	case 'w':
		in = letter || digit
	case 'x':
		in = digit || c|0x20 >= 'a' && c|0x20 <= 'f'
	case 'z':
		in = c == 0
	default:
		return class == c
	}
	// A character that is not a letter is not a class, and matches only itself.
	if class < 'A' || class > 'z' || class > 'Z' && class < 'a' {
		return class == c
	}
	return in == (class >= 'a')
}

// capture returns capture i. If the pattern has no captures, capture 0 is the whole match, from s
// to e.
func (m *matcher) capture(i, s, e int) value {
	if i >= len(m.captures) {
		if i > 0 {
			m.l.fail("invalid capture index")
		}
		return m.l.substringValue(m.s[s:e])
	}
	switch c := m.captures[i]; c.size {
	case unfinished:
		m.l.fail("unfinished capture")
	case position:
		return number(c.from + 1)
	}
	return m.l.substringValue(m.s[m.captures[i].from : m.captures[i].from+m.captures[i].size])
}

// push pushes the captures, and returns their number. If the pattern has no captures and
// orWholeMatch is set, it pushes the whole match instead.
func (m *matcher) push(s, e int, orWholeMatch bool) int {
	n := len(m.captures)
	if n == 0 && orWholeMatch {
		n = 1
	}
	for i := range n {
		m.l.push(m.capture(i, s, e))
	}
	return n
}

// next returns the offsets of the first match at or after s, or -1 and -1 if there is none.
func (m *matcher) next(s int) (from, to int) {
	p := 0
	if strings.HasPrefix(m.p, "^") {
		p = 1
	}
	for ; s <= len(m.s); s++ {
		m.captures = m.captures[:0]
		if e := m.match(s, p); e >= 0 {
			return s, e
		}
		if p == 1 {
			break
		}
	}
	return -1, -1
}

// find implements string.find if withPositions is set, and string.match otherwise.
func find(l *state, withPositions bool) int {
	m := matcher{l: l, s: checkString(l, 1), p: checkString(l, 2)}
	from := min(max(optPosition(l, 3, 1, len(m.s))-1, 0), len(m.s))
	// Use a plain substring search if the caller asks for one, or if the pattern has no special
	// characters.
	if withPositions && (l.arg(4).isTrue() || !strings.ContainsAny(m.p, "^$*+?.([%-")) {
		i := strings.Index(m.s[from:], m.p)
		if i < 0 {
			l.push(value{})
			return 1
		}
		l.push(number(from + i + 1))
		l.push(number(from + i + len(m.p)))
		return 2
	}
	s, e := m.next(from)
	if s < 0 {
		l.push(value{})
		return 1
	}
	if !withPositions {
		return m.push(s, e, true)
	}
	l.push(number(s + 1))
	l.push(number(e))
	return 2 + m.push(s, e, false)
}

func gmatch(l *state) int {
	text, pattern, at := checkString(l, 1), checkString(l, 2), 0
	l.push(native(func(l *state) int {
		m := matcher{l: l, s: text, p: pattern}
		for ; at <= len(text); at++ {
			m.captures = m.captures[:0]
			if e := m.match(at, 0); e >= 0 {
				s := at
				if at = e; e == s {
					at++
				}
				return m.push(s, e, true)
			}
		}
		return 0
	}))
	return 1
}

func gsub(l *state) int {
	m := matcher{l: l, s: checkString(l, 1), p: checkString(l, 2)}
	with := l.arg(3)
	if with.isNumber() {
		with = str(numberText(with.n))
	}
	switch with.kind() {
	case stringKind, tableKind, functionKind:
	default:
		argError(l, 3, "string/function/table expected")
	}
	left := optInt(l, 4, math.MaxInt)
	p := 0
	if strings.HasPrefix(m.p, "^") {
		p = 1
	}
	var b []byte // l.scratch cannot be used, because a replacement function may use it
	n := 0
	for s := 0; n < left; {
		m.captures = m.captures[:0]
		e := m.match(s, p)
		if e >= 0 {
			n++
			from := len(b)
			b = m.replace(b, with, s, e)
			l.accountString(len(b) - from)
		}
		// Continue after a non-empty match. Otherwise copy one byte, so that the loop makes
		// progress.
		if e > s {
			s = e
		} else if s < len(m.s) {
			b = append(b, m.s[s])
			s++
		} else {
			m.s = m.s[:0]
			break
		}
		// Stop if the pattern is anchored, or at the limit. m.s keeps the rest of the text, which
		// is appended below.
		if p == 1 || n >= left {
			m.s = m.s[s:]
			break
		}
	}
	b = l.appendText(b, m.s)
	l.accountString(len(b))
	l.push(str(borrow.String(b)))
	l.push(number(n))
	return 2
}

// replace appends the replacement for the match from s to e. with is the third argument of gsub: a
// string, table or function.
func (m *matcher) replace(b []byte, with value, s, e int) []byte {
	var v value
	switch with.kind() {
	case stringKind:
		with := with.s
		for i := 0; i < len(with); i++ {
			if with[i] != '%' {
				b = m.l.appendText(b, with[i:i+1])
				continue
			}
			switch i++; {
			case i == len(with):
				// After a trailing %, Lua's C implementation reads the string's terminating zero.
				b = append(b, 0)
			case with[i] == '0':
				b = m.l.appendText(b, m.s[s:e])
			case with[i] >= '1' && with[i] <= '9':
				text, _ := textOf(m.capture(int(with[i]-'1'), s, e))
				b = m.l.appendText(b, text)
			default:
				b = m.l.appendText(b, with[i:i+1])
			}
			m.l.step()
		}
		return b
	case tableKind:
		v = m.l.index(nil, with, m.capture(0, s, e))
	case functionKind:
		first := m.l.top
		m.push(s, e, true)
		m.l.call(nil, with, first)
		v = m.l.popFirst(first)
	}
	// A result of false or nil keeps the matched text.
	if !v.isTrue() {
		return m.l.appendText(b, m.s[s:e])
	}
	text, ok := textOf(v)
	if !ok {
		m.l.fail("invalid replacement value (a %s)", v.kind().String())
	}
	return m.l.appendText(b, text)
}
