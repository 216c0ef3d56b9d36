// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strings"

	"lateral/internal/textenc"
)

// A sheet is the keys of all files of a service, merged: each key once, in
// the order of the files.
type sheet struct {
	fs      *findings
	entries []entry
	index   map[string]int  // key → place in entries
	named   map[string]bool // keys that some ${} names

	incomplete map[Pos]bool // values on the next line, or with an undefined ${}

	headless bool // the first file could not be read
}

// read merges the files of a service and expands ${}.
func (o Options) read(fs *findings, files []Source) *sheet {
	s := &sheet{fs: fs, index: map[string]int{}, named: map[string]bool{}, incomplete: map[Pos]bool{}}
	for i, f := range files {
		list, ok := s.decode(f)
		if i == 0 {
			s.headless = !ok
			for _, e := range list {
				s.put(e)
			}
			continue
		}
		s.addLater(list)
	}
	for _, k := range slices.Sorted(maps.Keys(o.Overrides)) {
		if strings.HasPrefix(k, "jcs") {
			s.put(entry{k, o.Overrides[k], Pos{File: "override"}})
		}
	}
	s.expand(o.Overrides)
	return s
}

func (s *sheet) put(e entry) {
	if i, ok := s.index[e.key]; ok {
		s.entries[i] = e
		return
	}
	s.index[e.key] = len(s.entries)
	s.entries = append(s.entries, e)
}

func (s *sheet) has(key string) bool { _, ok := s.index[key]; return ok }

func (s *sheet) get(key string) (entry, bool) {
	i, ok := s.index[key]
	if !ok {
		return entry{}, false
	}
	return s.entries[i], true
}

// modeKey finds a Mode line. A file with one is written for Lateral, and so
// need not be ISO-8859-1.
var modeKey = regexp.MustCompile(`(?i)(^|[\r\n])[^#!\r\n]*\.cacheattributes\.mode\b`)

// decode reads one file. Of a key that is written twice the last line applies.
func (s *sheet) decode(f Source) ([]entry, bool) {
	data, isUTF8, ok := s.text(f)
	if !ok {
		return nil, false
	}
	lines := s.lex(f.Name, data)
	var list []entry
	at := map[string]int{}
	for _, e := range lines {
		if clean := textenc.Trim(asUTF8(e.key)); clean != e.key && (isUTF8 || pasted(e.key) != "" && isOwnKey(clean)) {
			e.key = clean
		}
		if isUTF8 {
			e.value = asUTF8(e.value)
		}
		if textenc.Trim(asUTF8(e.key+e.value)) == "" {
			continue
		}
		s.checkText(e)
		if i, twice := at[e.key]; twice {
			s.fs.add(Warning, e.pos, e.key, "written before, at "+list[i].pos.String(), "the last one applies", "remove one of the two lines")
			list[i] = e
			continue
		}
		at[e.key] = len(list)
		list = append(list, e)
	}
	return list, true
}

var variable = regexp.MustCompile(`\$\{([^${}\n]*)\}`)

// lex returns the entries of a file. A value that stands alone on the line
// after its key is reported and, as in JCS, not used.
func (s *sheet) lex(name string, data []byte) []entry {
	l := lexer{data: data, line: 1, bad: func(line int, saw, why, do string) {
		s.fs.add(Error, Pos{name, line}, "", saw, why, do)
	}}
	var list []entry
	var last entry
	variables := map[string]bool{} // "name value" may define one
	for _, m := range variable.FindAllSubmatch(data, -1) {
		variables[string(m[1])] = true
	}
	for {
		e, ok := l.next()
		if !ok {
			return list
		}
		e.pos.File = name
		bare := bytes.IndexByte(l.text, '=') <= 0 && !strings.Contains(e.key, "jcs.region") && place(e.key).part == partOther &&
			textenc.Trim(asUTF8(e.key+e.value)) != "" && !variables[e.key]
		if bare && last.value == "" && e.pos.Line == last.pos.Line+1 && place(last.key).part != partOther {
			s.incomplete[last.pos] = true
			s.fs.explain(last.pos, s.fs.warnOnce("next line", last, "the value is on the next line",
				"the key is empty, as in JCS: an attribute has its default, and regions run without such an auxiliary", `put key and value on one line, or end the first with \`))
			continue
		}
		list, last = append(list, e), e
	}
}

// text decodes a file, and refuses what cannot be a properties file.
func (s *sheet) text(f Source) (data []byte, isUTF8, ok bool) {
	if f.lost {
		return nil, false, false
	}
	if len(f.Data) > maxFile {
		s.fs.add(Error, Pos{File: f.Name}, "", fmt.Sprintf("more than %d bytes", maxFile), "that is the limit for a cache.ccf", "name the right file")
		return nil, false, false
	}
	data, found := textenc.Decode(f.Data)
	if i := bytes.IndexByte(data, 0); i >= 0 {
		s.fs.add(Error, Pos{f.Name, lineAt(data[:i])}, "", "a NUL byte", "the file is binary, damaged or in an unknown encoding", "name the right file, or save it as UTF-8")
		return nil, false, false
	}
	native := bytes.Contains(bytes.ToLower(data), []byte(".mode")) && modeKey.Match(data)
	if found != "" && !native {
		s.fs.add(Warning, Pos{f.Name, 1}, "", found, "Lateral reads it, but JCS misreads it", "save the file with the encoding ANSI, or UTF-8 without a byte order mark")
	}
	return data, native || found == textenc.UTF16, true
}

// isOwnKey reports whether a key sets an attribute that only Lateral has.
func isOwnKey(text string) bool {
	attr := place(text).attr
	return slices.ContainsFunc(keys, func(k *key) bool { return k.spell[0].gens == 0 && strings.EqualFold(k.name(), attr) })
}

// lineAt returns the number of the line after b.
func lineAt(b []byte) int {
	crlf := bytes.Count(b, []byte("\r\n"))
	return 1 + bytes.Count(b, []byte("\n")) + bytes.Count(b, []byte("\r")) - crlf
}

// checkText reports characters that are not read as they look.
func (s *sheet) checkText(e entry) {
	const why = "Java properties are ISO-8859-1"
	switch key, value := asUTF8(e.key), asUTF8(e.value); {
	case strings.Trim(key, " ") == "":
		s.fs.add(Warning, e.pos, "", "a value without a key", "nothing reads it", "write key=value, or start the line with #")
	case pasted(key) != "":
		s.fs.explain(e.pos, s.fs.warnOnce(pasted(key), entry{key: key, pos: e.pos}, pasted(key)+" in the key", "it is part of the key, which is not the intended one", "type the key again"))
	case key != e.key:
		s.fs.warnOnce(javaEscapes(key), entry{key: key, pos: e.pos}, "UTF-8 text, read as "+quote(e.key), why, "write "+javaEscapes(key))
	case value != e.value:
		if saw, _ := typingError(value); saw == "" { // reported with its consequence otherwise
			s.fs.add(Warning, e.pos, e.key, "UTF-8 text in the value is read as other characters", why, `write non-ASCII characters as \uXXXX`)
		}
	}
}

// addLater adds the keys of a second or later file, of which what the files
// before already say is ignored (Open-Xchange: JCSCacheServiceInit).
func (s *sheet) addLater(list []entry) {
	regions := map[string]entry{}
	for _, e := range s.entries {
		if p := place(e.key); p.part == partRegion {
			regions[p.name] = e
		}
	}
	for _, e := range list {
		p := place(e.key)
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
		s.fs.warnOnce("later file", e, saw, "what an earlier file defines is ignored here; the other lines apply",
			"remove these lines; if this is a backup or another program's file, move it out of the directory or name the files one by one")
	}
}

// systemProperty returns the equivalent of a property that every JVM defines.
func systemProperty(name string) (value string, ok bool) {
	switch name {
	case "user.dir":
		value, _ = os.Getwd() // without one, the name is reported as undefined
	case "user.home":
		if value, _ = os.UserHomeDir(); value == "" {
			value = currentUser().HomeDir
		}
	case "user.name":
		value = currentUser().Username
	case "java.io.tmpdir":
		value = os.TempDir()
	case "file.separator":
		value = string(os.PathSeparator)
	case "path.separator":
		value = string(os.PathListSeparator)
	}
	return value, value != ""
}

func currentUser() user.User {
	if u, err := user.Current(); err == nil {
		return *u
	}
	return user.User{}
}

// expand replaces ${} in all values. Every value is looked up as written, so
// nothing is replaced twice whatever the order.
func (s *sheet) expand(overrides map[string]string) {
	raw := slices.Clone(s.entries)
	for i, e := range raw {
		var undefined []string
		value, err := substitute(e.value, func(name string) string {
			s.named[name] = true
			if v, ok := overrides[name]; ok {
				return v
			}
			if v, ok := systemProperty(name); ok {
				return v
			}
			if j, ok := s.index[name]; ok {
				return raw[j].value
			}
			undefined = append(undefined, printable(name))
			return ""
		})
		if len(undefined) > 0 {
			name, why := undefined[0], "it counts as empty"
			if strings.HasSuffix(strings.ToLower(e.key), ".diskpath") {
				why += ", so the regions run without a disk"
				if value != "" {
					why = "it counts as empty, so the files go to " + quote(value)
				}
			}
			s.incomplete[e.pos] = true
			s.fs.explain(e.pos, s.fs.warnOnce(name+why, e, "${"+name+"} is not defined", why, "add a line "+name+"=…, or pass -D "+name+"=…"))
		}
		switch err {
		case errUnclosed:
			s.incomplete[e.pos] = true
			s.fs.explain(e.pos, s.fs.add(Warning, e.pos, e.key, err.Error(), "the value is used as written, as in JCS", "add the }"))
		case errTooLong:
			s.fs.add(Error, e.pos, e.key, err.Error(), "no setting is that long; it counts as empty", "write the value itself")
		}
		s.entries[i].value = value
	}
}
