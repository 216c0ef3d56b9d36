// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// WriteTable prints the results of surveys as tables. For each group it prints a numbered list of
// the members, followed by matrices for multicast, TCP, packet sizes and clocks, with one row and
// one column per member.
func WriteTable(w io.Writer, surveys []cache.Survey) error {
	b := bufio.NewWriter(w)
	for _, s := range surveys {
		g := newGroupView(s)
		fmt.Fprintf(b, "%s\n\n", oneLine(g.description))
		g.writeMembers(b)
		if len(g.Members) < 2 {
			continue
		}
		if g.Group != "" {
			g.writeMatrix(b, "multicast: interface on which packets from row arrive at column", g.heardCell)
		}
		g.writeMatrix(b, "TCP: connection from row to column", g.dialCell)
		g.writeMatrix(b, "packets: largest size in bytes from row to column (≤: larger ones are lost)", g.sizeCell)
		g.writeMatrix(b, "clocks: how far column is ahead of row", g.clockCell)
	}
	return b.Flush()
}

// writeMembers prints the numbered list of members.
func (g *groupView) writeMembers(b *bufio.Writer) {
	width := 0
	for i := range g.Members {
		width = max(width, utf8.RuneCountInString(oneLine(memberLabel(&g.Members[i]))))
	}
	for i := range g.Members {
		m := &g.Members[i]
		addr := g.addrOf(m)
		if p := g.portOf(m); p != "" && addr != "" {
			addr += " port " + p
		}
		note := ""
		switch {
		case m.Asked == "":
			note = "not asked: " + m.Why
		case m.Asked != "self" && m.Asked != "link":
			note = "asked through " + textfmt.Host(m.Asked)
		}
		fmt.Fprintln(b, strings.TrimRight(fmt.Sprintf("%3d  %s%s  %s  %s", i+1, oneLine(memberLabel(m)), strings.Repeat(" ", width-utf8.RuneCountInString(oneLine(memberLabel(m)))), oneLine(addr), oneLine(note)), " "))
	}
	fmt.Fprintln(b)
}

// writeMatrix prints a titled table with a cell for each ordered pair of members.
func (g *groupView) writeMatrix(b *bufio.Writer, title string, cell func(row, column *cache.Surveyed) string) {
	// Compute all cells first, because the widest cell sets the width of every column.
	cells := make([][]string, len(g.Members))
	width := 3
	for i := range g.Members {
		for j := range g.Members {
			c := "·"
			if i != j {
				c = oneLine(cell(&g.Members[i], &g.Members[j]))
			}
			cells[i] = append(cells[i], c)
			width = max(width, utf8.RuneCountInString(c))
		}
	}
	fmt.Fprintf(b, "%s\n   ", title)
	for j := range g.Members {
		fmt.Fprintf(b, " %*d", width, j+1)
	}
	fmt.Fprintln(b)
	for i, row := range cells {
		fmt.Fprintf(b, "%3d", i+1)
		for _, c := range row {
			fmt.Fprintf(b, " %s%s", strings.Repeat(" ", width-utf8.RuneCountInString(c)), c)
		}
		fmt.Fprintln(b)
	}
	fmt.Fprintln(b)
}

func (g *groupView) heardCell(from, to *cache.Surveyed) string {
	on, known := g.heardOn(to, from)
	switch {
	case len(on) > 0:
		return strings.Join(on, ",")
	case known:
		return "NO"
	}
	return "?"
}

func (g *groupView) dialCell(from, to *cache.Surveyed) string {
	up, down := dialResults(from, to)
	switch {
	case up != nil && down != nil:
		return "part"
	case up != nil:
		return "ok"
	case down != nil:
		return "NO"
	case from.Asked != "" && to.Asked != "" && !to.Receive:
		return "-" // the target does not accept connections
	}
	return "?"
}

// oneLine replaces the control characters and line breaks in text, so that it prints safely on one
// terminal line.
func oneLine(text string) string { return strings.ReplaceAll(indent(text, ""), "\n", " ") }
