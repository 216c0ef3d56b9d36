// SPDX-License-Identifier: Apache-2.0

package console

import (
	"errors"
	"fmt"
	"strings"

	"lateral/internal/app/web"
	"lateral/internal/base/ccf"
)

// A Problem is an error for the user. Saw is what was observed, Why is its consequence or
// explanation, and Do is the remedy.
type Problem struct {
	Saw, Why, Do string
	Err          error // the cause; may be nil
}

func (p *Problem) Error() string { return p.Saw }

func (p *Problem) Unwrap() error { return p.Err }

// Problem prints an error with its reason and remedy.
func (s *Screen) Problem(err error) {
	if list := (ccf.Errors)(nil); errors.As(err, &list) {
		s.Findings(list)
		return
	}
	p := ProblemOf(err)
	s.Printf("%s %s\n", s.Paint(Red, "lateral:"), EscapeLines(p.Saw))
	s.Hint("why", p.Why)
	s.Hint("do", p.Do)
}

// ProblemOf converts any error to a Problem. For a plain error, Saw holds the message, and Why and
// Do are empty.
func ProblemOf(err error) *Problem {
	p := &Problem{}
	if f := (*web.Failure)(nil); !errors.As(err, &p) && errors.As(err, &f) {
		return &Problem{Saw: f.Saw, Why: f.Why, Do: f.Do}
	} else if p.Saw == "" {
		return &Problem{Saw: err.Error()}
	}
	return p
}

// Problems converts an error to a list of Problems: one per finding for a ccf.Errors, and a single
// Problem for any other error.
func Problems(err error) (list []*Problem) {
	found := ccf.Errors(nil)
	if !errors.As(err, &found) {
		return []*Problem{ProblemOf(err)}
	}
	for _, f := range found {
		list = append(list, &Problem{Saw: ccf.Finding{File: f.File, Line: f.Line, Key: f.Key, Saw: f.Saw}.String(), Why: f.Why, Do: f.Do})
	}
	return list
}

// Hint prints text after a short label such as "why" or "do", with further lines indented to match.
// It prints nothing if text is empty.
func (s *Screen) Hint(name, text string) {
	if text == "" {
		return
	}
	for i, line := range strings.Split(text, "\n") {
		if i > 0 {
			name = ""
		}
		s.Printf("  %s %s\n", s.Paint(Faint, fmt.Sprintf("%-4s", name)), Escape(line))
	}
}

// Findings prints findings about configuration files, each with its position, severity and remedy.
func (s *Screen) Findings(list []ccf.Finding) {
	for _, f := range list {
		place := f.File
		if f.Line > 0 {
			place = fmt.Sprintf("%s:%d", f.File, f.Line)
		}
		parts := []string{place, s.Paint(severityColor(f.Severity), f.Severity.String())}
		if f.Key != "" {
			parts = append(parts, f.Key)
		}
		s.Printf("%s: %s\n", strings.Join(parts, ": "), f.Saw)
		s.Hint("why", f.Why)
		s.Hint("do", f.Do)
	}
}

func severityColor(s ccf.Severity) Color {
	switch s {
	case ccf.Error:
		return Red
	case ccf.Warning:
		return Yellow
	}
	return Faint
}
