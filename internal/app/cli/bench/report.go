// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"html"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/console"
)

// A report holds the results of a benchmark, and is the JSON output. The field for a part that did
// not run is nil.
type report struct {
	Machine     string          `json:"machine"`
	Began       time.Time       `json:"began"`
	Own         bool            `json:"own_cluster"`
	Services    []string        `json:"services"` // service names; writes go to the first
	Region      string          `json:"region"`
	Mode        string          `json:"mode"`
	Size        int             `json:"value_bytes"`
	Keys        int             `json:"keys"`
	Writers     int             `json:"writers"`
	Interrupted bool            `json:"interrupted"`
	OK          bool            `json:"ok"`
	Throughput  *throughputRun  `json:"throughput,omitempty"`
	Propagation *propagationRun `json:"propagation,omitempty"`
	Recovery    *recoveryRun    `json:"recovery,omitempty"`
	Failover    []failoverRun   `json:"failover,omitempty"`
	Left        []string        `json:"left_out,omitempty"` // parts that did not run, with the reason
}

// A throughputRun is the result of the throughput part.
type throughputRun struct {
	Puts      int       `json:"puts"`
	Seconds   float64   `json:"seconds"`
	Rate      float64   `json:"puts_per_second"`
	Arrived   float64   `json:"arrived_per_second"`    // rate until all services had the puts; 0 if any were lost
	Behind    float64   `json:"behind_seconds"`        // from the last put until all services had it
	Keys      int       `json:"keys_written"`          // distinct keys, checked on every other service
	Lost      int       `json:"keys_without_last_put"` // keys whose last value some service lacked
	PerSlice  []float64 `json:"puts_per_second_by_slice"`
	SliceTime float64   `json:"slice_seconds"`
}

// A propagationRun is the result of the propagation part: the time that a put takes to reach the
// other services.
type propagationRun struct {
	Rate  int         `json:"puts_per_second"`
	Peers int         `json:"peers"`
	Put   percentiles `json:"put"`           // until the put returned
	First percentiles `json:"first_service"` // until the first peer had the put
	All   percentiles `json:"all_services"`  // until all peers had the put
	Late  int         `json:"never_seen"`    // puts that some peer still lacked after 5 s
}

// A recoveryRun is the result of the recovery part: how a killed service catches up after its
// restart.
type recoveryRun struct {
	Elements int     `json:"elements"`         // written before the restart
	Noticed  float64 `json:"noticed_seconds"`  // from the kill until the writer dropped the link
	Complete float64 `json:"complete_seconds"` // from the restart until the mesh is complete
	Whole    float64 `json:"whole_seconds"`    // from the restart until all elements were back; 0 if some were not
	Missing  int     `json:"missing"`          // elements that the restarted service lacked
}

// A failoverRun counts the acknowledged puts that were lost when the service that acknowledged them
// was killed.
type failoverRun struct {
	Acks         string  `json:"acks"` // how many peers must hold a put before it returns
	Acknowledged int     `json:"acknowledged"`
	Lost         int     `json:"lost"`         // acknowledged, but on no other service
	Rate         float64 `json:"per_second"`   // acknowledged puts per second before the kill
	MustBeNone   bool    `json:"must_be_none"` // peers acknowledged too, so any loss is a failure
}

// percentiles summarizes N durations, in milliseconds.
type percentiles struct {
	N    int       `json:"n"`
	P50  float64   `json:"p50_ms"`
	P90  float64   `json:"p90_ms"`
	P99  float64   `json:"p99_ms"`
	Max  float64   `json:"max_ms"`
	Line []float64 `json:"percents_ms"` // every percentile from 0 to 100
}

func percentilesOf(ds []time.Duration) (p percentiles) {
	if p.N = len(ds); p.N == 0 {
		return p
	}
	slices.Sort(ds)
	at := func(percent int) float64 { return float64(ds[(len(ds)-1)*percent/100]) / 1e6 }
	for i := range 101 {
		p.Line = append(p.Line, at(i))
	}
	p.P50, p.P90, p.P99, p.Max = at(50), at(90), at(99), at(100)
	return p
}

// A resultRow is one line of the results table, in both the text and the HTML report.
type resultRow struct{ part, what, is string }

// rows formats all results as table rows.
func (r *report) rows() (rows []resultRow) {
	add := func(part, what, format string, args ...any) {
		rows = append(rows, resultRow{part, what, fmt.Sprintf(format, args...)})
	}
	if t := r.Throughput; t != nil {
		add("throughput", "puts returned", "%s per second (%d in %.2f s)", PlotNumber(t.Rate), t.Puts, t.Seconds)
		switch {
		case len(r.Services) == 1:
			add("throughput", "at the other services", "there is none on this host")
		case t.Lost > 0:
			add("throughput", "keys without their last put", "%d of %d", t.Lost, t.Keys)
		case t.Arrived > 0:
			add("throughput", "at all other services", "%s per second, %.1f ms after the last put", PlotNumber(t.Arrived), 1000*t.Behind)
			add("throughput", "keys without their last put", "none of %d", t.Keys)
		}
	}
	if t := r.Propagation; t != nil {
		for _, x := range []struct {
			what string
			p    percentiles
		}{{"put returns", t.Put}, {"first other service", t.First}, {"all " + console.Count(t.Peers, "other service"), t.All}} {
			if x.p.N > 0 {
				add("propagation", x.what, "p50 %.2f ms, p90 %.2f ms, p99 %.2f ms, max %.2f ms (%d puts)", x.p.P50, x.p.P90, x.p.P99, x.p.Max, x.p.N)
			}
		}
		if t.Late > 0 {
			add("propagation", "not seen within "+loopback.ReachTimeout.String(), "%d puts", t.Late)
		}
	}
	if t := r.Recovery; t != nil {
		add("recovery", "kill -9 noticed", "after %.1f ms", 1000*t.Noticed)
		add("recovery", "mesh complete again", "%.0f ms after its restart", 1000*t.Complete)
		if t.Whole > 0 {
			add("recovery", fmt.Sprintf("holds all %d elements", t.Elements), "%.0f ms after its restart", 1000*t.Whole)
		} else {
			add("recovery", fmt.Sprintf("of %d elements", t.Elements), "%d were missing", t.Missing)
		}
	}
	for _, t := range r.Failover {
		must := "; losses are allowed"
		if t.MustBeNone {
			must = ""
		}
		add("failover", "with acks "+t.Acks, "%d of %d acknowledged puts lost (%s per second)%s", t.Lost, t.Acknowledged, PlotNumber(t.Rate), must)
	}
	return rows
}

func (r *report) headerLines() []string {
	whose := "running services"
	if r.Own {
		whose = "a temporary cluster on loopback"
	}
	return []string{"machine: " + r.Machine + ", " + r.Began.Format("2006-01-02 15:04 UTC"),
		fmt.Sprintf("cluster: %s: %s; region %s (%s), values of %d bytes, %d keys, %d writers at %s", whose, strings.Join(r.Services, ", "), r.Region, r.Mode, r.Size, r.Keys, r.Writers, r.Services[0])}
}

// printReport prints the report as text.
func printReport(s *console.Screen, r *report) {
	for _, line := range r.headerLines() {
		s.Printf("%s\n", s.Paint(console.Faint, line))
	}
	s.Printf("\n")
	t := &console.Table{}
	last := ""
	for _, row := range r.rows() {
		part := console.Cell{Text: row.part, Color: console.Bold}
		if row.part == last {
			part.Text = " "
		}
		last = row.part
		t.Add(part, row.what, row.is)
	}
	s.Table("", t)
	for _, l := range r.Left {
		s.Printf("%s %s\n", s.Paint(console.Yellow, "left out:"), l)
	}
	if !r.OK && !r.Interrupted {
		s.Printf("%s\n", s.Paint(console.Red, "data was lost that should have survived"))
	}
}

// htmlPage renders the report as a single HTML file without scripts or external resources.
func (r *report) htmlPage() string {
	var b strings.Builder
	b.WriteString(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width">
<title>lateral bench</title>
<style>body{font:16px/1.5 sans-serif;max-width:46rem;margin:2rem auto;padding:0 1rem;color:#1c2530;background:#fff}
table{border-collapse:collapse;width:100%}td,th{padding:.3rem .6rem;border-bottom:1px solid #d5dae0;text-align:left;vertical-align:top}svg{max-width:100%;height:auto;margin:1rem 0}</style>
<h1>lateral bench</h1>
`)
	for _, line := range r.headerLines() {
		fmt.Fprintf(&b, "<p>%s</p>\n", html.EscapeString(line))
	}
	b.WriteString("<table>\n<tr><th>part<th>what<th>measured\n")
	for _, row := range r.rows() {
		fmt.Fprintf(&b, "<tr><td>%s<td>%s<td>%s\n", html.EscapeString(row.part), html.EscapeString(row.what), html.EscapeString(row.is))
	}
	b.WriteString("</table>\n")
	for _, l := range r.Left {
		fmt.Fprintf(&b, "<p>Left out: %s</p>\n", html.EscapeString(l))
	}
	for _, svg := range r.plots() {
		b.WriteString(svg)
	}
	b.WriteString("</html>\n")
	return b.String()
}

// plots returns an SVG chart for each part that ran.
func (r *report) plots() (out []string) {
	if t := r.Throughput; t != nil {
		c := PlotLines{Title: "Puts per second during the measurement", X: "s", Y: "puts/s", Series: []PlotSeries{{Name: "returned at " + r.Services[0]}}}
		for i, v := range t.PerSlice {
			c.Series[0].Points = append(c.Series[0].Points, PlotPoint{X: (float64(i) + 0.5) * t.SliceTime, Y: v})
		}
		out = append(out, c.SVG())
	}
	if t := r.Propagation; t != nil {
		c := PlotLines{Title: "Propagation of one put", X: "percent of the puts arrive within", Y: "ms, logarithmic", Log: true}
		for _, x := range []struct {
			name string
			p    percentiles
		}{{"put returns", t.Put}, {"first service", t.First}, {"all services", t.All}} {
			s := PlotSeries{Name: x.name}
			for percent, v := range x.p.Line {
				s.Points = append(s.Points, PlotPoint{X: float64(percent), Y: v})
			}
			c.Series = append(c.Series, s)
		}
		out = append(out, c.SVG())
	}
	if t := r.Recovery; t != nil {
		out = append(out, (&PlotBars{Title: "Kill and restart of a service", Unit: "ms", Log: true, Bars: []PlotBar{
			{Label: "kill noticed", Value: 1000 * t.Noticed, Ours: true}, {Label: "mesh complete", Value: 1000 * t.Complete, Ours: true},
			{Label: "holds everything", Value: 1000 * t.Whole, Ours: true}}}).SVG())
	}
	if len(r.Failover) > 0 {
		c := PlotBars{Title: "Acknowledged puts lost by a kill -9", Unit: "puts"}
		for _, t := range r.Failover {
			c.Bars = append(c.Bars, PlotBar{Label: "acks " + t.Acks, Value: float64(t.Lost), Note: fmt.Sprintf("%d of %d", t.Lost, t.Acknowledged), Ours: t.MustBeNone})
		}
		out = append(out, c.SVG())
	}
	return out
}
