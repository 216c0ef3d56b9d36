// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"unicode/utf8"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// printReplicated prints, for each endpoint on this host, the time up to which all peers have
// received all changes. It skips endpoints whose progress is normal.
func printReplicated(s *console.Screen, r *Report) {
	for _, e := range r.Replicated {
		st := e.Stable
		current := st.Linked && (!st.Known || st.Millis < 2*usualProgressAge.Milliseconds())
		alone := st.Holder == ""
		if (alone && !r.Complete) || (!alone && !current) {
			s.Printf("%s: %s\n", e.Name, StableText(st))
		}
	}
}

// Print prints a report as text: the links, each group as a matrix, the missing links with their
// reasons, the notes and faults, and a summary.
func Print(s *console.Screen, r *Report) {
	if len(r.Links) > 0 {
		printLinks(s, r.Links)
	}
	for i, g := range r.Groups {
		if i > 0 || len(r.Links) > 0 {
			s.Printf("\n")
		}
		printGroup(s, g)
	}
	if len(r.Missing) > 0 {
		s.Printf("\n%s\n", s.Paint(console.Red, "missing"))
		t := &console.Table{Head: []string{"from", "to", "reason"}}
		for _, m := range r.Missing {
			t.Add(s.Nouns.Name(health.PartyName(m.From)), s.Nouns.Name(health.PartyName(m.To)), m.Reason)
		}
		s.Table("  ", t)
	}
	s.Printf("\n")
	// Show how far all peers have received changes only to JCS users. Redis databases do not depend
	// on that point in time.
	if s.Nouns == textfmt.JCS {
		printReplicated(s, r)
	}
	if !r.allStandalone {
		printReplications(s, r.Replication)
	}
	for i, note := range r.Notes {
		if !slices.Contains(r.Notes[:i], note) {
			s.Printf("%s\n", note)
		}
	}
	for _, f := range r.Faults {
		s.Printf("%s\n", s.Paint(console.Red, f.Text))
	}
	// End with the summary, coloured by the overall state.
	c, hint := console.Green, r.hint()
	switch {
	case !r.Complete:
		c = console.Red
	case hint != "": // the mesh may look complete only because other hosts are unknown
		c = console.Yellow
		hint = s.Paint(c, hint)
	}
	if hint != "" {
		s.Printf("%s\n", hint)
	}
	s.Printf("%s\n", s.Paint(c, r.Summary()))
	// A missing link has been explained above, but any other cause is only in the verdict.
	if (r.Complete || r.linksComplete) && r.Status != nil && !r.Status.Healthy {
		s.Printf("%s; see lateral status\n", s.Paint(console.Red, console.Escape(r.Status.Summary)))
	}
}

func printLinks(s *console.Screen, links []cache.LinkStatus) {
	t := &console.Table{Head: []string{"from", "to", "dir", "local", "remote", "pid", "protocol", "lag", "latency (p50, p99, max)"}}
	for _, l := range links {
		t.Add(s.Nouns.Name(health.PartyName(l.From)), s.Nouns.Name(health.PartyName(l.To)), l.Direction, l.Local, l.Remote, pidText(l.To.PID), ProtocolText(l, s.Nouns), LagText(l.Lag), RoundTripText(l.Travel.Minute))
	}
	s.Table("", t)
}

// maxMatrixMembers is the size of the largest group that is printed as a matrix. For a larger
// group, only the totals and the missing links are printed.
const maxMatrixMembers = 16

// printGroup prints a group as a matrix of its members.
func printGroup(s *console.Screen, g health.Group) {
	if g.Standalone && len(g.Members) > 0 {
		s.Printf("%s is %s\n", s.Nouns.Name(g.Members[0].Host+"/"+g.Members[0].Service), StandaloneText)
		return
	}
	c := console.Green
	if g.Present < g.Expected {
		c = console.Red
	}
	links := fmt.Sprintf("%d of %d links", g.Present, g.Expected)
	switch java := console.Count(g.JavaNodes, "Java node"); {
	case g.JavaNodes > 0 && g.Expected == 0:
		links = java
	case g.JavaNodes > 0:
		links += ", and " + java
	}
	s.Printf("%s in cluster %s: %s\n", groupName(g.Group), g.Cluster, s.Paint(c, links))
	if len(g.Members) > maxMatrixMembers {
		s.Printf("  %s\n", console.Count(len(g.Members), s.Nouns.Node()))
		return
	}
	// Print a numbered row for each member, with a column for each possible peer.
	names := make([]string, len(g.Members))
	width := 0
	for i, m := range g.Members {
		names[i] = memberName(m, s.Nouns)
		width = max(width, utf8.RuneCountInString(names[i]))
	}
	var head strings.Builder
	for i := range g.Members {
		fmt.Fprintf(&head, " %2d", i+1)
	}
	s.Printf("  %s%s\n", strings.Repeat(" ", width+4), s.Paint(console.Faint, head.String()))
	for i, m := range g.Members {
		s.Printf("  %2d  %s%s", i+1, names[i], strings.Repeat(" ", width-utf8.RuneCountInString(names[i])))
		for j, o := range g.Members {
			mark := console.Cell{Text: "✓", Color: console.Green}
			switch {
			case i == j:
				mark = console.Cell{Text: "·", Color: console.Faint}
			case g.Lacks(m, o):
				mark = console.Cell{Text: "✗", Color: console.Red}
			case health.NeedNoLink(m, o):
				mark = console.Cell{Text: "–", Color: console.Faint}
			}
			s.Printf("  %s", s.Paint(mark.Color, mark.Text))
		}
		s.Printf("\n")
	}
}

func groupName(g string) string {
	if g == "" {
		return "listed peers"
	}
	return "group " + g
}

func memberName(m cache.Member, nouns textfmt.Nouns) string {
	if m.Service == "" {
		return m.Addr
	}
	name := nouns.Name(m.Host + "/" + m.Service + " " + m.Endpoint)
	if m.Role != "" {
		name += " (" + m.Role + ")"
	}
	if _, port, err := net.SplitHostPort(m.Addr); err == nil {
		name += " :" + port
	}
	if m.PID != 0 {
		name += fmt.Sprintf(" pid %d", m.PID)
	}
	return name
}
