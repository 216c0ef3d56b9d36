// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"slices"

	"lateral/internal/console"
	"lateral/internal/doctor"
	"lateral/internal/history"
)

// minLasting is for how many seconds a condition must have lasted to be reported.
const minLasting = 10

// health reports collisions, and lasting loss and slowness, with the texts of the dashboard's overview.
// Missing links, and the delay of replication that follows from them, have their own check.
func (c *Cmd) health() doctor.Check {
	return doctor.Check{Name: "health", Run: func(ctx context.Context) []doctor.Finding {
		cs, _ := c.Services("") // other checks report services that do not answer
		answers := make(chan []history.Finding, len(cs))
		for _, client := range cs {
			go func() {
				defer client.Close()
				var h history.Health
				client.Dashboard(ctx, "health", &h) // an older version has none
				answers <- h.Findings
			}()
		}
		var all []history.Finding
		for range cs {
			all = append(all, <-answers...)
		}
		return lasting(all)
	}}
}

func lasting(all []history.Finding) (out []doctor.Finding) {
	for _, f := range all {
		repeated := slices.ContainsFunc(out, func(o doctor.Finding) bool { return o.Why == f.Why && o.About[0] == f.Subject })
		if repeated || !relevant(&f) {
			continue
		}
		found := doctor.Finding{Severity: doctor.Warning, Saw: console.Printable(f.Saw), Why: f.Why, Do: console.Printable(f.Do),
			About: []string{f.Subject}}
		if f.Harmful() {
			found.Details = []string{console.Printable(f.Cause)}
		}
		out = append(out, found)
	}
	return out
}

func relevant(f *history.Finding) bool {
	if f.Topic != history.TopicLoss && f.Topic != history.TopicSpeed {
		return false
	}
	return f.Level > history.OK && (f.Harmful() || f.Until-f.Since >= minLasting)
}
