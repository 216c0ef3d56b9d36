// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
)

// mergedFiles holds the entries of all files of a service. Each key occurs once, in the order of
// the files.
type mergedFiles struct {
	fs            *findings
	entries       []entry
	index         map[string]int  // key → position in entries
	usedVariables map[string]bool // names that occur in some ${}

	raw       map[string]string // key → value before ${} is replaced
	undefined map[string]string // key → the first undefined variable in its value
	// incomplete holds the keys whose value is on the next line, or has an undefined or unclosed
	// ${}.
	incomplete map[string]bool
	origins    map[Pos]origin
	short      map[*key]bool // the attributes that are written as short keys
	ignored    []entry       // lines and overrides that are not in entries

	firstUnreadable bool // the first file could not be read
	shortKeys       bool // at least one short key is in effect
	shortOnly       bool // the files have short keys, and no JCS keys
}

// An origin records how a line got its key and value.
type origin struct {
	short       bool     // the key is written without its prefix
	environment []string // the environment variables used in the value
}

// read merges the files of a service and expands ${}.
func (o Options) read(fs *findings, files []Source) *mergedFiles {
	s := &mergedFiles{fs: fs, index: map[string]int{}, usedVariables: map[string]bool{}, raw: map[string]string{},
		undefined: map[string]string{}, incomplete: map[string]bool{}, origins: map[Pos]origin{}, short: map[*key]bool{}}
	lists := make([][]entry, len(files))
	for i, f := range files {
		list, ok := s.decode(f, i == 0)
		lists[i] = list
		s.firstUnreadable = s.firstUnreadable || (i == 0 && !ok)
	}
	var overrides []entry
	for _, k := range slices.Sorted(maps.Keys(o.Overrides)) {
		overrides = append(overrides, entry{k, o.Overrides[k], Pos{File: "override"}})
	}
	// Whether short keys apply depends on all files, so scan them before merging.
	v := prescanFiles(lists, overrides)
	allowed := len(lists) > 0 && v.allowsShortKeys(lists[0])
	for i, list := range lists {
		if allowed {
			list = s.expandShortKeys(list, v)
		}
		if i > 0 {
			s.addLater(s.lastOfEach(list))
			continue
		}
		for _, e := range s.lastOfEach(list) {
			s.put(e)
		}
	}
	s.shortKeys = slices.ContainsFunc(s.entries, func(e entry) bool { return s.origins[e.pos].short })
	s.shortOnly = s.shortKeys && !v.jcsKeys
	// Overrides replace lines of the files. Variables are expanded last, when all definitions are
	// known.
	for _, e := range overrides {
		s.override(e, v)
	}
	if s.shortOnly {
		s.addShortKeyDefaults(files[0].Name)
	}
	for _, e := range s.entries {
		s.raw[e.key] = e.value
	}
	s.expand(o)
	return s
}

// override applies an entry of Options.Overrides. An entry whose key starts with "jcs" sets that
// key. Any other entry only defines a variable, and gets a warning if it looks like a setting
// without its prefix, such as MaxBytes.
func (s *mergedFiles) override(e entry, v *prescan) {
	switch _, full := v.short(e); {
	case strings.HasPrefix(e.key, "jcs"):
		s.put(e)
	case full != "":
		s.ignored = append(s.ignored, e)
		s.fs.add(Warning, e.pos, e.key, "this defines a variable that no line uses", "nothing reads it", "write -D "+full+"=…")
	}
}

func (s *mergedFiles) put(e entry) {
	if i, ok := s.index[e.key]; ok {
		s.entries[i] = e
		return
	}
	s.index[e.key] = len(s.entries)
	s.entries = append(s.entries, e)
}

func (s *mergedFiles) has(key string) bool { _, ok := s.index[key]; return ok }

func (s *mergedFiles) get(key string) (entry, bool) {
	i, ok := s.index[key]
	if !ok {
		return entry{}, false
	}
	return s.entries[i], true
}

// modeKey matches a line that sets a Mode. A file with such a line is written for Lateral, so it
// is UTF-8 instead of ISO-8859-1.
var modeKey = regexp.MustCompile(`(?i)(^|[\r\n])[^#!\r\n]*\.cacheattributes\.mode\b`)

// shortModeKey matches a line that sets a Mode with the short key, such as Mode=ordered.
var shortModeKey = regexp.MustCompile(`(?i)(^|[\r\n])[\s\pZ]*mode[\s\pZ=:]+\W?(ordered|replicate|invalidate|local|\{)`)

// decode returns the entries of one file. It returns false if the file is unusable.
func (s *mergedFiles) decode(f Source, first bool) ([]entry, bool) {
	data, isUTF8, ok := s.readText(f, first)
	if !ok {
		return nil, false
	}
	var list []entry
	for _, e := range s.lex(f.Name, data, isUTF8) {
		// Trim invisible characters that were pasted along with a key, unless JCS reads that key too.
		if clean := textfmt.Trim(asUTF8(e.key)); isUTF8 || pastedCharacter(e.key) != "" && isOwnKey(clean) {
			e.key = clean
		}
		if textfmt.Trim(asUTF8(e.key+e.value)) == "" {
			continue
		}
		s.checkText(e)
		list = append(list, e)
	}
	return list, true
}

// lastOfEach keeps the last line of a key that is written twice in a file.
func (s *mergedFiles) lastOfEach(lines []entry) []entry {
	var list []entry
	at := map[string]int{}
	for _, e := range lines {
		if i, twice := at[e.key]; twice {
			s.ignored = append(s.ignored, list[i])
			s.fs.add(Warning, e.pos, e.key, "already set at "+list[i].pos.String(), "the last one applies", "remove one of the two lines")
			list[i] = e
			continue
		}
		at[e.key] = len(list)
		list = append(list, e)
	}
	return list
}

// lex returns the entries of a file. A value that stands alone on the line
// after its key is reported and, as in JCS, not used.
func (s *mergedFiles) lex(name string, data []byte, isUTF8 bool) []entry {
	l := lexer{data: data, isUTF8: isUTF8, line: 1, bad: func(line int, saw, why, do string) {
		s.fs.add(Error, Pos{name, line}, "", saw, why, do)
	}}
	var list []entry
	var last entry
	variables := map[string]bool{} // names used in ${}; a line "name value" may define one
	for _, m := range variable.FindAllSubmatch(data, -1) {
		variables[string(m[1])] = true
	}
	for {
		e, ok := l.next()
		if !ok {
			return list
		}
		e.pos.File = name
		// A line without "=" and without a known key may be the value of the line before it.
		bare := bytes.IndexByte(l.text, '=') <= 0 && !strings.Contains(e.key, "jcs.region") && classifyKey(e.key).part == partOther &&
			textfmt.Trim(asUTF8(e.key+e.value)) != "" && !variables[e.key]
		if bare && e.pos.Line == last.pos.Line+1 && isValueOf(last, e) {
			_, full := lookUpShort(last.key)
			s.incomplete[cmp.Or(full, last.key)], s.incomplete[last.key] = true, true
			s.fs.explain(last.pos, s.fs.warnOnce("next line", last, "the value is on the next line",
				"the key gets an empty value, as in JCS: an attribute keeps its default, and regions run without such an auxiliary", `put key and value on one line, or end the first line with \`))
			continue
		}
		list, last = append(list, e), e
	}
}

// isValueOf reports whether e, a line without "=", is probably the value of the preceding line. It
// might instead be a key of its own, because a blank or a colon can also separate a key from its
// value.
func isValueOf(before, e entry) bool {
	if before.value != "" {
		return false
	}
	if k, _ := lookUpShort(e.key); k != nil && e.value != "" {
		return false
	}
	k, _ := lookUpShort(before.key)
	return k != nil || classifyKey(before.key).part != partOther
}

// readText decodes a file's bytes, and reports whether its text is to be read as UTF-8. It rejects
// a file that is too large or binary.
func (s *mergedFiles) readText(f Source, first bool) (data []byte, isUTF8, ok bool) {
	if f.unreadable {
		return nil, false, false
	}
	if len(f.Data) > maxFile {
		s.fs.add(Error, Pos{File: f.Name}, "", fmt.Sprintf("more than %d bytes", maxFile), "that is the limit for a cache.ccf", "check that this is the right file")
		return nil, false, false
	}
	data = textfmt.Decode(f.Data)
	if i := bytes.IndexByte(data, 0); i >= 0 {
		s.fs.add(Error, Pos{f.Name, lineAt(data[:i])}, "", "a NUL byte", "the file is binary, damaged or in an unknown encoding", "check that this is the right file, or save it as UTF-8")
		return nil, false, false
	}
	native := isNative(data, first)
	if !bytes.Equal(data, f.Data) && !native {
		s.fs.add(Warning, Pos{f.Name, 1}, "", "a byte order mark", "Lateral reads the file, but JCS misreads it", "save the file with the encoding ANSI, or UTF-8 without a byte order mark")
	}
	// Decode has only cut off a UTF-8 mark if data is a suffix of the file. Otherwise it has converted UTF-16.
	return data, native || !bytes.HasSuffix(f.Data, data), true
}

// isNative reports whether a file is written for Lateral rather than JCS: it sets a Mode, or it is
// the first file and has no JCS key.
func isNative(data []byte, first bool) bool {
	lower := bytes.ToLower(data)
	if bytes.Contains(lower, []byte(".mode")) && modeKey.Match(data) {
		return true
	}
	if bytes.Contains(lower, []byte("org.apache.")) {
		return false
	}
	return shortModeKey.Match(data) || (first && !jcsKey.Match(data))
}

var jcsKey = regexp.MustCompile(`(^|[\r\n])[^#!\r\n]*jcs\.`)

// isOwnKey reports whether a key sets an attribute that only Lateral has.
func isOwnKey(text string) bool {
	attr := classifyKey(text).attr
	return slices.ContainsFunc(keys, func(k *key) bool { return k.spell[0].gens == 0 && strings.EqualFold(k.name(), attr) })
}

// lineAt returns the line number at the end of b, which is the beginning of a file.
func lineAt(b []byte) int {
	crlf := bytes.Count(b, []byte("\r\n"))
	return 1 + bytes.Count(b, []byte("\n")) + bytes.Count(b, []byte("\r")) - crlf
}

// checkText warns about a missing key, and about characters that are invisible or are read
// differently from how they look.
func (s *mergedFiles) checkText(e entry) {
	const why = "Java properties are ISO-8859-1"
	switch key, value := asUTF8(e.key), asUTF8(e.value); {
	case strings.Trim(key, " ") == "":
		s.fs.add(Warning, e.pos, "", "a value without a key", "nothing reads it", "write key=value, or start the line with #")
	case pastedCharacter(key) != "":
		s.fs.explain(e.pos, s.fs.warnOnce(pastedCharacter(key), entry{key: key, pos: e.pos}, pastedCharacter(key)+" in the key", "it is part of the key, which is not the intended one", "type the key again"))
	case key != e.key:
		s.fs.warnOnce(javaEscapes(key), entry{key: key, pos: e.pos}, "UTF-8 text, read as "+quote(e.key), why, "write "+javaEscapes(key))
	case value != e.value:
		// A typing error is reported later, together with its consequence.
		if saw, _ := typingError(value); saw == "" {
			s.fs.add(Warning, e.pos, e.key, "UTF-8 text in the value is read as other characters", why, `write non-ASCII characters as \uXXXX`)
		}
	}
}

// addLater merges the entries of a second or later file. It ignores keys that are already set,
// jcs.default, and regions that an earlier file declares (Open-Xchange: JCSCacheServiceInit).
func (s *mergedFiles) addLater(list []entry) {
	regions := map[string]entry{}
	for _, e := range s.entries {
		if p := classifyKey(e.key); p.part == partRegion {
			regions[p.name] = e
		}
	}
	for _, e := range list {
		p := classifyKey(e.key)
		known, twice := s.get(e.key)
		declared, exists := regions[p.name]
		var saw string
		switch {
		case twice:
			saw = "already set at " + known.pos.String()
		case p.part == partDefault || p.isDefault():
			saw = "jcs.default in a file that is not the first"
		case exists && p.ofRegion():
			saw = fmt.Sprintf("region %s already exists, from %s", printable(p.name), declared.pos)
		default:
			s.put(e)
			continue
		}
		s.ignored = append(s.ignored, e)
		s.fs.warnOnce("later file", e, saw, "settings that an earlier file defines are ignored in this file; the other lines apply",
			"remove these lines; if this is a backup or another program's file, move it out of the directory or specify the files one by one")
	}
}
