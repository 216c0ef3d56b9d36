// SPDX-License-Identifier: Apache-2.0

package textfmt

import (
	"regexp"
	"strings"
)

// A Vocabulary is the set of terms in which messages are shown. They are written once, in the terms of JCS,
// because the same code serves both kinds of users, and peers of other releases send theirs as sentences.
type Vocabulary int

// The vocabularies.
const (
	JCS   Vocabulary = iota // node, region, element, lifetime
	Redis                   // host, database, key, TTL
)

// redisTerms has words and pairs of words. A pair goes first.
var redisTerms = map[string]string{
	"region": "database", "regions": "databases", "Regions": "Databases", "ordered region": "database", "ordered regions": "databases",
	"element": "key", "elements": "keys", "an element": "a key",
	"node": "host", "nodes": "hosts", "member": "host", "members": "hosts",
	"endpoint": "host", "endpoints": "hosts", "an endpoint": "a host", "endpoint LTCP": "this host",
	"lifetime": "TTL", "lifetimes": "TTLs",
}

var (
	// token matches a colour, a quotation, or a word. A path, a flag or a ccf key is one word, and so no term.
	token        = regexp.MustCompile(`\x1b\[\d*m|"(\\.|[^"\\\n])*"|\B'[^'\n]*'|[^\s\x1b(),;"▾]*[^\s\x1b(),;"▾.:]`)
	databaseName = regexp.MustCompile(`^RespDB(\d+)$`)
	memberName   = regexp.MustCompile(`^(\w[\w.-]*)/([\w-]+)(?:\.LTCP)?(@.*|'s)?$`)
	processID    = regexp.MustCompile(`^\d{1,7}$`)
)

// VocabularyOfError is for a message whose node is unknown: that of Redis if it names a database as a region.
func VocabularyOfError(text string) Vocabulary {
	if strings.Contains(text, "region RespDB") {
		return Redis
	}
	return JCS
}

// Text translates a message. Keys and values in it must be quoted, or be added afterwards.
func (v Vocabulary) Text(text string) string {
	if v == JCS {
		return text
	}
	var out strings.Builder
	words, done, previous := token.FindAllStringIndex(text, -1), 0, ""
	for i, at := range words {
		if at[0] < done {
			continue
		}
		out.WriteString(text[done:at[0]])
		word, pair := text[at[0]:at[1]], ""
		if i+1 < len(words) {
			pair = text[at[0]:words[i+1][1]]
		}
		translated, length := redisTerm(word, pair)
		// After a command or the word itself, the number is enough.
		if databaseName.MatchString(word) && word != text && !takesNumber[previous] {
			out.WriteString("database ")
		}
		out.WriteString(translated)
		done, previous = at[0]+length, translated
	}
	return out.String() + text[done:]
}

// Texts translates each of some messages into a new slice.
func (v Vocabulary) Texts(texts []string) (out []string) {
	for _, text := range texts {
		out = append(out, v.Text(text))
	}
	return out
}

var takesNumber = map[string]bool{"database": true, "verify": true, "why": true, "stats": true, "keys": true, "recover": true}

// redisTerm translates a word, or the pair that begins with it, and returns the length of what it replaces.
func redisTerm(word, pair string) (term string, length int) {
	for _, known := range []string{pair, word} {
		if term, found := redisTerms[known]; found {
			return term, len(known)
		}
	}
	if m := databaseName.FindStringSubmatch(word); m != nil {
		return m[1], len(word)
	}
	m := memberName.FindStringSubmatch(word)
	if m == nil || processID.MatchString(m[1]) {
		return word, len(word)
	}
	name := strings.TrimSuffix(m[1]+"/"+m[2], "/lateral") + m[3]
	if pair == word+" LTCP" {
		return name, len(pair)
	}
	return name, len(word)
}
