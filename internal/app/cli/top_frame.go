// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

// maxDisputes limits the conflicting keys that are listed per endpoint.
const maxDisputes = 5

// disputeRanks is the order in which a narrow window drops the columns of the disputes table; see
// topColumn.rank.
var disputeRanks = []int{3, 0, 0, 1, 2}

// disputes returns a table of the keys to which Java nodes wrote conflicting values, most recent
// first. Only endpoints with ListenOnly detect such keys.
func (f *topFrame) disputes(now *topSample) *console.Table {
	t := &console.Table{Head: []string{"node", "region", "disputed key", "Java nodes, last writer first", "apart"}, Right: map[int]bool{4: true}}
	for _, n := range now.nodes {
		for _, e := range n.Endpoints {
			if e.Observed == nil || e.Observed.Crossed == 0 {
				continue
			}
			named := e.Observed.Latest[:min(len(e.Observed.Latest), maxDisputes)]
			for i := range named {
				d := &named[i]
				t.Add(n.Service, console.Printable(d.Region), console.Cell{Text: console.Printable(d.KeyName.String()), Color: console.Yellow}, console.Printable(disputeWriters(d)), d.Gap.Round(time.Millisecond).String())
			}
			if more := e.Observed.Crossed - len(named); more > 0 {
				t.Add(n.Service, "", fmt.Sprintf("… %d more: lateral verify", more), "", "")
			}
		}
	}
	return t
}

func disputeWriters(d *cache.Dispute) string {
	var who []string
	for _, s := range d.Said {
		who = append(who, s.Node)
	}
	return strings.Join(who, ", ")
}

// A topFrame renders a topSample as one screen of text.
type topFrame struct {
	sortColumn    topColumn
	colours       bool
	width, height int // of the window; 0 for no limit
	// keys is set if the help line for the keyboard is shown.
	keys  bool
	nouns textfmt.Nouns
}

// draw renders the current sample, cropped to the window. before is the previous sample, which is
// needed for rates, and may be nil.
func (f *topFrame) draw(now, before *topSample) []byte {
	var b bytes.Buffer
	f.nouns = health.NounsOf(now.nodes...)
	s := &console.Screen{Writer: &b, Colours: f.colours, Width: f.width}
	f.summary(s, now)
	if len(now.nodes) == 0 {
		return b.Bytes()
	}
	f.persistence(s, now)
	f.printOverview(s, now)
	s.Printf("\n")
	rows := rowsOf(now, before)
	f.sortColumn.sortRows(rows)
	f.regions(s, rows)
	if t := f.links(now); len(t.Rows) > 0 {
		s.Printf("\n")
		s.Table("", f.fit(t, linkRanks))
	}
	if t := f.disputes(now); len(t.Rows) > 0 {
		s.Printf("\n")
		s.Table("", f.fit(t, disputeRanks))
	}
	if f.keys {
		s.Printf("\n%s\n", s.Paint(console.Faint, f.truncate(f.keyHelp())))
	}
	return f.crop(s, b.Bytes())
}

// summary prints one line with the numbers of links and nodes, and the verdict.
func (f *topFrame) summary(s *console.Screen, now *topSample) {
	if len(now.nodes) == 0 {
		s.Printf("%s\n", s.Paint(console.Red, f.truncate("no service responds")))
		return
	}
	r, text := now.report, now.nodes[0].Now.Format("15:04:05")+"  "
	if f.nouns == textfmt.JCS {
		text += fmt.Sprintf("nodes here: %d, ", len(now.nodes))
	}
	if health.AllStandalone(now.nodes) {
		text += "standalone"
	} else {
		text += f.nouns.Either(r.Summary(), r.Counts())
	}
	color := console.Green
	if !r.Healthy {
		color = console.Red
	}
	s.Printf("%s\n", s.Paint(color, f.truncate(text+", "+console.Escape(r.Status.Summary))))
}

// persistence prints a line for each service that keeps regions on disk.
func (f *topFrame) persistence(s *console.Screen, now *topSample) {
	for _, n := range now.nodes {
		if n.Persistence != nil {
			s.Printf("%s\n", s.Paint(console.Faint, f.truncate(console.Printable(n.Service+" on disk: "+inspect.PersistenceText(n.Persistence, n.Now)))))
		}
	}
}

// redisHeads maps column names to the headings that are shown for Redis databases.
var redisHeads = map[string]string{"service": "service", "region": "database", "elements": "keys"}

func (f *topFrame) regions(s *console.Screen, rows []topRow) {
	t := &console.Table{Right: map[int]bool{}}
	var ranks []int
	for i, c := range columns {
		head := f.nouns.Either(c.head, cmp.Or(redisHeads[c.name], c.head))
		if c.name == f.sortColumn.name {
			head = "▾" + head
		}
		t.Head = append(t.Head, head)
		t.Right[i] = c.right
		// The sort column gets rank 0, so that a narrow window never drops it.
		rank := c.rank
		if c.name == f.sortColumn.name {
			rank = 0
		}
		ranks = append(ranks, rank)
	}
	for i := range rows {
		var cells []any
		for _, c := range columns {
			x := console.Cell{Text: c.text(&rows[i])}
			if c.name == "region" {
				x.Text = f.nouns.Name(x.Text)
			}
			if c.name == "region" && !rows[i].now.Ready {
				x.Color = console.Yellow
			}
			cells = append(cells, x)
		}
		t.Add(cells...)
	}
	s.Table("", f.fit(t, ranks))
}

// linkRanks is the order in which a narrow window drops the columns of the links table; see
// topColumn.rank.
var linkRanks = []int{2, 0, 0, 3, 1, 4}

func (f *topFrame) links(now *topSample) *console.Table {
	t := &console.Table{Head: []string{f.nouns.Either("node", "service"), "peer", "lag", "behind", "latency (p50, p99, max)", "clock skew"}}
	for _, n := range now.nodes {
		for _, e := range n.Endpoints {
			for _, l := range e.Links {
				lag := console.Cell{Text: inspect.LagText(l.Lag)}
				if l.Lag.Millis > 1000 && l.Lag.Changes > 0 {
					lag.Color = console.Yellow
				}
				t.Add(n.Service, console.Printable(f.nouns.Name(health.PartyName(l.To))), lag, inspect.BehindText(l, e.Stable), inspect.RoundTripText(l.Travel.Minute), skewText(l))
			}
		}
	}
	return t
}

func skewText(l cache.LinkStatus) string {
	if l.Protocol != "mesh" {
		return ""
	}
	return l.Skew.Round(time.Millisecond).String()
}

// fit makes a table fit the window's width. It drops columns, highest rank first. If only columns
// of rank 0 remain, it shortens the widest column.
func (f *topFrame) fit(t *console.Table, ranks []int) *console.Table {
	if f.width <= 0 {
		return t
	}
	for {
		over := t.Width() - f.width
		if over <= 0 {
			return t
		}
		last := slices.Index(ranks, slices.Max(ranks))
		if ranks[last] == 0 {
			t.Narrow(over)
			return t
		}
		t.Drop(last)
		ranks = slices.Delete(slices.Clone(ranks), last, last+1)
	}
}

func (f *topFrame) truncate(text string) string {
	if f.width <= 0 {
		return text
	}
	return console.Shorten(text, max(f.width, 1))
}

// crop removes the lines that do not fit the window's height, and appends a line with their count.
func (f *topFrame) crop(s *console.Screen, text []byte) []byte {
	lines := bytes.SplitAfter(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	if f.height <= 1 || len(lines) <= f.height {
		return text
	}
	more := f.truncate(fmt.Sprintf("… %d more lines", len(lines)-f.height+1))
	return append(bytes.Join(lines[:f.height-1], nil), s.Paint(console.Faint, more)+"\n"...)
}

// keyHelp returns the help line for the keyboard, with each sort key in brackets, such as
// "[r]egion".
func (f *topFrame) keyHelp() string {
	var b strings.Builder
	b.WriteString("sort:")
	for _, c := range columns {
		name := f.nouns.Either(c.name, cmp.Or(redisHeads[c.name], c.name))
		switch i := strings.IndexByte(name, c.key); {
		case c.key == 0:
		case i < 0:
			fmt.Fprintf(&b, " [%c] %s", c.key, name)
		default:
			fmt.Fprintf(&b, " %s[%c]%s", name[:i], c.key, name[i+1:])
		}
	}
	return b.String() + "  [q]uit"
}
