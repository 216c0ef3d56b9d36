// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"html"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/benchmarks/internal/harness"
)

const pagesPlotLink = "benchmarks/pages.svg"

var pagesSection = harness.Section{Name: "pages", Command: "go run ./benchmarks/redis pages -write"}

// A chart is the times of one page. All are in ms.
type chart struct {
	title      string
	roundTrips []float64 // as measured, in ascending order
	curves     []curve
}

// A curve has a time for each round trip of its chart.
type curve struct {
	name, color string
	times       []float64
}

func (c *chart) table() string {
	head := []string{c.title + ", in ms, at a round trip of"}
	for _, ms := range c.roundTrips {
		head = append(head, harness.Fixed(ms, 2)+" ms")
	}
	rows := [][]string{head}
	for _, line := range c.curves {
		row := []string{line.name}
		for _, ms := range line.times {
			decimals := 1
			if ms < 10 {
				decimals = 2
			}
			row = append(row, harness.Fixed(ms, decimals))
		}
		rows = append(rows, row)
	}
	return harness.Table(rows)
}

func pagesTables(charts []*chart) (text string) {
	for _, c := range charts {
		text += c.table() + "\n"
	}
	return text
}

// publishPages replaces the tables and the plot in a clone.
func publishPages(root string, charts []*chart, conditions string) error {
	text := fmt.Sprintf("\n![The time of a page by the round trip between hosts](%s)\n\n%s%s\n\n", pagesPlotLink, pagesTables(charts), conditions)
	path := filepath.Join(root, pagePath)
	if err := pagesSection.Replace(path, text); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(path), pagesPlotLink), []byte(plotPages(charts)), 0o644)
}

// Each chart has a panel. Its axes begin at zero, and its legend stands below them.
const (
	panelWidth, panelHeight = plotWidth / 2, 380
	axesLeft, axesBottom    = 50, 250
	axesWidth, axesHeight   = 310, 205
)

func plotPages(charts []*chart) string {
	var b strings.Builder
	for i, c := range charts {
		fmt.Fprintf(&b, `<g transform="translate(%d)">`+"\n", i*panelWidth)
		c.draw(&b)
		b.WriteString("</g>\n")
	}
	return svgImage(len(charts)*panelWidth, panelHeight, b.String())
}

func (c *chart) draw(b *strings.Builder) {
	var longest float64
	for _, line := range c.curves {
		longest = max(longest, slices.Max(line.times))
	}
	farthest := slices.Max(c.roundTrips)
	x := func(ms float64) float64 { return axesLeft + ms/farthest*axesWidth }
	y := func(ms float64) float64 { return axesBottom - ms/longest*axesHeight }
	fmt.Fprintf(b, `<text x="16" y="26" font-size="14" font-weight="bold">%s, in ms</text>`+"\n", html.EscapeString(c.title))
	for _, ms := range ticks(longest) {
		fmt.Fprintf(b, `<path d="M%d %.1fh%d" stroke="#ddd"/>`, axesLeft, y(ms), axesWidth)
		fmt.Fprintf(b, `<text x="%d" y="%.1f" text-anchor="end">%.4g</text>`+"\n", axesLeft-8, y(ms)+4, ms)
	}
	for _, ms := range ticks(farthest) {
		fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle">%.4g</text>`+"\n", x(ms), axesBottom+16, ms)
	}
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="middle">round trip between hosts, in ms</text>`+"\n", axesLeft+axesWidth/2, axesBottom+34)
	for i, line := range c.curves {
		var points []string
		for k, ms := range line.times {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(c.roundTrips[k]), y(ms)))
		}
		fmt.Fprintf(b, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", strings.Join(points, " "), line.color)
		left, top := 16+i%2*panelWidth/2, axesBottom+64+i/2*lineHeight
		fmt.Fprintf(b, `<path d="M%d %dh16" stroke="%s" stroke-width="3"/>`, left, top-4, line.color)
		fmt.Fprintf(b, `<text x="%d" y="%d">%s</text>`+"\n", left+22, top, html.EscapeString(line.name))
	}
}

// ticks returns up to seven round numbers, from zero to about the end of an axis.
func ticks(end float64) (marks []float64) {
	const mostSteps, overhang = 6, 1.03
	step := math.Pow(10, math.Floor(math.Log10(end))-1)
	for _, factor := range []float64{2, 5, 10, 20} {
		if end/(factor*step) <= mostSteps {
			step *= factor
			break
		}
	}
	for i := 0.0; i*step <= end*overhang; i++ {
		marks = append(marks, i*step)
	}
	return marks
}
