// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/console"
	"lateral/internal/doctor"
	"lateral/internal/health"
	"lateral/internal/inspect"
)

// clockOff is the difference of two clocks from which a warning is due: half of
// the default of MaxClockSkew.
const clockOff = 250 * time.Millisecond

const whyClocks = "timestamps decide between writes; a peer that is ahead by more than MaxClockSkew (500 ms) gets no link"

const doClocks = "check that all hosts use the same NTP servers: timedatectl timesync-status, or chronyc tracking"

// clocks compares the clock of this host with those of linked peers, and
// reports the links that were refused because of clocks. If this clock differs
// from all of several others, it is the wrong one; if it agrees with some, the
// others are.
func clocks(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "clock", Run: func(context.Context) []doctor.Finding {
		all := refusedClocks(running)
		skews := skewsOf(running)
		var off []string
		worst := time.Duration(0)
		for _, host := range slices.Sorted(maps.Keys(skews)) {
			worst = max(worst, skews[host].Abs())
			if skews[host].Abs() > clockOff {
				off = append(off, host)
			}
		}
		switch {
		case len(off) > 1 && len(off) == len(skews):
			all = append(all, doctor.Finding{Severity: doctor.Warning, About: off, Run: setClock(), Why: whyClocks, Do: doClocks,
				Saw: fmt.Sprintf("this host's clock differs from those of all %d other hosts: that of %s is %s it", len(off), off[0], aheadOf(skews[off[0]]))})
		case len(off) > 0 && len(off) < len(skews):
			for _, host := range off {
				all = append(all, doctor.Finding{Severity: doctor.Warning, About: []string{host}, Why: whyClocks,
					Saw: fmt.Sprintf("the clock of %s is %s this host's, with which %d of %d other hosts agree", host, aheadOf(skews[host]), len(skews)-len(off), len(skews)),
					Do:  "on " + host + ", set the clock: chronyc makestep, or timedatectl set-ntp true\n" + doClocks})
			}
		case len(off) > 0:
			all = append(all, doctor.Finding{Severity: doctor.Warning, About: off, Run: setClock(), Why: whyClocks, Do: doClocks,
				Saw: fmt.Sprintf("the clock of %s is %s this host's", off[0], aheadOf(skews[off[0]]))})
		}
		if len(skews) > 0 && len(all) == 0 {
			all = append(all, doctor.Finding{Saw: fmt.Sprintf("clocks: %s within %v of this host's", console.Count(len(skews), "other host"), worst.Round(time.Millisecond))})
		}
		return all
	}}
}

// skewsOf returns how far the clock of each other host is ahead. Of several
// links with a host the largest difference counts.
func skewsOf(running []cache.Status) map[string]time.Duration {
	skews := map[string]time.Duration{}
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, l := range e.Links {
				if l.To.Host == st.Host || l.Protocol != "mesh" {
					continue
				}
				if old, ok := skews[l.To.Host]; !ok || l.Skew.Abs() > old.Abs() {
					skews[l.To.Host] = l.Skew
				}
			}
		}
	}
	return skews
}

func aheadOf(d time.Duration) string {
	if d < 0 {
		return (-d).Round(time.Millisecond).String() + " behind"
	}
	return d.Round(time.Millisecond).String() + " ahead of"
}

// refusedClocks reports the links that are missing because one end is too far
// ahead. The reason that services give for it names the attribute MaxClockSkew.
func refusedClocks(running []cache.Status) (all []doctor.Finding) {
	for _, m := range health.Mesh(running...).Missing {
		saw, _, _ := strings.Cut(m.Reason, " (MaxClockSkew)")
		if saw == m.Reason {
			continue
		}
		all = append(all, doctor.Finding{Severity: doctor.Failure, About: []string{m.From.Addr, m.To.Addr}, Run: setClock(),
			Saw: fmt.Sprintf("no link of %s with %s: %s", inspect.PartyName(m.From), inspect.PartyName(m.To), saw), Why: whyClocks,
			Do: doClocks + "\nand restart services that wrote while their clock was ahead"})
	}
	return all
}

// setClock is the command that sets the clock of this machine, if it has a
// program for that.
func setClock() []string {
	for _, c := range []struct{ program, command string }{{"chronyc", "chronyc makestep"}, {"timedatectl", "timedatectl set-ntp true"}} {
		if _, err := exec.LookPath(c.program); err == nil {
			return []string{c.command}
		}
	}
	return nil
}
