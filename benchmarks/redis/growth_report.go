// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"strings"
	"time"

	"lateral/benchmarks/internal/harness"
)

const (
	// A case is listed if its time grows by so many times more than the rival's, and it is then slower
	// by as much. The second condition keeps out a case that is merely very quick at the smaller size.
	growsFaster = 2.5
	// jitter is by how much a round trip varies, with the core on which the server happens to run.
	jitter = 50 * time.Microsecond
)

func factor(t [2]timing) float64 {
	if t[0].median == 0 {
		return 1 // Redis lacks the command, which should not grow at all
	}
	return float64(t[1].median) / float64(t[0].median)
}

func (r *growthRow) growsFaster() bool {
	slower := float64(r.ours[1].median-jitter) > growsFaster*float64(r.rivals[1].median)
	return slower && factor(r.ours) > growsFaster*factor(r.rivals)
}

// growthReport lists whole scans, the cases that grow faster than the rival's, and those that keep
// another client waiting for longer. With all it lists every case.
func growthReport(rows []growthRow, all bool) string {
	table := [][]string{{"case", "small", "large", "rival, small", "rival, large", "grows faster", "another client waits", "rival's"}}
	faster := 0
	for _, r := range rows {
		mark := ""
		if r.growsFaster() {
			mark = "yes"
			faster++
		}
		holdsUp := float64(r.ours[1].wait) > growsFaster*float64(max(r.rivals[1].wait, longRequest))
		if all || holdsUp || mark != "" || strings.HasPrefix(r.name, wholeScan) {
			table = append(table, []string{r.name, ms(r.ours[0].median), ms(r.ours[1].median),
				ms(r.rivals[0].median), ms(r.rivals[1].median), mark, ms(r.ours[1].wait), ms(r.rivals[1].wait)})
		}
	}
	return fmt.Sprintf("%s\nTimes are in ms. %d of %d cases grow faster than the rival's.\n", harness.Table(table), faster, len(rows))
}

func ms(d time.Duration) string {
	switch {
	case d == 0:
		return "–"
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.2g", d.Seconds()*1000)
	}
	return fmt.Sprint(d.Milliseconds())
}
