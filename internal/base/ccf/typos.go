// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"lateral/internal/base/textfmt"
)

// This file recognises typing and pasting errors, so that a finding names the
// cause instead of its effect.

const quotes = `"'“”„‘’`

var (
	inlineComment = regexp.MustCompile(`[\s\pZ](#|//|[;!] \pL+( |$)).*`)
	hashComment   = regexp.MustCompile(`[\s\pZ](#|//).*`) // for lists, in which ; is a separator and does not start a comment
)

// asUTF8 reinterprets a text that was decoded as ISO-8859-1. If the original bytes are valid UTF-8,
// it returns them as such, and otherwise s unchanged.
//
// A JCS file must be read as Java reads it, but editors save UTF-8. Without this second reading, a
// finding about a pasted non-breaking space could only quote "Â".
func asUTF8(s string) string {
	raw := make([]byte, 0, len(s))
	for _, r := range s {
		if r > unicode.MaxLatin1 {
			return s
		}
		raw = append(raw, byte(r))
	}
	if !utf8.Valid(raw) {
		return s
	}
	return string(raw)
}

// javaEscapes lists the non-ASCII characters of s with their \uXXXX form.
func javaEscapes(s string) string {
	var list []string
	for i, r := range s {
		if r > unicode.MaxASCII && len(list) < 5 && !strings.ContainsRune(s[:i], r) {
			text := printable(string(r)) + " as "
			for _, u := range utf16.AppendRune(nil, r) {
				text += fmt.Sprintf(`\u%04x`, u)
			}
			list = append(list, text)
		}
	}
	return strings.Join(list, ", ")
}

// pastedCharacter describes the first character in s that word processors and web pages substitute
// for an ASCII character, such as a curly quote. It returns "" if there is none.
func pastedCharacter(s string) string {
	for _, r := range asUTF8(s) {
		switch {
		case r <= unicode.MaxASCII:
		case r == '\u00a0':
			return "an invisible non-breaking space (U+00A0)"
		case textfmt.Blank(r):
			return fmt.Sprintf("an invisible character (%U)", r)
		case strings.ContainsRune(quotes, r), r >= 0x91 && r <= 0x94: // 0x91 to 0x94 are the curly quotes of Windows-1252
			return "a curly quote"
		case unicode.Is(unicode.Pd, r), r == '−', r == 0x96, r == 0x97:
			return "a typographic dash"
		}
	}
	return ""
}

// typingError returns a likely mistake in a value and its remedy, or "". It
// never quotes the value, which may be a secret.
func typingError(value string) (saw, do string) {
	text := javaTrim(value)
	switch {
	case inlineComment.MatchString(" "+text) && !strings.HasPrefix(text, "//"):
		return "a comment after the value is part of the value", "put the comment on a line of its own"
	case pastedCharacter(text) != "":
		return pastedCharacter(text) + " in the value", "type the value again in plain ASCII, without quotes"
	case strings.Trim(text, quotes) != text:
		return "the quotes are part of the value", "remove the quotes"
	case strings.ContainsAny(text, "\t\n\r\f"):
		return "a tab or line break in the value", `remove it; a backslash starts an escape such as \t, so write / in paths`
	case strings.HasSuffix(text, ";"):
		return "the semicolon at the end is part of the value", "remove the semicolon"
	}
	return "", ""
}

// badValue reports a value that cannot be used as intended. If the value contains a likely typing
// error, the finding describes that error and its remedy instead of t.saw and t.do.
func (r *reader) badValue(e entry, t problem) {
	saw, do := typingError(e.value)
	if saw == "" {
		r.report(t.severity, e, t.saw, t.why, t.do)
		return
	}
	r.fs.explain(e.pos, r.fs.warnOnce(saw+t.why+t.severity.String(), e, saw, t.why, do))
	if t.severity == Error {
		r.report(Error, e, saw, t.why, do)
	}
}
