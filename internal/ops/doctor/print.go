// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"lateral/internal/base/textfmt"
)

// The symbol and the terminal colour (ECMA-48 SGR) of each severity.
var (
	marks   = [...]string{Ok: "✓", Warning: "!", Failure: "✗"}
	colours = [...]string{Ok: "32", Warning: "33", Failure: "31"}
)

// Write prints the report as text: a line for each visible finding, followed by its reason, remedy
// and details, and finally the totals. The caller decides on color, since it knows about the
// terminal and NO_COLOR.
func (r Report) Write(w io.Writer, color bool) error {
	b := bufio.NewWriter(w)
	width := 0
	for _, f := range r.Findings {
		if f.Because == "" {
			width = max(width, len(r.label(f.Check)))
		}
	}
	for _, f := range r.Findings {
		if f.Because == "" {
			f.Check = r.label(f.Check)
			f.write(b, width, color)
		}
	}
	fmt.Fprintf(b, "%s, %s, %d ok", textfmt.Count(r.Count(Failure), "failure"), textfmt.Count(r.Count(Warning), "warning"), r.Count(Ok))
	if n := r.Hidden(); n > 0 {
		fmt.Fprintf(b, "; %s of these not shown", textfmt.Count(n, "consequence"))
	}
	fmt.Fprintln(b)
	return b.Flush()
}

// label returns the printed name of a check, in the report's terminology. JSON output uses the
// check's own name.
func (r Report) label(check string) string {
	switch check {
	case checkRegions:
		return r.Nouns.Region() + "s"
	case checkMembers:
		return r.Nouns.Member() + "s"
	}
	return check
}

// write prints one finding:
//
//	✗ multicast-route  no route to 224.0.0.1
//	                   why: …
//	                   run: a command that fixes it
//	                   do:  …
func (f Finding) write(b *bufio.Writer, width int, color bool) {
	mark, on, off := "?", "", ""
	if f.Severity >= Ok && f.Severity <= Failure {
		mark = marks[f.Severity]
		if color {
			on, off = "\x1b["+colours[f.Severity]+"m", "\x1b[0m"
		}
	}
	margin := strings.Repeat(" ", width+4)
	fmt.Fprintf(b, "%s%s%s %-*s  %s\n", on, mark, off, width, f.Check, indent(f.Saw, margin))
	if f.Why != "" {
		fmt.Fprintf(b, "%swhy: %s\n", margin, indent(f.Why, margin+"     "))
	}
	for _, line := range f.Run {
		fmt.Fprintf(b, "%srun: %s\n", margin, indent(line, margin+"     "))
	}
	if f.Do != "" {
		fmt.Fprintf(b, "%sdo:  %s\n", margin, indent(f.Do, margin+"     "))
	}
	for _, d := range f.Details {
		fmt.Fprintf(b, "%s%s\n", margin, indent(d, margin))
	}
}

// indent puts margin before every line but the first. It also replaces control characters with "?",
// because a finding may quote text from a file or a peer, and escape sequences could manipulate the
// terminal.
func indent(text, margin string) string {
	text = strings.Map(func(r rune) rune {
		if r < ' ' && r != '\n' || r >= 0x7f && r <= 0x9f {
			return '?'
		}
		return r
	}, text)
	return strings.ReplaceAll(text, "\n", "\n"+margin)
}
