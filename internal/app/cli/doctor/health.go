// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"slices"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
	"lateral/internal/ops/inspect"
	"lateral/web"
)

// problems returns those that a check lists.
func problems(check string, running ...cache.Status) []health.Problem {
	return health.Of(running...).Select(func(c *health.Condition) bool {
		return c.ShownIn(health.InDoctor) && cmp.Or(c.Check, "health") == check
	})
}

// findingsOf returns the problems of a check as findings.
func findingsOf(check string, running ...cache.Status) (out []doctor.Finding) {
	for _, p := range problems(check, running...) {
		out = append(out, doctor.OfProblem(p))
	}
	return out
}

// minConditionSeconds is for how many seconds a sampled condition must have lasted to be reported.
const minConditionSeconds = 10

// health reports the conditions that have no check of their own, among them the sampled ones of the whole cluster.
func (c *Cmd) health(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "health", Run: func(ctx context.Context) []doctor.Finding {
		cs, _ := c.Services("") // other checks report services that do not answer
		answers := inspect.Each(ctx, cs, inspect.MembersTimeout, func(ctx context.Context, client *web.Client) []history.Finding {
			var h history.Health
			client.Dashboard(ctx, "health", &h) // an older version has none
			return h.Findings
		})
		return append(findingsOf("health", running...), persistentFindings(slices.Concat(answers...))...)
	}}
}

func persistentFindings(all []history.Finding) (out []doctor.Finding) {
	for _, f := range all {
		repeated := slices.ContainsFunc(out, func(o doctor.Finding) bool { return o.Code == f.Kind && o.About[0] == f.Subject })
		if repeated || !relevant(&f) {
			continue
		}
		c := health.Lookup(f.Kind)
		level := max(c.LevelIn(health.InDoctor), health.Warning) // a newer service may know more conditions
		found := doctor.Finding{Code: f.Kind, Severity: doctor.Severity(level), Saw: console.Printable(f.Saw), Why: f.Why, Do: console.Printable(f.Do),
			About: []string{f.Subject}}
		if c.Harmful {
			found.Details = []string{console.Printable(f.Cause)}
		}
		out = append(out, found)
	}
	return out
}

func relevant(f *history.Finding) bool {
	c := health.Lookup(f.Kind)
	if c.Find != nil || !c.ShownIn(health.InDoctor) { // what a status shows is listed already
		return false
	}
	return f.Level > health.OK && (c.Harmful || f.Until-f.Since >= minConditionSeconds)
}
