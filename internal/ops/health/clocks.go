// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// Skewed is the code for changes that were rejected because the writer's clock was too far ahead.
const Skewed = "skewed"

// clockSkewWarning is the clock difference above which "clock-skew" is reported. It is half of the
// default MaxClockSkew.
const clockSkewWarning = 250 * time.Millisecond

// clockSkewSevere is the clock difference above which "clock-wrong" is reported. A delayed
// heartbeat cannot explain a difference this large.
const clockSkewSevere = 2 * time.Second

const whyClocks = "timestamps order concurrent writes, so a peer that is ahead by more than MaxClockSkew (500 ms) cannot connect"

const doClocks = "check that all hosts use the same NTP servers: timedatectl timesync-status, or chronyc tracking"

var clockConditions = []*Condition{
	{
		Code: "clock-wrong", Level: Warning, Relative: true, Topic: TopicAgreement, Headline: "A clock is wrong", Check: "clock",
		Delay:    5 * time.Minute,
		Sentence: "the clock of {subject} is {value}",
		Why:      "TTLs are not affected, but programs on a host with a wrong clock send wrong absolute times",
		Remedy:   doClocks,
		Find:     findSkews(clockSkewSevere),
	},
	{
		Code: "clock-refused", Level: Failure, Relative: true, Topic: TopicMesh, Headline: "Clock is wrong", Check: "clock",
		Sentence: "no link of {subject}: {value}",
		Why:      whyClocks,
		Remedy:   doClocks + "\nand restart services that wrote while their clock was ahead",
		Find:     findRefusedClocks,
		Delay:    time.Minute,
	},
	{
		Code: "clock-skew", Level: Warning, Relative: true, Advisory: true, Topic: TopicAgreement, Headline: "Clocks differ", Check: "clock",
		Sentence: "the clock of {subject} is {value}",
		Why:      whyClocks,
		Remedy:   doClocks,
		Find:     findSkews(clockSkewWarning),
		Delay:    5 * time.Minute,
	},
	{
		Code: Skewed, Level: Failure, Topic: TopicLoss, Headline: "Changes rejected",
		Sentence: "{region} rejects changes of a peer",
		Why:      "the writer's clock is more than MaxClockSkew ahead",
		Remedy:   "synchronise the clocks; lateral doctor --cluster shows their offsets",
		Sampled:  true, Linger: 5 * time.Second,
	},
}

func findRefusedClocks(c *Cluster, report func(Problem)) {
	for _, m := range c.Links().Missing {
		if finding, _, ok := strings.Cut(m.Reason, " (MaxClockSkew)"); ok { // the reason for a missing link is only a text
			report(Problem{Subject: PartyText(m.From) + " with " + PartyText(m.To), Value: finding, About: []string{m.From.Addr, m.To.Addr}})
		}
	}
}

// findSkews returns a Finder for the linked hosts whose clocks differ from this host's by more than
// limit. If there are several other hosts and all of them differ, it blames this host's clock. If
// some hosts agree with this host, the remedy is to set the clocks of the rest.
func findSkews(limit time.Duration) Finder {
	return func(c *Cluster, report func(Problem)) {
		skews, why := Skews(c.Nodes), ""
		// Without databases, a wrong clock does more harm than the row of clock-wrong says.
		if slices.ContainsFunc(c.Nodes, func(st cache.Status) bool { return st.Order == nil }) {
			why = whyClocks
		}
		off := slices.DeleteFunc(slices.Sorted(maps.Keys(skews)), func(host string) bool { return skews[host].Abs() <= limit })
		agreeing := len(skews) - len(off)
		if len(off) > 1 && agreeing == 0 {
			report(Problem{About: off, Why: why,
				Text: fmt.Sprintf("this host's clock differs from those of all %d other hosts: that of %s is %s it", len(off), off[0], AheadOf(skews[off[0]]))})
			return
		}
		for _, host := range off {
			p := Problem{Subject: host, About: []string{host}, Why: why, Value: AheadOf(skews[host]) + " this host's"}
			if agreeing > 0 {
				p.Value += fmt.Sprintf(", with which %d of %d other hosts agree", agreeing, len(skews))
				p.Remedy = "on " + host + ", set the clock: chronyc makestep, or timedatectl set-ntp true\n" + doClocks
				p.Elsewhere = true
			}
			report(p)
		}
	}
}

// Skews returns, for each linked host, how far its clock is ahead of this host's. If there are
// several links to a host, it uses the largest difference.
func Skews(running []cache.Status) map[string]time.Duration {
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

// AheadOf formats a clock difference for use in a sentence: "5s ahead of" or "5s behind".
func AheadOf(d time.Duration) string {
	unit := time.Millisecond
	if d.Abs() > clockSkewSevere {
		unit = time.Second
	}
	if d < 0 {
		return (-d).Round(unit).String() + " behind"
	}
	return d.Round(unit).String() + " ahead of"
}
