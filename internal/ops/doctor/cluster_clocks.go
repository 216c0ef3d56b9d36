// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// clockSkewWarning is the clock difference above which the check warns. It is half of the default
// MaxClockSkew.
const clockSkewWarning = 250 * time.Millisecond

// clockNoise is the clock difference below which a measurement cannot be distinguished from network
// latency.
const clockNoise = 10 * time.Millisecond

// minOtherClocks is the number of other hosts that a clock must be compared with before the check
// blames that clock.
const minOtherClocks = 2

// clockFindings compares the clocks of linked members. It blames a host whose clock differs from
// the majority. With only two hosts it cannot tell which clock is wrong, and reports the pair.
func (g *groupView) clockFindings() (all []Finding) {
	wrong := map[*cache.Surveyed]bool{}
	// told holds the hosts and pairs of hosts already reported. It is keyed by host, because the
	// services of a host share a clock.
	told := map[string]bool{}
	// First report the hosts that differ from the majority.
	for i := range g.Members {
		m := &g.Members[i]
		if by, others := g.clockOffset(m); by.Abs() > clockSkewWarning && others >= minOtherClocks {
			wrong[m] = true
			if !told[m.Host] {
				told[m.Host] = true
				all = append(all, clockFinding(fmt.Sprintf("the clock of %s is %v those of %s", m.Host, health.AheadOf(by), textfmt.Count(others, "other host")), m.Host))
			}
		}
	}
	// Then report the pairs whose difference is not explained by one of those hosts.
	worst, known := time.Duration(0), 0
	for i := range g.Members {
		a := &g.Members[i]
		for j := range g.Members {
			b := &g.Members[j]
			d, ok := a.Skew[b.ID]
			if !ok || a.ID == b.ID {
				continue
			}
			known++
			worst = max(worst, d.Abs())
			// Report only a positive d, which means that b is ahead of a. If a is ahead instead,
			// the iteration with a and b swapped reports the pair.
			if d > clockSkewWarning && !wrong[a] && !wrong[b] && !told[a.Host+" "+b.Host] {
				told[a.Host+" "+b.Host] = true
				all = append(all, clockFinding(fmt.Sprintf("the clock of %s is %v that of %s", b.Host, health.AheadOf(d), a.Host), "the host whose clock is wrong"))
			}
		}
	}
	if len(all) == 0 && known > 0 {
		all = append(all, Finding{Check: checkClocks, Saw: fmt.Sprintf("clocks of linked hosts differ by %v at most", worst.Round(time.Millisecond))})
	}
	return all
}

func clockFinding(saw, host string) Finding {
	return Finding{Check: checkClocks, Severity: Warning, Saw: saw,
		Why: "timestamps order concurrent writes, so a peer that is ahead by more than MaxClockSkew (500 ms) cannot connect",
		Do:  fmt.Sprintf("on %s, set it by NTP with one of:\n    chronyc makestep\n    timedatectl set-ntp true\nand check that it stays in sync: chronyc tracking, or timedatectl timesync-status", host)}
}

// clockOffset returns how far m's clock is ahead of the other hosts, and the number of hosts that
// it was compared with. The offset is the median of the measured differences, including a zero for
// m's own host.
func (g *groupView) clockOffset(m *cache.Surveyed) (time.Duration, int) {
	by := map[string]time.Duration{} // other host → how far m is ahead of that host
	for i := range g.Members {
		o := &g.Members[i]
		if o.Host == m.Host || o.ID == m.ID {
			continue
		}
		if d, ok := o.Skew[m.ID]; ok {
			by[o.Host] = d
		} else if d, ok := m.Skew[o.ID]; ok {
			by[o.Host] = -d
		}
	}
	if len(by) == 0 {
		return 0, 0
	}
	// Count m's own clock too, so that with only two hosts neither is blamed.
	all := []time.Duration{0}
	for _, d := range by {
		all = append(all, d)
	}
	slices.Sort(all)
	middle := all[len(all)/2]
	// Of two middle values, take the one closer to zero.
	if len(all)%2 == 0 && all[len(all)/2-1].Abs() < middle.Abs() {
		middle = all[len(all)/2-1]
	}
	return middle, len(by)
}

// clockCell returns the table cell that shows how far the second member's clock is ahead of the
// first member's.
func (g *groupView) clockCell(from, to *cache.Surveyed) string {
	d, ok := from.Skew[to.ID]
	switch {
	case !ok || to.ID == "":
		return "?"
	case d.Abs() < clockNoise:
		return "<" + clockNoise.String()
	case d.Abs() < 10*time.Second:
		return fmt.Sprintf("%+dms", d.Milliseconds())
	}
	return fmt.Sprintf("%+ds", int64(d.Seconds()))
}
