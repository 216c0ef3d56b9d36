// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"lateral/cache"
)

// Keys can be session ids, and reports reach logs and screens. These functions return what of a key
// identifies the application's code, and nothing that would log anyone in.

const (
	maxPrefix    = 48 // bytes
	maxShownKey  = 96 // bytes
	shownIDChars = 4  // characters
)

func inWord(c rune) bool { return unicode.IsLetter(c) || unicode.IsDigit(c) }

// isID reports whether a run of letters and digits may be random, rather than a word or a small number.
func isID(word string) bool {
	const shortest, longestWord = 8, 15
	if len(word) < shortest {
		return false
	}
	upper := 0
	for _, c := range word {
		if unicode.IsUpper(c) {
			upper++
		}
	}
	mixedCase := upper > 2 && upper < utf8.RuneCountInString(word)
	return len(word) > longestWord || mixedCase || strings.ContainsFunc(word, unicode.IsDigit)
}

// firstID returns where the first id in a text begins, or the length of the text.
func firstID(text string) int {
	for at := 0; at < len(text); {
		length := strings.IndexFunc(text[at:], func(c rune) bool { return !inWord(c) })
		if length < 0 {
			length = len(text) - at
		}
		if isID(text[at : at+length]) {
			return at
		}
		_, separator := utf8.DecodeRuneInString(text[at+length:])
		at += length + separator
	}
	return len(text)
}

// firstRunes returns at most n characters.
func firstRunes(text string, n int) string {
	for at := range text {
		if n == 0 {
			return text[:at]
		}
		n--
	}
	return text
}

// prefixOf returns the start of a key up to the first colon that follows a letter, as Django's keys
// begin with ":1:". Without one it is the start up to another separator, or a few characters.
func prefixOf(key string) string {
	text := cache.KeyText(key)
	text = text[:min(len(text), 2*maxPrefix)]
	head := text[:min(firstID(text), maxPrefix)]
	if letter := strings.IndexFunc(head, unicode.IsLetter); letter >= 0 {
		for _, separators := range [...]string{":", "/|._- "} {
			if i := strings.IndexAny(head[letter:], separators); i >= 0 {
				return strings.ToValidUTF8(head[:letter+i+1], "?")
			}
		}
	}
	return strings.ToValidUTF8(firstRunes(head, shownIDChars), "?")
}

// Redacted returns a key up to the first characters of its first id. The result is a copy.
func Redacted(key string) string {
	text := cache.KeyText(key)
	id := firstID(text)
	end := min(id+len(firstRunes(text[id:], shownIDChars)), maxShownKey)
	shown := strings.Clone(strings.ToValidUTF8(text[:end], "?"))
	if end < len(text) {
		shown += "…"
	}
	return shown
}
