// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// An entry is one key of a file with its value, both unescaped.
type entry struct {
	key, value string
	pos        Pos // where its logical line starts
}

// A lexer splits a .properties text into entries exactly as java.util.Properties does (JDK:
// Properties.LineReader, load0, loadConvert). It also tracks line numbers.
type lexer struct {
	data   []byte
	isUTF8 bool // the encoding of data is UTF-8 instead of Java's ISO-8859-1
	pos    int
	line   int    // line number of data[pos], starting at 1
	text   []byte // the logical line of the last entry
	bad    func(line int, saw, why, do string)
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\f' }
func isEOL(c byte) bool   { return c == '\n' || c == '\r' }

// next returns the next entry, or false at the end of the input. It reports malformed lines to
// l.bad and skips them.
func (l *lexer) next() (entry, bool) {
	for {
		text, line, ok := l.logicalLine()
		if !ok {
			return entry{}, false
		}
		if len(text) > maxLine {
			l.bad(line, "a line of more than "+strconv.Itoa(maxLine)+" bytes",
				"the line is ignored, because no setting is that long", "look for a stray \\ at a line's end, or for binary data")
			continue
		}
		if l.isUTF8 && !utf8.Valid(text) {
			l.bad(line, "this line is not UTF-8", "a file with a Mode or with short keys is read as UTF-8", "save the file as UTF-8")
			continue
		}
		l.text = text
		key, value := splitKeyValue(text)
		k, kok := l.unescape(key)
		v, vok := l.unescape(value)
		if kok && vok {
			return entry{key: k, value: v, pos: Pos{Line: line}}, true
		}
		l.bad(line, `\u without four hexadecimal digits`, "Java refuses the whole file because of it",
			`write \uXXXX, or \\u for a backslash and a u`)
	}
}

// logicalLine returns the next logical line and the number of the line on which it starts. It skips
// comments and blank lines, and joins lines that end in a backslash. An overlong line is cut to
// maxLine+1 bytes, so that the caller can detect it.
func (l *lexer) logicalLine() (text []byte, start int, ok bool) {
	for {
		for l.pos < len(l.data) && isBlank(l.data[l.pos]) {
			l.pos++
		}
		if l.pos == len(l.data) {
			return text, start, len(text) > 0
		}
		c := l.data[l.pos]
		switch {
		case isEOL(c) && len(text) > 0: // a blank line ends a continuation
			return text, start, true
		case isEOL(c):
			l.eol()
			continue
		case len(text) == 0 && (c == '#' || c == '!'):
			l.restOfLine()
			continue
		case len(text) == 0:
			start = l.line
		}
		natural := l.restOfLine()
		// The line continues only if it ends in an odd number of backslashes. A pair is an escaped
		// backslash.
		slashes := 0
		for slashes < len(natural) && natural[len(natural)-1-slashes] == '\\' {
			slashes++
		}
		continued := slashes%2 == 1
		if continued {
			natural = natural[:len(natural)-1]
		}
		text = append(text, natural[:min(len(natural), maxLine+1-len(text))]...)
		// A backslash normally continues the line. At the very end of the input, however, Java ends
		// the line there, even if it is empty. The exception is a backslash followed by \r\n.
		if width := l.eol(); !continued || width < 2 && l.pos == len(l.data) {
			return text, start, true
		}
	}
}

// restOfLine consumes and returns the rest of the current line, without the line terminator.
func (l *lexer) restOfLine() []byte {
	from := l.pos
	for l.pos < len(l.data) && !isEOL(l.data[l.pos]) {
		l.pos++
	}
	return l.data[from:l.pos]
}

// eol steps over one \n, \r or \r\n, if there is one, and returns its width.
func (l *lexer) eol() int {
	if l.pos == len(l.data) {
		return 0
	}
	from := l.pos
	if l.data[l.pos] == '\r' && l.pos+1 < len(l.data) && l.data[l.pos+1] == '\n' {
		l.pos++
	}
	l.pos++
	l.line++
	return l.pos - from
}

// splitKeyValue splits a line at the first unescaped blank, = or :. It drops the blanks that
// follow, and one = or : among them. Trailing blanks stay in the value.
func splitKeyValue(text []byte) (key, value []byte) {
	end := 0
	for end < len(text) && !isBlank(text[end]) && text[end] != '=' && text[end] != ':' {
		if text[end] == '\\' {
			end++
		}
		end++
	}
	end = min(end, len(text))
	from, separated := end, false
	for from < len(text) {
		c := text[from]
		if !isBlank(c) {
			if separated || c != '=' && c != ':' {
				break
			}
			separated = true
		}
		from++
	}
	return text[:end], text[from:]
}

// unescape decodes text with Java's escapes. It returns false for a malformed \u.
func (l *lexer) unescape(raw []byte) (string, bool) {
	if !l.isUTF8 {
		raw, _ = charmap.ISO8859_1.NewDecoder().Bytes(raw) // cannot fail: every byte is a character
	}
	b := bytes.Runes(raw)
	var s strings.Builder
	var high rune // first half of a surrogate pair, not yet written
	// Java's \u escapes are UTF-16 code units, so put combines surrogate pairs.
	put := func(r rune) {
		if high != 0 {
			if pair := utf16.DecodeRune(high, r); pair != utf8.RuneError {
				s.WriteRune(pair)
				high = 0
				return
			}
			s.WriteRune(utf8.RuneError)
			high = 0
		}
		if utf16.IsSurrogate(r) && r < 0xdc00 {
			high = r
			return
		}
		s.WriteRune(r) // half a pair becomes U+FFFD
	}
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' || i+1 == len(b) {
			put(b[i])
			continue
		}
		i++
		switch b[i] {
		case 'u':
			if len(b)-i < 5 {
				return "", false
			}
			n, err := strconv.ParseUint(string(b[i+1:i+5]), 16, 16)
			if err != nil {
				return "", false
			}
			put(rune(n))
			i += 4
		case 't':
			put('\t')
		case 'n':
			put('\n')
		case 'r':
			put('\r')
		case 'f':
			put('\f')
		default:
			put(b[i])
		}
	}
	if high != 0 {
		s.WriteRune(utf8.RuneError)
	}
	return s.String(), true
}

var (
	errUnclosed = errors.New("${ without a }")
	errTooLong  = errors.New("the value exceeds 64 KiB after ${} is expanded")
)

// substitute replaces every ${name} in a value with the result of lookup. The replacement text is
// not expanded again (JCS: OptionConverter.substVars).
func substitute(value string, lookup func(name string) string) (string, error) {
	var s strings.Builder
	for rest := value; ; {
		before, after, found := strings.Cut(rest, "${")
		s.WriteString(before)
		if s.Len() > maxLine {
			return "", errTooLong
		}
		if !found {
			return s.String(), nil
		}
		name, tail, closed := strings.Cut(after, "}")
		if !closed {
			return value, errUnclosed
		}
		s.WriteString(lookup(name))
		rest = tail
	}
}

// printable truncates a text for use in a message, and escapes its control characters.
func printable(s string) string {
	const most = 120
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most], "") + "…"
	}
	if strings.IndexFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) < 0 {
		return s
	}
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

// quote returns the printable form of s in double quotes.
func quote(s string) string { return `"` + printable(s) + `"` }
