// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

// verdictOf asks the services for the verdict that lateral status shows.
func verdictOf(ctx context.Context, answers []inspect.Answer) *health.Status {
	r := inspect.Merge(answers, 0)
	r.Evaluate(ctx)
	return r.Status
}

// minWarningAge is how long a sampled warning, such as slow requests, must have lasted to be listed.
const minWarningAge = 10 * time.Second

// faultsIn returns what the doctor reports from a verdict: the problems that concern this host, and the
// warnings that point to a lasting fault.
func faultsIn(verdict *health.Status) []health.Problem {
	isOfOtherHost := func(p health.Problem) bool {
		reports := func(h health.Host) bool { return h.Self && slices.Contains(p.Hosts, h.Name) }
		// A sampled condition, such as colliding writes, and a peer's lack of the witness affect all hosts.
		c := p.Condition()
		return len(p.Hosts) > 0 && !slices.ContainsFunc(verdict.Hosts, reports) && !c.Sampled && c.Check != health.CheckSQLWitness
	}
	own := health.Status{Problems: slices.DeleteFunc(verdict.Problems, isOfOtherHost), Warnings: slices.DeleteFunc(verdict.Warnings, isOfOtherHost)}
	problems, warnings := own.Distinct()
	return append(problems, slices.DeleteFunc(warnings, func(p health.Problem) bool {
		c := p.Condition()
		return c.Topic == health.TopicSurvival || c.Sampled && p.Lasted < minWarningAge
	})...)
}

// findingsOf converts the faults in a verdict to findings, and adds the commands that fix them on this host.
func findingsOf(verdict *health.Status, running []cache.Status, services []ccf.Service) (out []doctor.Finding) {
	for _, p := range faultsIn(verdict) {
		f := doctor.FindingOf(p)
		switch {
		case f.Check == checkClock && !p.Elsewhere:
			f.Run = setClockCommand()
		case p.Key == health.ModeKey:
			if f.Run = adoptModeCommands(p.Region, running, services); f.Run != nil {
				f.Do = "the command adopts the peers' setting, so check that it is the right one; " + f.Do
			}
		}
		out = append(out, f)
	}
	return out
}
