// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/transfer/archive/archiveclient"
)

// A restoreList is what lateral restore --json prints.
type restoreList struct {
	Points []archiveclient.Entry `json:"points"`
	Notes  []string              `json:"notes,omitempty"`
}

func (c *restoreCmd) list(s *console.Streams, entries []archiveclient.Entry, notes []string) error {
	if c.JSON {
		return s.Out.JSON(restoreList{append([]archiveclient.Entry{}, entries...), notes})
	}
	for _, text := range notes {
		s.Err.Printf("note: %s\n", console.Escape(text))
	}
	if len(entries) == 0 {
		s.Out.Printf("There is nothing to restore. For daily backups: lateral config set backup-every 1d\n")
		return nil
	}
	printPoints(s.Out, entries)
	s.Out.Printf("\nTo restore one of them: lateral restore NAME\n")
	return nil
}

func printPoints(out *console.Screen, entries []archiveclient.Entry) {
	t := console.Table{Head: []string{"NAME", "AGE", "KEYS", "DATABASES", "SIZE", "EXPIRES", "HOSTS"}, Right: map[int]bool{1: true, 2: true, 4: true}}
	for _, e := range entries {
		age, keys, expires := "-", "-", "-"
		if !e.Time.IsZero() {
			age = roundedDuration(time.Since(e.Time))
		}
		if e.Keys != nil {
			keys = strconv.Itoa(*e.Keys)
		}
		if !e.Expires.IsZero() {
			expires = "in " + roundedDuration(time.Until(e.Expires))
		}
		t.Add(console.Escape(e.Name), age, keys, databasesText(e.Databases), console.Bytes(e.Bytes), expires, console.Escape(strings.Join(e.Hosts, ", ")))
	}
	out.Table("", &t)
	for _, e := range entries {
		for _, text := range remarksOn(&e) {
			out.Printf("%s\n", console.Escape(e.Name+": "+text))
		}
	}
}

// remarksOn returns what the user should know before restoring a point.
func remarksOn(e *archiveclient.Entry) []string {
	if e.Foreign {
		return append([]string{"not a backup of this cluster; it was " + e.Origin()}, e.Caveats...)
	}
	return e.Caveats
}

func databasesText(databases []int) string {
	var numbers []string
	for _, index := range databases {
		numbers = append(numbers, strconv.Itoa(index))
	}
	return cmp.Or(strings.Join(numbers, ","), "all")
}

// roundedDuration formats a duration in a single unit, such as 90s, 5m or 3d.
func roundedDuration(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0fs", max(d, 0).Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0fm", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0fh", d.Hours())
	}
	return fmt.Sprintf("%.0fd", d.Hours()/24)
}
