// SPDX-License-Identifier: Apache-2.0

// Package console writes for people at a terminal and for programs that read
// the output: tables, colours, JSON, progress, and errors that name a remedy.
package console

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"lateral/internal/base/textfmt"
)

// A Screen is an output. Only a terminal gets colours and lines that are
// overwritten.
type Screen struct {
	io.Writer
	Terminal bool
	Colours  bool
	Width    int // columns; 0 if it is no terminal

	Nouns textfmt.Nouns // of the services that a command reports on
}

// NewScreen returns a Screen for standard output or standard error.
func NewScreen(f *os.File) *Screen {
	s := &Screen{Writer: f, Terminal: term.IsTerminal(int(f.Fd()))}
	if s.Terminal {
		s.Width, _, _ = term.GetSize(int(f.Fd()))
	}
	// https://no-color.org: any value but the empty one.
	s.Colours = s.Terminal && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return s
}

// A Color is a parameter of Select Graphic Rendition (ECMA-48).
type Color int

const (
	Plain  Color = 0
	Bold   Color = 1
	Faint  Color = 2
	Red    Color = 31
	Green  Color = 32
	Yellow Color = 33
)

// Paint returns the text in a colour if the screen has colours.
func (s *Screen) Paint(c Color, text string) string {
	if !s.Colours || c == Plain || text == "" {
		return text
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", c, text)
}

// Printf prints as fmt.Printf does.
func (s *Screen) Printf(format string, args ...any) {
	fmt.Fprintf(s, format, args...)
}

// Text returns a text of clients as it may be printed: escaped for a terminal, and unchanged for a program.
func (s *Screen) Text(text string) string {
	if s.Terminal {
		return Escape(text)
	}
	return text
}

// JSON prints a value for programs.
func (s *Screen) JSON(v any) error {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return err
	}
	text := b.String()
	if s.Terminal {
		text = escapeJSON(text)
	}
	_, err := io.WriteString(s, text)
	return err
}

// Result prints what a command has found: as JSON, or else by calling printText.
func (s *Screen) Result(asJSON bool, v any, printText func()) error {
	if asJSON {
		return s.JSON(v)
	}
	printText()
	return nil
}

// escapeJSON escapes the control characters that JSON allows in strings, which are those beyond ASCII.
func escapeJSON(text string) string {
	var b strings.Builder
	for _, r := range text {
		if r != '\n' && textfmt.ControlsTerminal(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// Progress shows a state that changes: on a terminal in one line that is
// overwritten, elsewhere in a new line for each change.
type Progress struct {
	*Screen
	last string
}

// Say shows the state.
func (p *Progress) Say(text string) {
	if text == p.last {
		return
	}
	p.last = text
	if !p.Terminal {
		p.Printf("%s\n", text)
		return
	}
	if p.Width > 1 && utf8.RuneCountInString(text) >= p.Width {
		text = string([]rune(text)[:p.Width-2]) + "…"
	}
	p.Printf("\r\x1b[K%s", text)
}

// End clears the line on a terminal.
func (p *Progress) End() {
	if p.Terminal && p.last != "" {
		p.Printf("\r\x1b[K")
	}
}
