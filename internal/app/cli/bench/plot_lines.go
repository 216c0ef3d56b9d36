// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"math"
	"strings"
)

// A PlotPoint is a data point of a PlotSeries.
type PlotPoint struct{ X, Y float64 }

// A PlotSeries is one line of a chart. Its points are sorted by X.
type PlotSeries struct {
	Name   string
	Points []PlotPoint
}

// PlotLines is a line chart whose series share their axes. Infinite and NaN points are omitted.
type PlotLines struct {
	Title, X, Y string // chart title and axis labels, with units
	Log         bool   // logarithmic Y axis; omits values <= 0
	Series      []PlotSeries
}

// plotColours holds the line colours, chosen to be distinguishable with red-green colour blindness.
var plotColours = []string{"#0b6e4f", "#c1440e", "#3a5fa8", "#8a6d00", "#7a3b8f", "#5b6673"}

const (
	plotLeft, plotRight = 76, 700
	plotLow, plotHigh   = 50, 250 // pixel rows of the plot's top and bottom edge
)

// SVG renders the chart.
func (c *PlotLines) SVG() string {
	var b strings.Builder
	writeSVGHeader(&b, c.Title, plotHigh+44+18*((len(c.Series)+2)/3))
	box := c.dataRange()
	// Draw the axes, and five grid lines with their labels.
	fmt.Fprintf(&b, `<path d="M%d %dV%dH%d" fill="none" stroke="%s"/>`+"\n", plotLeft, plotLow, plotHigh, plotRight, faintColour)
	for i := range 5 {
		share := float64(i) / 4
		y := plotHigh - share*(plotHigh-plotLow)
		fmt.Fprintf(&b, `<path d="M%d %.1fH%d" stroke="#e3e7eb"/>`+"\n", plotLeft, y, plotRight)
		writeSVGText(&b, plotLeft-6, y+4, "end", faintColour, "", PlotNumber(box.value(share)))
		writeSVGText(&b, plotLeft+share*(plotRight-plotLeft), plotHigh+16, "middle", faintColour, "", PlotNumber(box.x0+share*(box.x1-box.x0)))
	}
	writeSVGText(&b, plotLeft, plotLow-4, "start", faintColour, "", c.Y)
	writeSVGText(&b, plotRight, plotHigh+32, "end", faintColour, "", c.X)
	// Draw each series, and its legend entry below the plot, three entries per row.
	for i, s := range c.Series {
		colour := plotColours[i%len(plotColours)]
		var path strings.Builder
		for _, p := range s.Points {
			if x, y, ok := box.toPixels(p); ok {
				fmt.Fprintf(&path, "%s%.1f %.1f", pathCommand(path.Len() == 0), x, y)
			}
		}
		if path.Len() > 0 {
			fmt.Fprintf(&b, `<path d="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", path.String(), colour)
		}
		x, y := float64(plotLeft+210*(i%3)), float64(plotHigh+50+18*(i/3))
		fmt.Fprintf(&b, `<rect x="%.1f" y="%.1f" width="12" height="4" fill="%s"/>`+"\n", x, y-6, colour)
		writeSVGText(&b, x+18, y, "start", inkColour, "", s.Name)
	}
	b.WriteString("</svg>\n")
	return b.String()
}

func pathCommand(first bool) string {
	if first {
		return "M"
	}
	return "L"
}

// A dataRange is the range of data values that the plot area covers.
type dataRange struct {
	x0, x1, y0, y1 float64 // if log is set, y0 and y1 are logarithms
	log            bool
}

func (c *PlotLines) dataRange() dataRange {
	v := dataRange{x0: math.Inf(1), x1: math.Inf(-1), y1: math.Inf(-1), log: c.Log}
	if c.Log {
		v.y0 = math.Inf(1)
	}
	for _, s := range c.Series {
		for _, p := range s.Points {
			y, ok := v.scaleY(p.Y)
			if !ok || !finite(p.X) {
				continue
			}
			v.x0, v.x1 = min(v.x0, p.X), max(v.x1, p.X)
			v.y0, v.y1 = min(v.y0, y), max(v.y1, y)
		}
	}
	if !finite(v.x0) || !finite(v.y1) { // nothing to draw
		return dataRange{x1: 1, y1: 1}
	}
	// Avoid an empty range, which would cause a division by zero.
	if v.x0 == v.x1 {
		v.x1++
	}
	if v.y0 == v.y1 {
		v.y1++
	}
	return v
}

// scaleY converts a value to the scale of the Y axis, and reports whether it can be drawn.
func (v dataRange) scaleY(y float64) (float64, bool) {
	if v.log {
		return math.Log10(y), finite(y) && y > 0
	}
	return y, finite(y)
}

func (v dataRange) toPixels(p PlotPoint) (x, y float64, ok bool) {
	at, ok := v.scaleY(p.Y)
	if !ok || !finite(p.X) {
		return 0, 0, false
	}
	return plotLeft + (p.X-v.x0)/(v.x1-v.x0)*(plotRight-plotLeft), plotHigh - (at-v.y0)/(v.y1-v.y0)*(plotHigh-plotLow), true
}

// value returns the data value at a fraction of the Y axis's length.
func (v dataRange) value(share float64) float64 {
	y := v.y0 + share*(v.y1-v.y0)
	if v.log {
		return math.Pow(10, y)
	}
	return y
}
