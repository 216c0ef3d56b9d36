// SPDX-License-Identifier: Apache-2.0

package console

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Table holds rows to be printed with aligned columns. Colour codes do not count towards the
// width of a cell.
//
// Package text/tabwriter would count the colour codes, and cannot right-align only the columns of numbers.
type Table struct {
	Head  []string // column headings; optional
	Rows  [][]Cell
	Right map[int]bool // indexes of right-aligned columns
}

// A Cell is the text of a table cell, with its colour.
type Cell struct {
	Text  string
	Color Color
}

// Add appends a row. Each argument is a Cell, or any other value, which is formatted with
// fmt.Sprint. Control characters are escaped, and empty cells are shown as "-".
func (t *Table) Add(cells ...any) {
	row := make([]Cell, len(cells))
	for i, c := range cells {
		switch c := c.(type) {
		case Cell:
			row[i] = c
		default:
			row[i] = Cell{Text: fmt.Sprint(c)}
		}
		row[i].Text = Escape(row[i].Text)
		if row[i].Text == "" {
			row[i].Text = "-"
		}
	}
	t.Rows = append(t.Rows, row)
}

// Table prints a table with an indent before each row.
func (s *Screen) Table(indent string, t *Table) {
	rows := t.Rows
	if len(t.Head) > 0 {
		var head []Cell
		for _, h := range t.Head {
			head = append(head, Cell{h, Faint})
		}
		rows = append([][]Cell{head}, rows...)
	}
	// Each column is as wide as its widest cell or heading.
	widths := map[int]int{}
	for _, row := range rows {
		for i, c := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(c.Text))
		}
	}
	// Pad outside the colour codes, and leave no trailing spaces.
	for _, row := range rows {
		var b strings.Builder
		b.WriteString(indent)
		for i, c := range row {
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(c.Text))
			if t.Right[i] {
				b.WriteString(pad + s.Paint(c.Color, c.Text) + "  ")
			} else {
				b.WriteString(s.Paint(c.Color, c.Text) + pad + "  ")
			}
		}
		s.Printf("%s\n", strings.TrimRight(b.String(), " "))
	}
}

// Width returns the printed width of the table in characters. The table must have headings.
func (t *Table) Width() int {
	sum := 0
	for i := range t.Head {
		sum += t.columnWidth(i) + 2
	}
	return sum - 2
}

func (t *Table) columnWidth(i int) int {
	w := utf8.RuneCountInString(t.Head[i])
	for _, r := range t.Rows {
		w = max(w, utf8.RuneCountInString(r[i].Text))
	}
	return w
}

// Drop removes column i.
func (t *Table) Drop(i int) {
	right := map[int]bool{}
	for j, on := range t.Right {
		switch {
		case j < i:
			right[j] = on
		case j > i:
			right[j-1] = on
		}
	}
	t.Right, t.Head = right, slices.Delete(t.Head, i, i+1)
	for j := range t.Rows {
		t.Rows[j] = slices.Delete(t.Rows[j], i, i+1)
	}
}

// Narrow shortens the widest column by n characters, but leaves it at least one character wide.
func (t *Table) Narrow(n int) {
	widest := 0
	for i := range t.Head {
		if t.columnWidth(i) > t.columnWidth(widest) {
			widest = i
		}
	}
	room := max(t.columnWidth(widest)-n, 1)
	t.Head[widest] = Shorten(t.Head[widest], room)
	for _, r := range t.Rows {
		r[widest].Text = Shorten(r[widest].Text, room)
	}
}
