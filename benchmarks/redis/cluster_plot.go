// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

const (
	plotWidth, barsLeft, barsWidth = 760, 250, 420
	lineHeight                     = 22

	aheadColor, behindColor, rivalColor = "#1f6fb5", "#d9730d", "#a6adb5"
)

// A canvas is an SVG image that grows downwards.
type canvas struct {
	strings.Builder
	y int
}

// plot draws the rates as ratios, and the waits beside the server's.
func plot(results []result) string {
	having := func(unit string) []result {
		return slices.DeleteFunc(slices.Clone(results), func(r result) bool { return r.failed || r.unit != unit })
	}
	var c canvas
	c.rates(having(perSecond))
	c.waits(having("ms"))
	return svgImage(plotWidth, c.y+lineHeight, c.String())
}

func svgImage(width, height int, elements string) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="#fff"/>
%s</svg>
`, width, height, elements)
}

func (c *canvas) rates(rows []result) {
	c.heading("Rate on the slowest host; the line is the server's. Orange is behind it.")
	most := 1.0
	for _, r := range rows {
		most = max(most, r.ratio)
	}
	c.rule(1/most, len(rows)*lineHeight)
	for _, r := range rows {
		c.label(r.title)
		c.bar(r.ratio/most, r.color(), fmt.Sprintf("%.2f ×", r.ratio))
		c.y += lineHeight
	}
}

func (c *canvas) waits(rows []result) {
	const barHeight = 15
	c.heading("Longest wait with the large data set; grey is the server, and the line 100 ms.")
	most := 100.0
	for _, r := range rows {
		most = max(most, r.ours, r.theirs)
	}
	c.rule(100/most, len(rows)*(barHeight+lineHeight))
	for _, r := range rows {
		c.label(strings.TrimPrefix(r.title, "longest wait: "))
		c.bar(r.ours/most, r.color(), r.amount(r.ours))
		c.y += barHeight
		c.bar(r.theirs/most, rivalColor, r.amount(r.theirs))
		c.y += lineHeight
	}
}

func (r result) color() string {
	if r.isBehind() {
		return behindColor
	}
	return aheadColor
}

func (c *canvas) heading(text string) {
	fmt.Fprintf(c, `<text x="16" y="%d" font-size="14" font-weight="bold">%s</text>`+"\n", c.y+26, text)
	c.y += 2 * lineHeight
}

func (c *canvas) label(text string) {
	fmt.Fprintf(c, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n", barsLeft-8, c.y+11, html.EscapeString(text))
}

func (c *canvas) bar(share float64, color, text string) {
	fmt.Fprintf(c, `<rect x="%d" y="%d" width="%.1f" height="14" fill="%s"/>`, barsLeft, c.y, share*barsWidth, color)
	fmt.Fprintf(c, `<text x="%d" y="%d" text-anchor="end">%s</text>`+"\n", plotWidth-20, c.y+11, text)
}

func (c *canvas) rule(share float64, height int) {
	fmt.Fprintf(c, `<path d="M%.1f %dv%d" stroke="#333"/>`+"\n", barsLeft+share*barsWidth, c.y-4, height)
}
