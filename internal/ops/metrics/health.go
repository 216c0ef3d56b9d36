// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// A condition is the number of problems with one code.
type condition struct {
	code string
	n    int
}

var conditionFamilies = []family[condition]{
	gauge("health_problems", "Current problems that the node has or sees, by health code.", sum,
		func(c *condition) float64 { return float64(c.n) }),
}

// verdict returns the cluster's health as the node sees it.
func (c *Collector) verdict(st *cache.Status, reasons []cache.Reason) health.Status {
	if c.c.History == nil {
		return health.Evaluate(st, health.ReportOf(st, reasons))
	}
	verdict, _ := c.c.History.Status(context.Background()) // only its context can make it fail
	return verdict
}

// conditionsOf counts the node's own problems in the verdict, for each health code.
func (c *Collector) conditionsOf(st *cache.Status, verdict *health.Status) (out []condition) {
	counts := map[string]int{}
	// A verdict leaves out the notes, which are no problems.
	notes := health.Of(*st).Select(func(c *health.Condition) bool { return c.Level == health.OK })
	for _, p := range append(notes, verdict.ProblemsOf(st)...) {
		counts[p.Code]++
	}
	if c.c.History != nil {
		for _, code := range c.c.History.RecentEvents() {
			counts[code] = max(counts[code], 1)
		}
	}
	for _, c := range health.Conditions {
		out = append(out, condition{c.Code, counts[c.Code]})
	}
	return out
}
