// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// A clusterOverview holds the data of the dashboard's overview page: the cluster's health, and a
// timeline of the last hour.
type clusterOverview struct {
	health   history.Health
	timeline history.Timeline
	err      error
}

const (
	overviewTimeout = 5 * time.Second
	topEvents       = 3
)

func linkCount(st *cache.Status) (n int) {
	for _, e := range st.Endpoints {
		n += len(e.Links)
	}
	return n
}

// refreshed fetches a new overview from a service. It reuses the timeline of h until the next data
// point is due. h may be nil.
func (h *clusterOverview) refreshed(ctx context.Context, c *web.Client) *clusterOverview {
	ctx, cancel := context.WithTimeout(ctx, overviewTimeout)
	defer cancel()
	next := new(clusterOverview)
	if next.err = c.Dashboard(ctx, "health", &next.health); next.err != nil {
		return next
	}
	if h != nil && next.health.Now < h.timeline.From+h.timeline.Step*int64(h.timeline.Points) {
		next.timeline = h.timeline
	} else {
		next.err = c.Dashboard(ctx, "timeline?overview", &next.timeline)
	}
	return next
}

var levelCells = map[health.Level]console.Cell{
	health.OK:      {Text: "✓ ", Color: console.Green},
	health.Warning: {Text: "! ", Color: console.Yellow},
	health.Failure: {Text: "✗ ", Color: console.Red},
}

// printOverview prints the dashboard's tiles with a sparkline each, followed by the request
// latency, the worst problem and the latest events.
func (f *topFrame) printOverview(s *console.Screen, now *topSample) {
	h := now.overview
	// Omit the overview in a low window, which needs all its lines for the regions.
	if h == nil || f.height > 0 && f.height < 20 {
		return
	}
	line := func(c console.Color, text string) { s.Printf("%s\n", s.Paint(c, f.truncate(console.Printable(text)))) }
	if h.err != nil {
		line(console.Faint, "no history: "+h.err.Error())
		return
	}
	cells := 30
	if f.width >= 160 {
		cells = 60
	}
	t := &console.Table{Head: []string{"cluster", "now", "last hour", "peak", "detail"}, Right: map[int]bool{3: true}}
	for _, tile := range h.health.Tiles {
		tile = tile.Showing(now.report.Status)
		i := slices.IndexFunc(h.timeline.Charts, func(c history.Chart) bool { return c.ID == tile.Topic })
		if i < 0 {
			continue
		}
		chart, state := &h.timeline.Charts[i], levelCells[tile.Level]
		state.Text += tile.Headline
		plot, peak := sparkline(chart, cells)
		t.Add(tile.Title, state, plot, chart.Unit.Format(float64(peak)), console.Printable(tile.Detail))
	}
	s.Printf("\n")
	s.Table("", f.fit(t, []int{0, 0, 1, 2, 3}))
	if l := h.timeline.Latency; l != nil {
		s.Printf("%s\n", f.truncate("request latency in the last minute: p50 "+history.Seconds.Format(l.P50)+", p99 "+history.Seconds.Format(l.P99)))
	}
	if all := slices.Concat(now.report.Status.Distinct()); len(all) > 0 {
		line(levelCells[all[0].Level].Color, all[0].Text+": "+all[0].RemedyLine())
	}
	for _, note := range h.health.Notes {
		line(console.Faint, note)
	}
	for _, e := range h.timeline.Events[max(len(h.timeline.Events)-topEvents, 0):] {
		text := time.Unix(e.Since, 0).Format(time.TimeOnly) + "  " + e.Saw
		if e.Cause != "" {
			text += "; " + e.Cause
		}
		line(console.Faint, text)
	}
}

// sparkline draws a chart as a row of bar characters. Each cell shows the maximum of all the
// chart's lines in its time span, or a dot if there is no data.
func sparkline(c *history.Chart, cells int) (plot string, peak float32) {
	values := slices.Repeat([]float32{history.NoData}, cells)
	for _, l := range c.Lines {
		for i, v := range l.Values {
			at := i * cells / len(l.Values)
			values[at], peak = max(values[at], v), max(peak, v)
		}
	}
	var b strings.Builder
	bars := []rune("▁▂▃▄▅▆▇█")
	for _, v := range values {
		switch {
		case v < 0:
			b.WriteRune('·')
		case v == 0:
			b.WriteRune(bars[0])
		default:
			b.WriteRune(bars[int(math.Ceil(float64(v/max(peak, c.Floor))*float64(len(bars)-1)))])
		}
	}
	return b.String(), peak
}
