// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"regexp"
	"strings"
)

const blanks = " \t\r\n"

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

var trailingComment = regexp.MustCompile(`(^|[^\\])[\t\pZ]#`)

// parseEnvironment parses the text of a systemd EnvironmentFile= (see systemd.exec(5)). skipped
// holds the numbers of the lines that systemd ignores because they are neither a comment nor a
// valid assignment. commented holds the numbers of the assignments that seem to end in a comment,
// which systemd takes as part of the value.
func parseEnvironment(text string) (variables map[string]string, skipped, commented []int) {
	variables = map[string]string{}
	rest := strings.TrimLeft(text, blanks)
	for rest != "" {
		number := 1 + strings.Count(text[:len(text)-len(rest)], "\n")
		line := rest[:lineEnd(rest)]
		name, _, assigns := strings.Cut(line, "=")
		switch {
		case line[0] == '#' || line[0] == ';':
			rest = rest[len(line):]
		case !assigns:
			skipped = append(skipped, number)
			rest = rest[len(line):]
		default:
			var value string
			var hasComment bool
			// A value can span several lines, so parse it from all the remaining text.
			value, rest, hasComment = cutValue(rest[len(name)+1:])
			if hasComment {
				commented = append(commented, number)
			}
			name = strings.TrimRight(name, blanks)
			if variableName.MatchString(name) {
				variables[name] = value
			} else {
				skipped = append(skipped, number)
			}
		}
		rest = strings.TrimLeft(rest, blanks)
	}
	return variables, skipped, commented
}

func lineEnd(text string) int {
	if i := strings.IndexAny(text, "\r\n"); i >= 0 {
		return i
	}
	return len(text)
}

// cutValue parses the value after the equals sign: any number of quoted parts, followed by unquoted
// text. It also returns the remaining input, and whether the unquoted text has a # after a blank.
func cutValue(text string) (value, rest string, hasComment bool) {
	var b strings.Builder
	for {
		untrimmed := text
		text = strings.TrimLeft(text, " \t")
		var part string
		switch {
		case strings.HasPrefix(text, "'"):
			part, text, _ = strings.Cut(text[1:], "'")
		case strings.HasPrefix(text, `"`):
			part, text = cutDoubleQuoted(text[1:])
		default:
			part, text = cutPlain(text)
			return b.String() + part, text, trailingComment.MatchString(untrimmed[:len(untrimmed)-len(text)])
		}
		b.WriteString(part)
	}
}

func cutDoubleQuoted(text string) (value, rest string) {
	var out []byte
	for i := 0; i < len(text); i++ {
		escapes := text[i] == '\\' && i+1 < len(text)
		switch {
		case text[i] == '"':
			return string(out), text[i+1:]
		case escapes && text[i+1] == '\n':
			i++
		case escapes && strings.ContainsRune("\"\\`$", rune(text[i+1])):
			i++
			out = append(out, text[i])
		default:
			out = append(out, text[i])
		}
	}
	return string(out), ""
}

// cutPlain parses unquoted text up to the end of the line. A backslash escapes the next character
// or continues the line, and quotes have no special meaning.
func cutPlain(text string) (value, rest string) {
	var out []byte
	kept := 0 // the length without trailing blanks
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\n', '\r':
			return string(out[:kept]), text[i:]
		case ' ', '\t':
			out = append(out, text[i])
			continue
		case '\\':
			i++
			if i < len(text) && text[i] != '\n' && text[i] != '\r' {
				out = append(out, text[i])
			}
		default:
			out = append(out, text[i])
		}
		kept = len(out)
	}
	return string(out[:kept]), ""
}

// splitWords splits a variable's value as systemd does for $NAME in ExecStart=: at white space,
// except inside quotes and after a backslash.
func splitWords(text string) (words []string) {
	for {
		text = strings.TrimLeft(text, blanks)
		if text == "" {
			return words
		}
		var word string
		word, text = cutWord(text)
		words = append(words, word)
	}
}

func cutWord(text string) (word, rest string) {
	var out []byte
	var quote byte // the open quote character, or 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case c == '\\':
			i++
			if i < len(text) {
				out = append(out, text[i])
			}
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			out = append(out, c)
		case c == '"' || c == '\'':
			quote = c
		case strings.IndexByte(blanks, c) >= 0:
			return string(out), text[i:]
		default:
			out = append(out, c)
		}
	}
	return string(out), ""
}
