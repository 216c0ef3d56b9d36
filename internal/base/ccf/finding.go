// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Severity says how much a Finding matters.
type Severity uint8

// The severities, worst first.
const (
	Error   Severity = iota // the service refuses to start
	Warning                 // the file works, but not as its author probably intends
	Note                    // for information only
)

// String returns "error", "warning" or "note".
func (s Severity) String() string {
	switch s {
	case Error:
		return "error"
	case Warning:
		return "warning"
	}
	return "note"
}

// MarshalText encodes the severity as its name, for JSON.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// A Finding is a diagnostic for one line of a file. Saw says what was found, Why says why it
// matters, and Do says how to fix it.
type Finding struct {
	File     string   `json:"file"`
	Line     int      `json:"line"` // 0: the file as a whole
	Key      string   `json:"key,omitempty"`
	Severity Severity `json:"severity"`
	Saw      string   `json:"saw"`
	Why      string   `json:"why"`
	Do       string   `json:"do"`
	Code     string   `json:"-"` // identifies findings that programs act on; "" for the rest
}

// The codes of findings.
const (
	CodeUnreadablePeer = "unreadable-peer" // an address in TcpServers is never dialled
	CodeLateralDiffers = "lateral-differs" // two services of a host differ in IsLateral

	CodeUndefinedAuxiliary = "undefined-auxiliary" // a region lists an auxiliary that no line defines
)

// String prints the finding as file:line: key: saw; why; do.
func (f Finding) String() string {
	var b strings.Builder
	if f.File != "" {
		b.WriteString(Pos{f.File, f.Line}.String() + ": ")
	}
	if f.Key != "" {
		b.WriteString(printable(f.Key) + ": ")
	}
	b.WriteString(f.Saw)
	for _, s := range []string{f.Why, f.Do} {
		if s != "" {
			b.WriteString("; " + s)
		}
	}
	return b.String()
}

// Error implements the error interface, and returns the same text as String.
func (f Finding) Error() string { return f.String() }

// Errors lists the errors in all files of a service, so that one edit can
// fix them all. Each is of severity Error.
type Errors []Finding

// Error returns the findings, one per line.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i, f := range e {
		lines[i] = f.String()
	}
	return strings.Join(lines, "\n")
}

// Unwrap returns the individual findings, for errors.Is and errors.As.
func (e Errors) Unwrap() []error {
	errs := make([]error, len(e))
	for i, f := range e {
		errs[i] = f
	}
	return errs
}

// findings collects the findings of a service: one for each cause, and at most
// maxFindings.
type findings struct {
	list    []Finding
	notes   int
	dropped int

	// explained maps a line to the index in list of the finding that reports its root cause.
	explained map[Pos]int
	causes    map[string]int // file and cause → index in list of the first finding with that cause
	// repeats maps the index of a finding in list to the further lines that have the same cause.
	repeats map[int][]int
}

// add records a finding and returns its index, or -1 if it is dropped. If the line already has a
// root-cause finding (see explain), add only raises that finding's severity.
func (fs *findings) add(s Severity, p Pos, key, saw, why, do string) int {
	if i, ok := fs.explained[p]; ok {
		fs.list[i].Severity = min(fs.list[i].Severity, s)
		return i
	}
	f := Finding{p.File, p.Line, key, s, saw, why, do, ""}
	if s == Note {
		// Notes may use only half of the limit, so that warnings still fit.
		if fs.notes++; fs.notes > maxFindings/2 {
			return -1
		}
	}
	if fs.full() {
		fs.dropped++
		if last := len(fs.list) - 1; s == Error && fs.list[last].Severity != Error {
			fs.list[last] = f // make sure that an error is kept, so that the file is still rejected
			delete(fs.repeats, last)
		}
		return -1
	}
	fs.list = append(fs.list, f)
	return len(fs.list) - 1
}

// addCoded records a finding with a Code. If the line already has a root-cause finding, that
// finding keeps its own code.
func (fs *findings) addCoded(code string, s Severity, p Pos, key, saw, why, do string) int {
	next := len(fs.list)
	i := fs.add(s, p, key, saw, why, do)
	if i == next {
		fs.list[i].Code = code
	}
	return i
}

// warnOnce adds a warning for the first line of a file with a given cause, and
// attaches the numbers of further lines to it.
func (fs *findings) warnOnce(cause string, e entry, saw, why, do string) int {
	if i, ok := fs.explained[e.pos]; ok {
		return i
	}
	if fs.causes == nil {
		fs.causes, fs.repeats = map[string]int{}, map[int][]int{}
	}
	cause = e.pos.File + "\x00" + cause
	i, ok := fs.causes[cause]
	if ok {
		fs.repeats[i] = append(fs.repeats[i], e.pos.Line)
	} else if i = fs.add(Warning, e.pos, e.key, saw, why, do); i >= 0 {
		fs.causes[cause] = i
	}
	return i
}

// refuse reports an error for a line. The error replaces the line's warnings and notes, because
// they may quote a secret.
func (fs *findings) refuse(e entry, saw, why, do string) {
	refusal := Finding{e.pos.File, e.pos.Line, e.key, Error, saw, why, do, ""}
	found := false
	for i, f := range fs.list {
		if f.File != e.pos.File || f.Line != e.pos.Line || (f.Line == 0 && f.Key != e.key) {
			continue
		}
		found = true
		if f.Severity != Error {
			fs.list[i] = refusal
			delete(fs.repeats, i)
		}
	}
	if !found {
		delete(fs.explained, e.pos)
		fs.add(Error, e.pos, e.key, saw, why, do)
	}
}

// explain marks finding i as the root cause of whatever else is wrong in a line.
func (fs *findings) explain(p Pos, i int) {
	if i < 0 || p.Line == 0 {
		return
	}
	if fs.explained == nil {
		fs.explained = map[Pos]int{}
	}
	fs.explained[p] = i
}

// full reports whether further warnings are dropped, so that the search for
// suggestions can be skipped.
func (fs *findings) full() bool { return len(fs.list) >= maxFindings }

// alsoIn formats the first few line numbers as a suffix such as " (also lines 3, 7)".
func alsoIn(lines []int) string {
	const most = 5
	if len(lines) == 1 {
		return fmt.Sprintf(" (also line %d)", lines[0])
	}
	text := strings.ReplaceAll(strings.Trim(fmt.Sprint(lines[:min(len(lines), most)]), "[]"), " ", ", ")
	if len(lines) > most {
		text += fmt.Sprintf(" and %d more", len(lines)-most)
	}
	return " (also lines " + text + ")"
}

// split sorts the findings by file (in the order given) and line, and separates
// errors from the rest.
func (fs *findings) split(files []string) (errs Errors, rest []Finding) {
	for i, lines := range fs.repeats {
		fs.list[i].Saw += alsoIn(lines)
	}
	if fs.dropped > 0 {
		fs.list = append(fs.list, Finding{Severity: Warning, Saw: "more findings are not shown",
			Why: fmt.Sprintf("the limit is %d", maxFindings), Do: "fix the first ones and check again"})
	}
	sortFindings(fs.list, files)
	for _, f := range slices.CompactFunc(fs.list, func(a, b Finding) bool { return a == b && a.Severity == Error }) {
		if f.Severity == Error {
			errs = append(errs, f)
		} else {
			rest = append(rest, f)
		}
	}
	return errs, rest
}

func sortFindings(list []Finding, files []string) {
	rank := func(f Finding) int {
		if i := slices.Index(files, f.File); i >= 0 {
			return i
		}
		return len(files)
	}
	slices.SortStableFunc(list, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Severity, b.Severity))
	})
}

// CodeUnknownVariable is the Code of a finding about an environment variable that begins with
// LATERAL_, but that lateral run does not read.
const CodeUnknownVariable = "unknown-variable"
