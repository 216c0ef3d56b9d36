// SPDX-License-Identifier: Apache-2.0

// Package redisconf reads a redis.conf or valkey.conf. It also reads redis-server flags, which are
// configuration lines in another form.
//
// The syntax is the same as in Redis. A line that begins with # is a comment. Any other line is a
// case-insensitive directive followed by its arguments, which are quoted as in an inline request.
// If a directive is repeated, the last line wins. include inserts other files, and dir is the base
// for relative paths in files.
//
// Each directive is either applied, reported in a finding as having no effect, or rejected with an
// error. A directive that restricts access is never just reported. Neither is an unknown directive,
// because it may be a misspelled restriction. Findings never quote a password.
package redisconf

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/wire"
)

const (
	maxFileSize = 4 << 20 // in bytes; the commented redis.conf of Redis has 120 KB
	maxFiles    = 256     // bounds the work if files include each other many times
	maxErrors   = 20      // more errors suggest that the file is no redis.conf
)

// A Line is a directive with its arguments.
type Line struct {
	Pos  ccf.Pos // for a flag, File is the flag's name and Line is 0
	Name string  // in lower case
	Args []string
}

func (l Line) isFlag() bool { return l.Pos.Line == 0 }

// A reader accumulates Settings from the lines of files and flags.
type reader struct {
	Settings
	read   func(path string) ([]byte, error)
	glob   func(pattern string) ([]string, error)
	open   []string // stack of files being read, to detect include cycles
	files  int
	base   string // base for relative paths in files; "" is the working directory
	unused []Line
	errs   ccf.Errors

	snapshots bool
	userLines []Line
}

// Load reads the files and then the flags, so flags take precedence. If the map has an entry for a
// path, that content is used instead of reading the file. A returned error is a ccf.Errors.
func Load(files []string, flags []Line, texts map[string][]byte) (*Settings, error) {
	r := &reader{glob: filepath.Glob, read: func(path string) ([]byte, error) {
		if text, given := texts[path]; given {
			return text, nil
		}
		return ReadFile(path)
	}}
	return r.load(files, flags)
}

func (r *reader) load(files []string, flags []Line) (*Settings, error) {
	r.Settings = defaults()
	for _, path := range files {
		if err := r.readLines(path, r.apply); err != nil {
			r.fail(Line{Pos: ccf.Pos{File: path}}, err)
		}
	}
	for _, l := range flags {
		r.apply(l)
	}
	r.finish()
	if len(r.errs) > 0 {
		return nil, r.errs
	}
	return &r.Settings, nil
}

// ReadFile returns the content of a configuration file. It refuses a file that is too large, or
// that is not a regular file and so could block.
func ReadFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() && path != os.DevNull {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if len(data) > maxFileSize {
		return nil, fmt.Errorf("%s has more than %d MiB", path, maxFileSize>>20)
	}
	return data, err
}

// readLines parses a file, and passes each directive to the callback. Syntax errors are recorded in
// r, and do not stop the reading.
func (r *reader) readLines(path string, use func(Line)) error {
	r.files++
	if slices.Contains(r.open, filepath.Clean(path)) {
		return fmt.Errorf("%s includes itself", path)
	}
	if r.files > maxFiles {
		return fmt.Errorf("more than %d files are included", maxFiles)
	}
	data, err := r.read(path)
	if err != nil {
		return err
	}
	r.open = append(r.open, filepath.Clean(path))
	r.Files = append(r.Files, path)
	for i, text := range textLines(data) {
		if isComment(text) {
			continue
		}
		l, err := ParseLine(ccf.Pos{File: path, Line: i + 1}, text)
		if err != nil {
			r.fail(l, err)
		} else {
			use(l)
		}
	}
	r.open = r.open[:len(r.open)-1]
	return nil
}

// lineEnds normalizes line endings, including some that Redis does not recognize. Otherwise a
// directive that appears on its own line in an editor could be ignored as part of a comment.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u2028", "\n", "\u2029", "\n", "\u0085", "\n")

func textLines(data []byte) []string {
	lines := strings.Split(lineEnds.Replace(string(textfmt.Decode(data))), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimLeftFunc(line, textfmt.Blank)
	}
	return lines
}

func isComment(line string) bool { return line == "" || line[0] == '#' }

// ParseLine splits a line into its directive and arguments. The line must not be a comment.
func ParseLine(at ccf.Pos, text string) (Line, error) {
	l := Line{Pos: at, Name: nameOf(text)}
	if strings.ContainsFunc(text, isInvisible) {
		return l, errorWithRemedy("the line has an invisible character", `type it again; within double quotes, \xHH stands for any byte`)
	}
	words, ok := wire.Split([]byte(text))
	if !ok || len(words) == 0 {
		return l, errorWithRemedy("unbalanced quotes", `close the quotes before a blank, and write \" for a quote within them`)
	}
	if !strings.EqualFold(string(words[0]), l.Name) {
		return l, errorWithRemedy("this is not a directive with its arguments", "write the name, a blank and the value, without = or :")
	}
	for _, word := range words[1:] {
		l.Args = append(l.Args, string(word))
	}
	if slices.ContainsFunc(l.Args, hasCurlyQuotes) {
		return l, errorWithRemedy("a value is in typographic quotes, which would become part of the value", `write "…" with plain quotes`)
	}
	return l, nil
}

// nameOf returns the directive at the start of a line, in lower case. Even for a malformed line it
// returns no part of the value, which may be a password.
func nameOf(text string) string {
	text = strings.TrimLeft(text, " \t\"'")
	end := strings.IndexFunc(text, func(c rune) bool {
		return !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("-_.", c)
	})
	if end >= 0 {
		text = text[:end]
	}
	return strings.ToLower(text)
}

func isInvisible(c rune) bool {
	return c != ' ' && c != '\t' && (textfmt.Blank(c) || unicode.IsControl(c))
}

func hasCurlyQuotes(word string) bool {
	return strings.IndexAny(word, "“„‘") == 0
}

// Quote quotes and escapes a word for use as an argument in a redis.conf line.
func Quote(word string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, c := range []byte(word) {
		plain := ' ' <= c && c <= '~'
		if plain && c != '"' && c != '\\' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\x%02x`, c)
		}
	}
	b.WriteByte('"')
	return b.String()
}

func (r *reader) include(l Line) error {
	paths := []string{r.path(l, l.Args[0])}
	if strings.ContainsAny(l.Args[0], "*?[") {
		found, err := r.matches(paths[0])
		if err != nil {
			return err
		}
		paths = found
	}
	for _, path := range paths {
		if err := r.readLines(path, r.apply); err != nil {
			return err
		}
	}
	return nil
}

// matches expands an include pattern like glob(3), which omits hidden files. A directory that
// cannot be listed is an error, because one of its files may set a password.
func (r *reader) matches(pattern string) ([]string, error) {
	if _, err := os.ReadDir(filepath.Dir(pattern)); errors.Is(err, os.ErrPermission) {
		return nil, err
	}
	found, err := r.glob(strings.ReplaceAll(pattern, "[!", "[^"))
	hidden := func(path string) bool { return strings.HasPrefix(filepath.Base(path), ".") }
	if !hidden(pattern) {
		found = slices.DeleteFunc(found, hidden)
	}
	return found, err
}

// path resolves a path that appears in line l. Relative paths in files are resolved against dir,
// because Redis changes its working directory to dir.
func (r *reader) path(l Line, path string) string {
	unchanged := path == "" || filepath.IsAbs(path)
	if unchanged || l.isFlag() || r.base == "" {
		return path
	}
	return filepath.Join(r.base, path)
}

// Recognize reports whether a file is a redis.conf, that is, whether it has a Redis directive and
// no cache.ccf key. A file with both ccf keys and a directive that restricts access is an error,
// because neither parser would apply all of it.
func Recognize(path string) (bool, error) {
	data, err := ReadFile(path)
	if err != nil {
		// Leave the file to the ccf parser, which reports the error and can also read pipes.
		return false, nil
	}
	return recognize(path, data)
}

func recognize(path string, data []byte) (bool, error) {
	var settings, directives, keys int
	var restriction Line
	for i, text := range textLines(data) {
		if isComment(text) {
			continue
		}
		settings++
		name := nameOf(text)
		switch {
		case strings.HasPrefix(name, "jcs."), strings.HasPrefix(name, "lateral."):
			keys++
		// A security directive counts even if it is written with "=", unless the file uses the name
		// as a ${variable}.
		case slices.Contains(securityDirectives, name) && !bytes.Contains(bytes.ToLower(data), []byte("${"+name+"}")):
			directives++
			restriction = Line{Pos: ccf.Pos{File: path, Line: i + 1}, Name: name}
		case Known(name) && !isAssignment(text):
			directives++
		}
	}
	if keys > 0 && restriction.Name != "" {
		return false, ccf.Errors{finding(ccf.Error, restriction, errorWithRemedy("a redis.conf directive among the keys of a cache.ccf",
			"move it to a separate file, and give --config for each file"))}
	}
	// A file with nothing but comments is recognized by its name.
	if settings == 0 {
		return slices.Contains([]string{"redis.conf", "valkey.conf"}, strings.ToLower(filepath.Base(path))), nil
	}
	return keys == 0 && directives > 0, nil
}

// securityDirectives lists the directives that restrict access. They must never be silently
// ignored, so they mark a file as a redis.conf even if they are written as NAME=VALUE. The
// exception is a file that uses the name as a ccf ${variable}.
var securityDirectives = []string{"requirepass", "aclfile", "rename-command", "protected-mode", "tls-port", "tls-auth-clients", "unixsocketperm"}

// isAssignment reports whether a line is NAME=VALUE or NAME: VALUE, as in a ccf.
func isAssignment(text string) bool {
	end := strings.IndexAny(text, " \t=:")
	if end < 0 {
		return false
	}
	rest := strings.TrimLeft(text[end:], " \t")
	return text[end] == ':' || strings.HasPrefix(rest, "=") || strings.HasPrefix(rest, ": ")
}
