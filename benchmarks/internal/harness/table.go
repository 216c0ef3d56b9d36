// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"fmt"
	"math"
	"os"
	"strings"
	"time"
)

// Table formats rows as a Markdown table. The first row is the header.
func Table(rows [][]string) string {
	var b strings.Builder
	for i, row := range rows {
		b.WriteString(line(row))
		if i == 0 {
			b.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	return b.String()
}

func line(cells []string) string {
	text := "|"
	for _, cell := range cells {
		text += strings.TrimRight(" "+cell, " ") + " |"
	}
	return text + "\n"
}

// PrintHead prints the header of a table. Call PrintRow to add each row as soon as it is measured.
func PrintHead(cells ...string) { fmt.Print("\n", Table([][]string{cells})) }

// PrintRow prints a row of the table that PrintHead has begun.
func PrintRow(cells ...string) { fmt.Print(line(cells)) }

// Fixed formats v with the given number of decimals. It formats NaN and infinity as a dash.
func Fixed(v float64, decimals int) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	return fmt.Sprintf("%.*f", decimals, v)
}

// Time formats a duration with three significant digits.
func Time(d time.Duration) string {
	unit := time.Duration(1)
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit).String()
}

// A Section is the part of a Markdown page that a scenario generates. Two HTML comments mark its
// start and end.
type Section struct{ Name, Command string }

// Begin returns the marker line that precedes the section.
func (s Section) Begin() string {
	return fmt.Sprintf("<!-- %s: what follows is written by %s -->\n", s.Name, s.Command)
}

// End returns the marker line that follows the section.
func (s Section) End() string { return fmt.Sprintf("<!-- %s: end -->\n", s.Name) }

// Replace replaces the section's content in the file at path with text.
func (s Section) Replace(path, text string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	head, rest, _ := strings.Cut(string(page), s.Begin())
	_, tail, found := strings.Cut(rest, s.End())
	if !found {
		return fmt.Errorf("%s lacks the lines %q and %q", path, s.Begin(), s.End())
	}
	return os.WriteFile(path, []byte(head+s.Begin()+text+s.End()+tail), 0o644)
}
