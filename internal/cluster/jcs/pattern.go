// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
)

// A Pattern matches a java.util.regex expression that Go's regexp package does not support, such as
// one with a lookahead. Matching uses backtracking, which can take exponential time, so each match
// has a timeout.
type Pattern struct{ re *regexp2.Regexp }

// maxPattern limits the size of a pattern in bytes, because peers supply the patterns that this
// node compiles.
const maxPattern = 4096

// ErrPattern is returned for unsupported patterns.
var ErrPattern = errors.New("this Java pattern is not supported")

// NewPattern compiles a pattern that must match a whole text.
func NewPattern(text string) (*Pattern, error) {
	if len(text) > maxPattern {
		return nil, fmt.Errorf("%w: it has %d bytes, at most %d are allowed", ErrPattern, len(text), maxPattern)
	}
	same, err := translatePattern(text)
	if err != nil {
		return nil, err
	}
	// Compile the pattern on its own first. Inside the anchoring group, an invalid pattern such as
	// "a)|(b" would become valid.
	if _, err = regexp2.Compile(same, regexp2.Singleline); err == nil {
		var re *regexp2.Regexp
		if re, err = regexp2.Compile(`\A(?:`+same+`)\z`, regexp2.Singleline); err == nil {
			return &Pattern{re}, nil
		}
	}
	return nil, fmt.Errorf("%w: %w", ErrPattern, err)
}

// Match reports whether the whole text matches the pattern. It returns an error if matching exceeds
// the given timeout.
func (p *Pattern) Match(text string, within time.Duration) (bool, error) {
	p.re.MatchTimeout = within
	return p.re.MatchString(text)
}

// translatePattern converts a Java pattern to the .NET syntax that regexp2 uses. A possessive
// quantifier ("a++") becomes an atomic group ("(?>a+)"), and the characters of a quoted section
// (\Q…\E) are escaped. Nested character classes are not supported.
func translatePattern(p string) (string, error) {
	var out []byte
	atom := -1 // position in out of the last item that a quantifier would apply to
	// groups holds the position in out of each open parenthesis.
	var groups []int
	for i := 0; i < len(p); {
		// Find the length n of the next token. Also track the start of the last item that a
		// quantifier could apply to.
		n, quantifier := 1, false
		switch c := p[i]; {
		case strings.HasPrefix(p[i:], `\Q`):
			text, _, _ := strings.Cut(p[i+2:], `\E`)
			i = min(i+2+len(text)+2, len(p))
			for _, r := range text {
				atom = len(out)
				out = append(out, regexp2.Escape(string(r))...)
			}
			continue
		case c == '\\':
			atom, n = len(out), escapeLength(p[i:])
		case c == '[':
			if n = charClassLength(p[i:]); n == 0 {
				return "", fmt.Errorf("%w: a character class is unterminated or nested", ErrPattern)
			}
			atom = len(out)
		case c == '(':
			groups = append(groups, len(out))
			atom = -1
			if strings.HasPrefix(p[i:], "(?") {
				n = 2 // this ? is not a quantifier
			}
		case c == ')':
			atom = -1
			if len(groups) > 0 {
				atom, groups = groups[len(groups)-1], groups[:len(groups)-1]
			}
		case c == '|', c == '^', c == '$':
			atom = -1
		case c == '*', c == '+', c == '?':
			quantifier = true
		case c == '{':
			n, quantifier = strings.IndexByte(p[i:], '}')+1, true
			if n == 0 {
				return "", fmt.Errorf("%w: a repetition is unterminated", ErrPattern)
			}
		default:
			atom = len(out)
			for i+n < len(p) && p[i+n]&0xc0 == 0x80 { // the remaining bytes of a character
				n++
			}
		}
		out = append(out, p[i:i+n]...)
		i += n
		// A "+" after a quantifier makes it possessive, so wrap the atom and its quantifier in an
		// atomic group. A "?" makes it lazy, which .NET writes in the same way.
		if quantifier {
			switch {
			case atom >= 0 && strings.HasPrefix(p[i:], "+"):
				out = append(out[:atom:atom], "(?>"+string(out[atom:])+")"...)
				i++
			case strings.HasPrefix(p[i:], "?"):
				out = append(out, '?')
				i++
			}
			atom = -1
		}
	}
	return string(out), nil
}

// escapeLength returns the length of the escape sequence at the start of p.
func escapeLength(p string) int {
	if len(p) > 2 && (p[1] == 'p' || p[1] == 'P' || p[1] == 'x' || p[1] == 'k') && (p[2] == '{' || p[2] == '<') {
		if end := strings.IndexAny(p, "}>"); end > 0 {
			return end + 1
		}
	}
	return min(2, len(p))
}

// charClassLength returns the length of the character class at the start of p. It returns 0 if the
// class is unterminated or uses nesting or intersection, as in Java's [a-z&&[^x]].
func charClassLength(p string) int {
	for i := 1; i < len(p); i++ {
		switch {
		case p[i] == '\\':
			i++
		case p[i] == '[', strings.HasPrefix(p[i:], "&&"):
			return 0
		case p[i] == ']':
			return i + 1
		}
	}
	return 0
}
