// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"html"
	"math"
	"strconv"
	"strings"
)

// This file renders bar charts and line charts of benchmark results as SVG. The SVG has no
// scripts or external resources, so it displays in a browser, on a repository's web page, and in an
// HTML file sent by mail.

// A PlotBar is one value in a bar chart. Its texts are escaped, so they may be untrusted.
type PlotBar struct {
	Label string
	Value float64 // if infinite or NaN, no bar is drawn
	Note  string  // if set, shown instead of the value
	Ours  bool    // highlights the bar in a different colour
}

// PlotBars is a chart of horizontal bars, one per line.
type PlotBars struct {
	Title string
	Unit  string
	Log   bool // logarithmic axis, for values that differ widely
	Bars  []PlotBar
}

// Layout dimensions in pixels. The font size is 12.
const (
	plotWidth = 720
	rowHeight = 22
	labelEnd  = 230
	barEnd    = 600
	plotTop   = 44
)

const (
	ownColour, peerColour  = "#0b6e4f", "#8a97a6"
	inkColour, faintColour = "#1c2530", "#5b6673"
)

// writeSVGHeader writes the opening tag and the title of a chart. The background is white, so that the
// chart is readable on dark pages.
func writeSVGHeader(b *strings.Builder, title string, height int) {
	fmt.Fprintf(b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%d" height="%d" role="img" font-family="sans-serif" font-size="12">`+"\n", plotWidth, height, plotWidth, height)
	fmt.Fprintf(b, "<title>%s</title>\n<rect width=\"100%%\" height=\"100%%\" fill=\"#fff\"/>\n", html.EscapeString(title))
	writeSVGText(b, 12, 22, "start", inkColour, `font-size="14" font-weight="bold"`, title)
}

func writeSVGText(b *strings.Builder, x, y float64, anchor, fill, more, s string) {
	fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s" %s>%s</text>`+"\n", x, y, anchor, fill, more, html.EscapeString(s))
}

// SVG renders the chart.
func (c *PlotBars) SVG() string {
	var b strings.Builder
	title := c.Title
	if c.Unit != "" {
		title += ", " + c.Unit
	}
	if c.Log {
		title += " (logarithmic)"
	}
	writeSVGHeader(&b, title, plotTop+rowHeight*len(c.Bars)+10)
	lo, hi := c.span()
	for i, bar := range c.Bars {
		y := float64(plotTop + rowHeight*i)
		fill := peerColour
		if bar.Ours {
			fill = ownColour
		}
		writeSVGText(&b, labelEnd-8, y+14, "end", inkColour, "", bar.Label)
		w := c.length(bar.Value, lo, hi) * (barEnd - labelEnd)
		if w > 0 {
			fmt.Fprintf(&b, `<rect x="%d" y="%.1f" width="%.1f" height="%d" fill="%s"/>`+"\n", labelEnd, y+2, w, rowHeight-6, fill)
		}
		note := bar.Note
		if note == "" {
			note = PlotNumber(bar.Value)
		}
		writeSVGText(&b, labelEnd+w+6, y+14, "start", inkColour, "", note)
	}
	b.WriteString("</svg>\n")
	return b.String()
}

// finite reports whether a value can be drawn.
func finite(v float64) bool { return !math.IsInf(v, 0) && !math.IsNaN(v) }

// span returns the smallest and the largest value that is drawn.
func (c *PlotBars) span() (lo, hi float64) {
	lo = math.Inf(1)
	for _, bar := range c.Bars {
		if finite(bar.Value) && bar.Value > 0 {
			lo, hi = min(lo, bar.Value), max(hi, bar.Value)
		}
	}
	return lo, hi
}

// length returns the length of a bar as a fraction of the axis. A logarithmic axis starts a tenth
// of a decade below the smallest value, so that the shortest bar is visible.
func (c *PlotBars) length(v, lo, hi float64) float64 {
	switch {
	case !finite(v) || v <= 0 || hi <= 0:
		return 0
	case !c.Log:
		return v / hi
	}
	from := math.Log10(lo) - 0.1
	return (math.Log10(v) - from) / (math.Log10(hi) - from)
}

// PlotNumber formats a value with about three significant digits, such as "12.3 k". It returns "never"
// for infinity, and a dash for NaN.
func PlotNumber(v float64) string {
	switch a := math.Abs(v); {
	case math.IsNaN(v):
		return "–"
	case math.IsInf(v, 0):
		return "never"
	case a >= 1e6:
		return strconv.FormatFloat(v/1e6, 'f', 2, 64) + " M"
	case a >= 1e4:
		return strconv.FormatFloat(v/1e3, 'f', 1, 64) + " k"
	case a >= 100 || v == math.Trunc(v):
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a >= 1:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'g', 2, 64)
}
