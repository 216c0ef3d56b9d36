// SPDX-License-Identifier: Apache-2.0

// Package console formats the output of commands, for users at a terminal and for programs. It
// provides tables, colours, JSON, progress lines, prompts, and errors that include a remedy.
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

// A Screen is an output stream of a command. Colours and overwritten lines are used only on a
// terminal.
type Screen struct {
	io.Writer
	Terminal bool
	Colours  bool
	Width    int // in columns; 0 if not a terminal

	// Nouns selects the Redis or the JCS vocabulary, to suit the services that the command reports
	// on.
	Nouns textfmt.Nouns
}

// NewScreen returns a Screen for standard output or standard error.
func NewScreen(f *os.File) *Screen {
	s := &Screen{Writer: f, Terminal: term.IsTerminal(int(f.Fd()))}
	if s.Terminal {
		s.Width, _, _ = term.GetSize(int(f.Fd()))
	}
	// Any non-empty NO_COLOR disables colours; see https://no-color.org.
	s.Colours = s.Terminal && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return s
}

// A Color is an ANSI colour or style code (Select Graphic Rendition in ECMA-48).
type Color int

const (
	Plain  Color = 0
	Bold   Color = 1
	Faint  Color = 2
	Red    Color = 31
	Green  Color = 32
	Yellow Color = 33
)

// Paint wraps text in the escape codes for c, if the screen uses colours.
func (s *Screen) Paint(c Color, text string) string {
	if !s.Colours || c == Plain || text == "" {
		return text
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", c, text)
}

// Printf writes formatted text to the screen, and ignores write errors.
func (s *Screen) Printf(format string, args ...any) {
	fmt.Fprintf(s, format, args...)
}

// Text prepares untrusted text, such as a key, for printing. On a terminal control characters are
// escaped; other outputs get the text unchanged.
func (s *Screen) Text(text string) string {
	if s.Terminal {
		return Escape(text)
	}
	return text
}

// JSON prints v as indented JSON.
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

// Result prints a command's result: v as JSON if asJSON is set, and otherwise by calling printText.
func (s *Screen) Result(asJSON bool, v any, printText func()) error {
	if asJSON {
		return s.JSON(v)
	}
	printText()
	return nil
}

// escapeJSON escapes the terminal control characters that the JSON encoder leaves in strings, such
// as the C1 controls.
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

// Progress shows a changing status message. On a terminal it overwrites a single line, and on other
// outputs it prints a new line for each change.
type Progress struct {
	*Screen
	last string
}

// Say shows text as the current status, unless it is unchanged.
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
