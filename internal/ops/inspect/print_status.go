// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// maxRows limits each table and list of a printed status, so that it fits on one screen. The JSON
// output is complete.
const maxRows = 8

// PrintStatus prints the health of a cluster as text, for lateral status.
func PrintStatus(s *console.Screen, st *health.Status) {
	printRows(s, hostTable(withoutHealthyLightHosts(st.Hosts)))
	if text := lightText(st.Hosts); text != "" {
		s.Printf("%s\n\n", text)
	}
	printRows(s, databaseTable(st.Databases))
	if slices.ContainsFunc(st.Databases, isNumbered) || st.Backup != nil {
		s.Printf("%s\n", console.Escape(backupText(st)))
	}
	for _, text := range st.Survives.Text {
		s.Printf("%s\n", console.Escape(text))
	}
	s.Printf("\n")
	printProblems(s, console.Cell{Text: "!", Color: console.Yellow}, st.Warnings)
	printProblems(s, console.Cell{Text: "✗", Color: console.Red}, st.Problems)
	if st.Healthy {
		s.Printf("%s\n", s.Paint(console.Green, st.Summary))
	} else {
		s.Printf("%s\n", s.Paint(console.Red, "unhealthy: "+console.Count(len(st.Problems), "problem")))
	}
}

func printRows(s *console.Screen, t *console.Table) {
	all := len(t.Rows)
	if all == 0 {
		return
	}
	t.Rows = t.Rows[:min(all, maxRows)]
	s.Table("", t)
	printOmittedCount(s, all)
	s.Printf("\n")
}

func printOmittedCount(s *console.Screen, all int) {
	if all > maxRows {
		s.Printf("and %d more, which --json lists\n", all-maxRows)
	}
}

var stateColors = map[string]console.Color{health.StateReady: console.Green, health.StateLinked: console.Faint}

func hostTable(hosts []health.Host) *console.Table {
	// The table will be truncated, so sort the hosts with problems first.
	if len(hosts) > maxRows {
		hosts = slices.Clone(hosts)
		slices.SortStableFunc(hosts, func(a, b health.Host) int { return cmp.Compare(hostRank(a), hostRank(b)) })
	}
	t := &console.Table{Head: []string{"host", "address", "role", "state", "version", "memory", "clients", "lag"}, Right: map[int]bool{6: true, 7: true}}
	for _, h := range hosts {
		name, memory, clients, lag := h.Name, "", "", ""
		if h.Self {
			name += " (here)"
		}
		if h.Reported && h.Role != "witness" {
			memory, clients, lag = memoryText(h), fmt.Sprint(h.Clients), fmt.Sprint(h.Lag, " ms")
		}
		t.Add(name, h.Address, h.Role, console.Cell{Text: h.State, Color: cmp.Or(stateColors[h.State], console.Red)}, h.Version, memory, clients, lag)
	}
	return t
}

// withoutHealthyLightHosts removes the healthy light hosts, except this host, if the table would be
// too long. lightText summarizes them instead.
func withoutHealthyLightHosts(hosts []health.Host) []health.Host {
	if len(hosts) <= maxRows {
		return hosts
	}
	return slices.DeleteFunc(slices.Clone(hosts), func(h health.Host) bool { return h.Role == "light" && hostRank(h) > 1 })
}

// lightText summarizes the light hosts in one sentence, or returns "" if there are none.
func lightText(hosts []health.Host) string {
	var count, ready int
	var local, all uint64
	for _, h := range hosts {
		if h.Role != "light" {
			continue
		}
		count++
		if h.State == health.StateReady {
			ready++
		}
		if h.Light != nil {
			local, all = local+h.Light.LocalReads, all+h.Light.LocalReads+h.Light.RelayedReads
		}
	}
	if count == 0 {
		return ""
	}
	text := fmt.Sprintf("Light hosts: %d of %d ready", ready, count)
	if all == 0 {
		return text + "."
	}
	return fmt.Sprintf("%s; %d %% of their reads were local.", text, 100*local/all)
}

func hostRank(h health.Host) int {
	switch {
	case h.State != health.StateReady && h.State != health.StateLinked:
		return 0
	case h.Self, h.Role == "primary":
		return 1
	}
	return 2
}

func memoryText(h health.Host) string {
	if h.MemoryLimit == 0 {
		return console.Bytes(h.Memory)
	}
	return console.Bytes(h.Memory) + " of " + console.Bytes(h.MemoryLimit)
}

func isNumbered(d health.Database) bool { return d.Name != d.Region }

// databaseTable returns the table of databases, without the columns that add no information.
func databaseTable(list []health.Database) *console.Table {
	// If the table will be truncated, show the largest databases.
	if len(list) > maxRows {
		list = slices.Clone(list)
		slices.SortStableFunc(list, func(a, b health.Database) int { return cmp.Compare(b.Memory, a.Memory) })
	}
	t := &console.Table{Head: []string{"service", "database", "region", "mode", "keys", "memory", "eviction", "on disk"}, Right: map[int]bool{4: true, 5: true}}
	plain, oneService := true, true
	for _, d := range list {
		number, onDisk := "", "no"
		if isNumbered(d) {
			number = d.Name
		}
		if d.OnDisk {
			onDisk = "yes"
		}
		t.Add(d.Service, number, d.Region, d.Mode, d.Keys, console.Bytes(d.Memory), d.Policy, onDisk)
		plain = plain && isNumbered(d) && health.IsPlainDatabase(d.Region, d.Mode)
		oneService = oneService && d.Service == list[0].Service
	}
	// needless says, for each of the first four columns, whether to drop it. Drop columns from
	// right to left, so that the indexes stay valid.
	needless := []bool{oneService, !slices.ContainsFunc(list, isNumbered), plain, plain}
	for column, drop := range slices.Backward(needless) {
		if drop {
			t.Drop(column)
		}
	}
	return t
}

func backupText(st *health.Status) string {
	b := st.Backup
	if b == nil {
		return "No backup is known. For a daily one: lateral config set backup-every 1d"
	}
	text := fmt.Sprintf("The last backup is %v old, and was made on %s", max(st.Now.Sub(b.At), 0).Round(time.Second), b.Host)
	if b.File == "" {
		return text + "."
	}
	return text + ": " + b.File
}

func printProblems(s *console.Screen, mark console.Cell, list []health.Problem) {
	for _, p := range list[:min(len(list), maxRows)] {
		text := p.Text
		if slices.ContainsFunc(p.Hosts, func(host string) bool { return !strings.Contains(text, textfmt.Host(host)) }) {
			text += " (seen on " + console.Shorten(strings.Join(p.Hosts, ", "), 60) + ")"
		}
		s.Printf("%s\n", s.Paint(mark.Color, mark.Text+" "+console.Escape(text)))
		s.Hint("saw", strings.Join(p.Details, "\n"))
		s.Hint("why", p.Why)
		s.Hint("do", p.Remedy)
	}
	printOmittedCount(s, len(list))
}
