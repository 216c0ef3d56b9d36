// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// nextMapEntry matches an entry that follows a semicolon or a blank. Blanks
// cannot simply be split at, because region names may contain them.
var nextMapEntry = regexp.MustCompile(`[;\s\pZ][^;=\s\pZ]+[\s\pZ]*=`)

// splitMap splits the text of a map into entries, at commas, semicolons, blanks and line ends. A
// text without entries is returned as a single entry, so that parsing it reports an error.
func splitMap(text string) []string {
	var entries []string
	for rest := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' || r == '\r' }) {
		for rest != "" {
			name, end := strings.IndexByte(rest, '=')+1, len(rest)
			if at := nextMapEntry.FindStringIndex(rest[name:]); at != nil {
				end = name + at[0]
			}
			if e := strings.TrimFunc(rest[:end], func(r rune) bool { return r == ';' || unicode.IsSpace(r) }); e != "" {
				entries = append(entries, e)
			}
			rest = rest[end:]
		}
	}
	if entries == nil {
		return []string{text}
	}
	return entries
}

// checkMapEntry rejects typing errors that would become part of a name and so send keys to the
// wrong region.
func checkMapEntry(from, region string) error {
	for _, s := range []string{from, region} {
		if strings.Trim(s, `"'“”‘’`) != s {
			return fmt.Errorf("%.40q has quotes; remove them", s)
		}
		if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
			return fmt.Errorf("%.40q has an invisible character; type it again", s)
		}
	}
	if strings.ContainsAny(region, "=;") || strings.Contains(region, " #") {
		return fmt.Errorf("%.40q is not one region; write entries as 0=A,1=B", region)
	}
	return nil
}
