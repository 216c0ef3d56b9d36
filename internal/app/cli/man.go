// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"lateral"
	"lateral/internal/app/console"
)

type manCmd struct{}

func (*manCmd) Help() string {
	return `Prints lateral(1), generated from the same texts as --help and dated by
SOURCE_DATE_EPOCH. The .deb and .rpm packages install it.

Examples:

  lateral man | man -l -
  lateral man > /usr/local/share/man/man1/lateral.1`
}

func (c *manCmd) Run(_ context.Context, s *console.Streams) error {
	s.Out.Printf("%s", manual(newParser(&commands{}).Model, manualDate()))
	return nil
}

// manualDate returns the date of the manual page: SOURCE_DATE_EPOCH in reproducible builds,
// otherwise today. See https://reproducible-builds.org/specs/source-date-epoch/
func manualDate() time.Time {
	if n, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		return time.Unix(n, 0).UTC()
	}
	return time.Now().UTC()
}

// A manPage builds a manual page with the macros of man(7). The existing generators for kong are
// unsuitable: mango-kong omits the help of arguments, and king takes descriptions from its own
// struct tags, so the --help texts would have to be written twice.
type manPage struct{ strings.Builder }

func manual(m *kong.Application, date time.Time) string {
	p := &manPage{}
	fmt.Fprintf(p, ".TH LATERAL 1 %s \"Lateral %s\"\n", date.Format(time.DateOnly), roff(lateral.Version)) // the date is not escaped
	p.macro("SH", "NAME")
	p.text("lateral - a self-organizing Redis server and clustered cache")
	p.macro("SH", "SYNOPSIS")
	p.text("lateral COMMAND [ARGUMENTS] [FLAGS]")
	p.macro("SH", "DESCRIPTION")
	p.paragraphs(tagline + "\n\n" + m.Help)
	p.macro("SH", "COMMANDS")
	for _, c := range m.Leaves(true) {
		p.command(c)
	}
	p.macro("SH", "EXIT STATUS")
	p.terms([][2]string{
		{"0", "Success."},
		{"1", "Negative result: missing link, key not found, warnings."},
		{"2", "Error; standard error has the cause and the remedy."},
	})
	p.macro("SH", "ENVIRONMENT")
	p.terms([][2]string{
		{"LATERAL_RUNTIME_DIR", "Directory of the services' sockets, instead of /run/lateral for root, $XDG_RUNTIME_DIR/lateral for others."},
		{"LATERAL_SERVICE", "The service name for lateral run, and the service that other commands connect to."},
		{"LATERAL_PORT, LATERAL_CONFIG, …", "The help of lateral run lists the variable of each flag. A flag takes precedence over its variable. A misspelled variable causes a warning. Commas separate several addresses or files."},
		{"STATE_DIRECTORY", "State directory of lateral run without --dir; systemd sets it."},
		{"XDG_STATE_HOME", "Replaces ~/.local/state, which contains the default state directory."},
		{"NO_COLOR", "Disables colours if set and not empty. Colours are used only on a terminal."},
	})
	p.macro("SH", "FILES")
	p.terms([][2]string{
		{"./cache.ccf, ~/.config/lateral/*.ccf, /etc/lateral/*.ccf", "Configuration of lateral run without --config. The first location that has any files is used."},
		{"/etc/lateral/flags", "Flags and variables of the unit lateral.service."},
		{"/etc/lateral/NAME/*.ccf", "Configuration of the systemd service lateral@NAME; cache.ccf is read first. lateral config reference prints every key."},
		{"/etc/lateral/NAME/flags", "LATERAL_FLAGS=…: additional flags for the service's lateral run."},
		{"/run/lateral/NAME.sock", "Control socket of a running service; it grants full access."},
		{"/var/lib/lateral/NAME/NAME.data", "Data of the regions with Persist=true. Outside systemd it is in ~/.local/state/lateral."},
		{"/usr/share/doc/lateral/docs", "The manual; README.md there lists its pages."},
	})
	p.macro("SH", "SEE ALSO")
	p.text("systemctl(1), ip(8), ss(8)")
	return p.String()
}

// command writes the help of a command.
func (p *manPage) command(c *kong.Node) {
	p.macro("SS", "lateral "+c.Summary())
	p.text(c.Help)
	if c.Detail != "" {
		p.macro("PP")
		p.paragraphs(c.Detail)
	}
	var list [][2]string
	for _, a := range c.Positional {
		list = append(list, [2]string{a.Summary(), a.Help})
	}
	for _, f := range c.Flags {
		if !f.Hidden {
			list = append(list, [2]string{f.String(), f.Help})
		}
	}
	p.terms(list)
}

// paragraphs writes text as paragraphs. Indented paragraphs, such as examples, keep their line
// breaks.
func (p *manPage) paragraphs(text string) {
	for i, part := range strings.Split(text, "\n\n") {
		if i > 0 {
			p.macro("PP")
		}
		if !strings.HasPrefix(part, "  ") {
			p.text(strings.ReplaceAll(part, "\n", " "))
			continue
		}
		p.macro("nf")
		for line := range strings.SplitSeq(part, "\n") {
			p.WriteString(roff("    "+strings.TrimPrefix(line, "  ")) + "\n")
		}
		p.macro("fi")
	}
}

// terms writes a list of terms with their meanings.
func (p *manPage) terms(list [][2]string) {
	for _, t := range list {
		p.macro("TP")
		p.WriteString(`\fB` + roff(t[0]) + "\\fR\n")
		p.text(t[1])
	}
}

// text writes a paragraph in lines of at most 76 characters.
func (p *manPage) text(s string) {
	line := ""
	for word := range strings.FieldsSeq(s) {
		if line != "" && len(line)+1+len(word) > 76 {
			p.WriteString(roff(line) + "\n")
			line = ""
		}
		line = strings.TrimSpace(line + " " + word)
	}
	p.WriteString(roff(line) + "\n")
}

// macro writes a macro call with its arguments.
func (p *manPage) macro(name string, args ...string) {
	p.WriteString("." + name)
	for _, a := range args {
		fmt.Fprintf(p, ` "%s"`, strings.ReplaceAll(roff(a), `"`, `\(dq`))
	}
	p.WriteString("\n")
}

// roff escapes s so that roff prints it literally.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, "…", "...", "–", `\(en`).Replace(s)
	if strings.HasPrefix(s, ".") {
		return `\&` + s
	}
	return s
}
