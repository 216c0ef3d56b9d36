// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"lateral/internal/base/cache"
)

// Keys can contain session IDs, and collision reports end up in logs and on screens. These
// functions keep the part of a key that identifies the application code, and omit anything that
// could be used to log in.

const (
	maxPrefix    = 48 // longest key prefix that is reported, in bytes
	maxShownKey  = 96 // longest redacted key, in bytes
	shownIDChars = 4  // characters of an ID that are shown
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

// firstID returns the offset of the first word in text that looks like an ID, or len(text) if there
// is none.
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

// prefixOf returns a key's prefix up to and including the first colon that follows a letter.
// Earlier colons are skipped because Django's keys begin with ":1:". Without such a colon, it stops
// at another separator or after a few characters.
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

// Redacted returns a copy of key that is cut off a few characters into the first word that looks
// like an ID.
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
